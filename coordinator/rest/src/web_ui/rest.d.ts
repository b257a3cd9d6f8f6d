// The parts of the REST API's responses that the web UI reads. They follow proto/omma/v1, with the JSON mapping in
// proto/generate/src/json.rs. Durations are in seconds.
declare namespace Rest {
  interface ErrorStatus {
    code: string;
    reason: string;
    message: string;
    fields: { field: string; description: string }[];
  }

  /** The token is empty on the last page. */
  interface Paged {
    next_page_token: string;
  }

  /** A bounding box, in fractions of the image's width and height. */
  interface Box {
    left: number;
    top: number;
    width: number;
    height: number;
  }

  /** An attribute value. api.js parses integers outside the safe range as BigInts. */
  type Value = string | number | bigint | boolean | string[] | number[] | { time: string };
  type Attributes = Record<string, Value>;

  /** A value that is stored for each image, such as an embedding. `source` says what computes it. */
  interface Field {
    name: string;
    id: number;
    kind: string;
    source: string;
    model: string;
    image_count?: number;
    map?: { cluster_names: string[] };
    background?: boolean;
    mislabeled?: { label_attribute: string };
    attributes?: string[];
    state: string;
  }

  interface Collection {
    name: string;
    uid: number;
    /** Changes with every image. Empty if the server cannot tell. */
    digest?: string;
    image_count?: number;
    image_url: string;
    default_field: string;
    text_attributes?: string[];
    expiry_attribute?: string;
    attribute_types?: Record<string, string>;
    fields: Field[];
  }

  /** Work in progress. `total` is 0 if it is unknown. */
  interface Activity {
    kind: 'indexing' | 'downloading_model' | 'loading_model' | 'backfilling';
    done: number;
    total: number;
  }

  interface Activities {
    activities: Activity[];
    collection: Collection;
  }

  interface Collections extends Paged {
    collections: Collection[];
  }

  /** A stored image. `thumbnail` is a base64-encoded JPEG. */
  interface Image {
    id: string;
    content_digest?: string;
    etag: string;
    /** Set if the image is only remembered. */
    absence?: 'unspecified' | 'missing' | 'expired';
    attributes: Attributes;
    file_attributes: Attributes;
    fields?: Attributes;
    thumbnail?: string;
    lines?: Line[];
    objects?: DetectedObject[];
  }

  interface DetectedObject {
    label: string;
    box: Box;
  }

  /** A line of text that OCR recognized. */
  interface Line {
    text: string;
    box: Box;
  }

  interface Images {
    images: Image[];
    /** For each field, the number of images that have no value for it yet. */
    missing_counts?: Record<string, number>;
  }

  interface ValueCount {
    value: Value;
    image_count: number;
  }

  interface Counts {
    image_count: number;
    attributes: Record<string, { values: ValueCount[]; truncated: boolean }>;
    schema?: { attributes: { attribute: string; image_count: number; types: string[] }[] };
  }

  type Filter = string | { all_of: Filter[] };

  interface Hit extends Partial<Pick<Image, 'attributes' | 'file_attributes' | 'fields'>> {
    id: string;
    score: number;
    relevance?: number;
    box?: Box;
    /** Whether geometric verification located the query image at `box`. */
    verified?: boolean;
    /** For a recommendation, the liked image that led to this hit. */
    seed_id?: string;
    matches?: Match[];
    moment?: Moment;
  }

  /** The part of a video that a hit is the best frame of. The times of a live camera are Unix times. */
  interface Moment {
    video: string;
    start_second: number;
    end_second: number;
    live: boolean;
  }

  interface PlaybackTicket {
    ticket: string;
  }

  /** The query words that keyword search matched in one attribute. */
  interface Match {
    attribute: string;
    words: string[];
    kind: 'exact' | 'variant' | 'prefix' | 'typo';
  }

  /** Requests the counts of an attribute's values, or of the numeric ranges between `boundaries`. */
  interface Facet {
    attribute: string;
    max_values?: number;
    boundaries?: number[];
  }

  interface FacetValue {
    value: Value;
    count: number;
  }

  interface FacetRange {
    at_least?: number;
    less_than?: number;
    count: number;
  }

  interface FacetCounts {
    attribute: string;
    values: FacetValue[];
    ranges: FacetRange[];
  }

  interface Search extends Paged {
    hits: Hit[];
    facets?: FacetCounts[];
    objects?: DetectedObject[];
    fields: string[];
    unknown_words: string[];
    /** The parts of the query text. For "dog without a hat", `negation` is "without a hat", and `negated` "a hat". */
    parsed_query?: { date: string; filter: string; text: string; negated: string; negation: string };
    missing_counts?: Record<string, number>;
    coverage?: { total_groups: number; successful_groups: number };
    timings?: { total?: number; rerank?: number };
  }

  interface Recommendations {
    hits: Hit[];
    field: string;
    missing_counts?: Record<string, number>;
  }

  interface Job {
    job_id: number;
    collection: string;
    kind: 'delete_matching' | 'update_matching' | 'backfill' | 'find_duplicates';
    field: string;
    state: 'queued' | 'running' | 'paused' | 'waiting' | 'done' | 'cancelled' | 'failed';
    done_count: number;
    remaining_count: number;
    skipped_count: number;
    images_per_second: number;
    time_left?: number;
    last_error: string;
  }

  interface Jobs {
    jobs: Job[];
  }

  interface Node {
    node_id: string;
    address: string;
    reachable: boolean;
    version: string;
    uptime?: number;
    encoder?: { device: string };
    zone: string;
    state: 'unspecified' | 'active' | 'draining' | 'drained' | 'replaced';
    models: { name: string; loaded: boolean; error: string }[];
  }

  interface Replica {
    node_id: string;
    reachable: boolean;
    role: 'unspecified' | 'leader' | 'follower' | 'candidate' | 'learner';
    image_count: number;
    digest: string;
    /** The number of records received so far while the replica is rebuilt from a Raft snapshot. Otherwise 0. */
    received_count: number;
    thumbnail_bytes: number;
  }

  /** A Raft group. Group 0 stores the cluster metadata, and the other groups store images. */
  interface Group {
    group_id: number;
    leader_node_id: string;
    replicas: Replica[];
    sync_state: 'unspecified' | 'in_sync' | 'catching_up' | 'diverged';
    health: Health['state'];
  }

  interface Health {
    state: 'healthy' | 'degraded' | 'unavailable';
    problems: string[];
    warnings: string[];
  }

  /** The request count and the cumulative latency histogram of one RPC. */
  interface RequestCount {
    rpc: string;
    count: number;
    latencies: { up_to_ms: number; count: number }[];
  }

  interface Cluster {
    health: Health;
    nodes: Node[];
    read_replicas: Node[];
    groups: Group[];
    version: string;
    moves_paused: boolean;
    requests: RequestCount[];
  }

  /** The progress of a move. `done` and `total` count images. */
  interface Progress {
    phase: string;
    done: number;
    total: number;
  }

  /** The move of a replica to another node. */
  interface Move extends Progress {
    group_id: number;
    from_node_id: string;
    to_node_id: string;
  }

  /** The move of hash slots, with their images, to another shard group. */
  interface SlotMove extends Progress {
    from_group_id: number;
    to_group_id: number;
    slot_count: number;
  }

  interface Moves {
    moves: Move[];
    slot_moves: SlotMove[];
  }

  type DuplicateKind = 'identical' | 'same_image' | 'part_of' | 'similar_shot';

  /** How a duplicate relates to its group's representative, the image with which the other members are compared. */
  interface Relation {
    kind: DuplicateKind;
    /** For `part_of`: whether this image contains the representative, instead of being a crop of it. */
    is_whole: boolean;
    box?: Box;
    /** The affine transform from this image to the representative, as the six arguments of CSS's `matrix()`. */
    transform: number[];
    differences: string[];
  }

  /** A member of a duplicate group. The first member is the representative, and has no `relation`. */
  interface Duplicate {
    id: string;
    /** Set if the member is a whole video or document. `id` is then the frame or page to show. */
    file_id?: string;
    relation?: Relation;
    /** Whether to keep the image. Follows `decision` if the user has made one, and `verdict` otherwise. */
    keep: boolean;
    /** Why another copy is preferred to this image. */
    reason: string;
    /** The user's choice. */
    decision?: 'unspecified' | 'kept' | 'hidden';
    file_attributes: FileAttributes;
    /** The ID of a byte-identical member other than the representative, or empty. */
    identical_to: string;
    /** The server's recommendation. */
    verdict: 'keep' | 'redundant' | 'review';
    /** The ID of the copy that is kept in preference to this image. */
    preferred_id: string;
    review_reason: string;
    /** What this image has and the preferred copy lacks, such as "pixels" or "keywords". */
    extras: string[];
  }

  interface DuplicateGroup {
    group_id: string;
    images: Duplicate[];
  }

  interface KindCount {
    kind: DuplicateKind;
    image_count: number;
    hidden_count: number;
  }

  interface Duplicates extends Paged {
    groups: DuplicateGroup[];
    counts: KindCount[];
  }

  interface Subscription {
    name: string;
    text: string;
    image_id: string;
    /** Empty if the subscription has no query image or text. */
    field: string;
    filter?: string | object;
    box?: Box;
    parse_dates: boolean;
    parse_negations: boolean;
    min_score: number;
    min_relevance?: number;
    retention: number;
    appearance_gap?: number;
    once_per_file: boolean;
    report_removals: boolean;
    create_time: string;
  }

  /** The fields that a subscription and a search have in common. `image` is in Base64. */
  type SubscriptionQuery = { image?: string } & Partial<
    Pick<Subscription, 'text' | 'image_id' | 'box' | 'field' | 'filter' | 'parse_dates' | 'parse_negations'>
  >;

  interface Subscriptions extends Paged {
    subscriptions: Subscription[];
  }

  interface Event {
    image_id: string;
    kind: 'matched' | 'deleted' | 'expired' | 'unmatched';
    relevance?: number;
    box?: Box;
    time: string;
    cursor: string;
    image_deleted?: boolean;
  }

  interface Events {
    events: Event[];
    cursor: string;
    /** Whether some events expired before they were read. */
    missed: boolean;
    has_more: boolean;
  }
}
