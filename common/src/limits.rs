//! Limits that all processes agree on. Limits that a deployment may change are flags of the process that enforces them.

/// Longest image id, in bytes.
pub const MAX_ID_BYTES: usize = 256;
/// Longest collection name, in bytes.
pub const MAX_COLLECTION_NAME_BYTES: usize = 64;
/// Longest request id, in bytes. A UUID has 36.
pub const MAX_REQUEST_ID_BYTES: usize = 64;
/// Largest dimension of a vector space.
pub const MAX_DIMENSION: u32 = 8192;
/// Most fields of a collection, without the built-in ones.
pub const MAX_FIELDS: usize = 16;
/// Most of them that have embeddings.
pub const MAX_VECTOR_FIELDS: usize = 8;
/// Largest dimension of the input of a projection.
pub const MAX_PROJECTED_DIMENSION: usize = 2048;
/// Maximum size of the weights of all projections in a cluster, in bytes. Each shard node keeps them in memory.
pub const MAX_PROJECTION_BYTES: u64 = 128 << 20;
/// Most bytes of the weights of one collection. With its subscriptions, they fit into the message that restores it.
pub const MAX_PROJECTION_BYTES_OF_COLLECTION: u64 = 24 << 20;
/// Most words of a field, and the most bytes of each. Each request to a shard group has them.
pub const MAX_FIELD_WORDS: (usize, usize) = (256, 64);
/// Rows of the projection of a map.
pub const MAP_ROWS: usize = 64;
/// Most labels of one request.
pub const MAX_LABELS: usize = 50_000;
/// Most subscriptions of a collection.
pub const MAX_SUBSCRIPTIONS: usize = 1000;
/// Most bytes of the subscriptions of a collection, encoded. A cluster may have twice as many.
pub const MAX_SUBSCRIPTION_BYTES: usize = 6 << 20;
/// Most boxes that a caller may send with a picture.
pub const MAX_BOXES: usize = 16;
/// Most regions or views of one image in one field.
pub const MAX_REGIONS: usize = 24;
/// Most models of a cluster.
pub const MAX_MODELS: usize = 32;
/// Most subscriptions of a cluster.
pub const MAX_CLUSTER_SUBSCRIPTIONS: usize = 10_000;
/// Most fields of a cluster that follow writes in the background. The job of each never ends.
pub const MAX_BACKGROUND_FIELDS: usize = 512;
/// Most other jobs of a cluster that have not ended.
pub const MAX_JOBS: usize = 256;
/// Most of them that update or delete by filter. Each keeps its filter in the metadata.
pub const MAX_FILTER_JOBS: usize = 64;
/// Most files of a model.
pub const MAX_MODEL_FILES: usize = 64;
/// Longest path of a file within a model's folder, in bytes.
pub const MAX_MODEL_PATH_BYTES: usize = 256;
/// Largest file of a model, in bytes.
pub const MAX_MODEL_FILE_BYTES: u64 = 16 << 30;
/// Most bytes of a model's file in one message.
pub const MAX_MODEL_PART_BYTES: usize = 4 << 20;
/// Most attributes of one image.
pub const MAX_ATTRIBUTES: usize = 64;
/// Longest name of an attribute, in bytes.
pub const MAX_ATTRIBUTE_NAME_BYTES: usize = 256;
/// Most bytes of one image's attributes, encoded.
pub const MAX_ATTRIBUTE_BYTES: usize = 64 << 10;
/// Most strings in the lists of one image's attributes, all lists together. In memory each takes many times its size in a
/// message.
pub const MAX_LIST_STRINGS: usize = 256;
/// Most hits of one query.
pub const MAX_K: u32 = 1000;
/// Hits of a query that does not set a number.
pub const DEFAULT_K: u32 = 10;
/// Most images of one UpsertImages request.
pub const MAX_UPSERT_IMAGES: usize = 256;
/// Most ids of one request that gets, updates or deletes images.
pub const MAX_IDS: usize = 1000;
/// Most copies that are returned or stored for one picture.
pub const MAX_COPIES: usize = 16;
/// Most images of a group of duplicates. Further ones form another group.
pub const MAX_GROUP_IMAGES: usize = 1000;
/// Most decisions that one image is no duplicate of others.
pub const MAX_SEPARATIONS: usize = 256;
/// Most queries of one batch.
pub const MAX_QUERIES: usize = 64;
/// Most terms of one query.
pub const MAX_TERMS: usize = 16;
/// Most words of a query that are looked for in texts, and most of a condition.
pub const MAX_WORDS: usize = 32;
/// Maximum size of the text that is kept from a document page or from OCR, in bytes.
pub const MAX_EXTRACTED_TEXT_BYTES: usize = 8 << 10;
/// Most lines of text that are kept of a picture.
pub const MAX_TEXT_LINES: usize = 512;
/// Longest text that a filter can compare with the beginning of an attribute, in bytes.
pub const MAX_PREFIX_BYTES: usize = 128;
/// Most further attributes in which the searches of a collection look for words, and the most bytes of each name.
pub const MAX_TEXT_ATTRIBUTES: (usize, usize) = (8, 64);
/// The recalls that a collection may ask for.
pub const TARGET_RECALLS: std::ops::RangeInclusive<f64> = 0.5..=0.999;
/// The recall of a collection that asks for none.
pub const DEFAULT_TARGET_RECALL: f64 = 0.97;
/// The highest accuracy of a search, with which that compares all images.
pub const EXACT_ACCURACY: f32 = 100.0;
/// Deepest nesting of a filter.
pub const MAX_FILTER_DEPTH: usize = 8;
/// Most conditions of a filter, including those that join others.
pub const MAX_FILTER_CONDITIONS: usize = 64;
/// Most values and ids in all lists of a filter.
pub const MAX_FILTER_VALUES: usize = 10_000;
/// Most bytes of a filter, encoded: as it is sent, and with its texts parsed and their parameters filled in.
pub const MAX_FILTER_BYTES: usize = 512 << 10;
/// Most bytes of the filter of a job, which the metadata keep.
pub const MAX_JOB_FILTER_BYTES: usize = 64 << 10;
/// Most collections of a cluster.
pub const MAX_COLLECTIONS: usize = 1000;
/// Most aliases of a cluster.
pub const MAX_ALIASES: usize = 1000;
/// Longest URL of a collection's pictures, in bytes.
pub const MAX_IMAGE_URL_BYTES: usize = 1024;
/// Most changes of collections, aliases and nodes that are remembered for retries.
pub const MAX_REMEMBERED_REQUESTS: usize = 1000;
/// Largest accepted picture, unless a flag changes it: 16 MiB.
pub const DEFAULT_MAX_IMAGE_BYTES: usize = 16 << 20;
/// Most pixels of an accepted picture, unless a flag changes it.
pub const DEFAULT_MAX_IMAGE_PIXELS: u64 = 64_000_000;
/// Largest gRPC message between any two processes. A UpsertImages request with pictures fits.
pub const MAX_MESSAGE_BYTES: usize = 32 << 20;
/// Most bytes of the entries of one answer. With its token and the like, that stays below the 4 MiB that gRPC clients usually accept.
pub const MAX_PAGE_BYTES: usize = 7 << 19;
/// Deadline of a request without its own, in seconds.
pub const DEFAULT_DEADLINE_SECONDS: u64 = 30;
