// The parts of the REST API's responses that the web UI reads. They follow proto/omma/v1, with the JSON mapping in
// proto/generate/src/json.rs. Durations are in seconds.
declare namespace Rest {
  interface Failure {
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
  type Value = string | number | bigint | boolean | string[] | { time: string };
  type Attributes = Record<string, Value>;

  interface Field {
    name: string;
    id: number;
    kind: string;
    source: string;
    model: string;
    map?: { cluster_names: string[] };
    attributes?: string[];
    state: string;
  }

  interface Collection {
    name: string;
    image_count?: number;
    image_url: string;
    fields: Field[];
  }

  interface Collections extends Paged {
    collections: Collection[];
  }

  /** A stored image. `thumbnail` is a base64-encoded JPEG. */
  interface Image {
    id: string;
    attributes: Attributes;
    file_attributes: Attributes;
    fields?: Attributes;
    thumbnail?: string;
    lines?: Line[];
  }

  interface Line {
    text: string;
    box: Box;
  }

  interface Images {
    images: Image[];
    missing_counts?: Record<string, number>;
  }

  interface ValueCount {
    value: Value;
    image_count: number;
  }

  interface Counts {
    image_count: number;
    attributes: Record<string, { values: ValueCount[]; truncated: boolean }>;
  }

  type Filter = string | { all_of: Filter[] };

  interface Hit extends Partial<Pick<Image, 'attributes' | 'file_attributes' | 'fields'>> {
    id: string;
    score: number;
    relevance?: number;
    box?: Box;
    verified?: boolean;
    seed_id?: string;
    matches?: Match[];
  }

  interface Match {
    attribute: string;
    words: string[];
  }

  interface Search {
    hits: Hit[];
    fields: string[];
    unknown_words: string[];
    parsed_query?: { date: string; filter: string; text: string; negated: string };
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
    received_count: number;
    thumbnail_bytes: number;
  }

  interface Group {
    group_id: number;
    leader_node_id: string;
    replicas: Replica[];
    sync_state: 'unspecified' | 'in_sync' | 'catching_up' | 'diverged';
  }

  interface RequestCount {
    rpc: string;
    count: number;
    latencies: { up_to_ms: number; count: number }[];
  }

  interface Cluster {
    nodes: Node[];
    groups: Group[];
    version: string;
    moves_paused: boolean;
    requests: RequestCount[];
  }

  interface Progress {
    phase: string;
    done: number;
    total: number;
  }

  interface Move extends Progress {
    group_id: number;
    from_node_id: string;
    to_node_id: string;
  }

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

  interface Relation {
    kind: DuplicateKind;
    is_whole: boolean;
    box?: Box;
    transform: number[];
    differences: string[];
  }

  /** A member of a duplicate group. Every member except the first has a `relation` to the first. */
  interface Duplicate {
    id: string;
    relation?: Relation;
    keep: boolean;
    reason: string;
    decision?: 'unspecified' | 'kept' | 'hidden';
    file_attributes: FileAttributes;
    identical_to: string;
    verdict: 'keep' | 'redundant' | 'review';
    preferred_id: string;
    review_reason: string;
    extras: string[];
  }

  interface DuplicateGroup {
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
    filter?: string | object;
  }

  interface Subscriptions extends Paged {
    subscriptions: Subscription[];
  }

  interface Event {
    image_id: string;
    score: number;
    time: string;
  }

  interface Events {
    events: Event[];
    cursor: string;
    missed: boolean;
  }
}
