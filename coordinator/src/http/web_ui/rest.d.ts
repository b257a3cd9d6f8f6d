// The answers of the REST API, as far as the page reads them. See proto/omma/v1, and proto/generate/src/json.rs for
// their form: only absent messages, `optional` fields and a few others are left out. Durations are seconds.
declare namespace Rest {
  interface Failure { code: string; reason: string; message: string; fields: { field: string; description: string }[] }
  /** The token is empty on the last page. */
  interface Paged { next_page_token: string }
  /** In fractions of a picture's width and height. */
  interface Box { left: number; top: number; width: number; height: number }

  /** api.js reads the integers that a number would round as BigInts. */
  type Value = string | number | bigint | boolean | string[] | { time: string };
  type Attributes = Record<string, Value>;
  /** Those that the page knows by name. There are more. */
  type FileAttributes = Partial<Record<'camera' | 'folder' | 'format', string>> & { taken?: { time: string }, missing?: boolean, 'omma.colors'?: string[] }
    & Partial<Record<'year' | 'width' | 'height' | 'bytes' | 'page' | 'pages' | 'place.latitude' | 'place.longitude', number>>;

  interface Field { name: string; id: number; kind: string; source: string; model: string; words?: string[]; attributes?: string[]; state: string }
  interface Collection { name: string; image_count?: number; image_url: string; fields: Field[] }
  interface Collections extends Paged { collections: Collection[] }

  /** `thumbnail`: a JPEG in base64. */
  interface Image { id: string; attributes: Attributes; file_attributes: Attributes; fields?: Attributes; thumbnail?: string; lines?: Line[] }
  interface Line { text: string; box: Box }
  interface Images { images: Image[]; missing_counts?: Record<string, number> }
  interface ValueCount { value: Value; image_count: number }
  interface Counts { image_count: number; attributes: Record<string, { values: ValueCount[]; truncated: boolean }> }
  type Filter = string | { all_of: Filter[] };

  interface Hit extends Partial<Pick<Image, 'attributes' | 'file_attributes' | 'fields'>> { id: string; score: number; relevance?: number; box?: Box; verified?: boolean; seed_id?: string; matches?: Match[] }
  interface Match { attribute: string; words: string[] }
  interface Search {
    hits: Hit[];
    fields: string[];
    unknown_words: string[];
    reading?: { date: string; filter: string; text: string; negated: string };
    missing_counts?: Record<string, number>;
    coverage?: { total_groups: number; successful_groups: number };
    timings?: { total?: number; rerank?: number };
  }
  interface Recommendations { hits: Hit[]; field: string; missing_counts?: Record<string, number> }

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
  interface Jobs { jobs: Job[] }

  interface Node {
    node_id: string;
    address: string;
    reachable: boolean;
    version: string;
    uptime?: number;
    encoder?: { device: string };
    zone: string;
    state: 'unspecified' | 'active' | 'draining' | 'drained' | 'replaced';
    models: { name: string; loaded: boolean; problem: string }[];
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
    agreement: 'unspecified' | 'equal' | 'catching_up' | 'different';
  }
  interface RequestCount { rpc: string; count: number; latencies: { up_to_ms: number; count: number }[] }
  interface Cluster { nodes: Node[]; groups: Group[]; version: string; moves_paused: boolean; requests: RequestCount[] }
  interface Progress { phase: string; done: number; total: number }
  interface Move extends Progress { group_id: number; from_node_id: string; to_node_id: string }
  interface SlotMove extends Progress { from_group_id: number; to_group_id: number; slot_count: number }
  interface Moves { moves: Move[]; slot_moves: SlotMove[] }

  type DuplicateKind = 'identical' | 'same_image' | 'part_of' | 'similar_shot';
  interface Relation { kind: DuplicateKind; is_whole: boolean; box?: Box; transform: number[]; differences: string[] }
  /** Each image of a group but the first has a `relation`. */
  interface Duplicate {
    id: string;
    relation?: Relation;
    keep: boolean;
    reason: string;
    decision?: 'unspecified' | 'kept' | 'hidden';
    file_attributes: FileAttributes;
    identical_to: string;
    verdict: 'keep' | 'spare' | 'look';
    kept_id: string;
    doubt: string;
    extras: string[];
  }
  interface DuplicateGroup { images: Duplicate[] }
  interface KindCount { kind: DuplicateKind; image_count: number; hidden_count: number }
  interface Duplicates extends Paged { groups: DuplicateGroup[]; counts: KindCount[] }

  interface Subscription { name: string; text: string; image_id: string; filter?: string | object }
  interface Subscriptions extends Paged { subscriptions: Subscription[] }
  interface Event { image_id: string; score: number; time: string }
  interface Events { events: Event[]; cursor: string; missed: boolean }
}
