//! Fixed limits that all processes share. Configurable limits are flags of the process that enforces them.
//!
//! Terms that are used below:
//!
//! - A *field* stores one value for each image of a collection, such as an embedding or a tag.
//! - A *projection* is a field that multiplies another field's embeddings by a learned weight matrix.
//! - A *region* is a part of an image that has its own embedding.
//! - A *subscription* is a stored query that reports the writes that match it.
//! - A *job* is durable background work on a collection, such as computing a new field for all stored images.
//!
//! A *query sample* holds the embeddings of typical queries, for which a vector index is optimized.

use std::time::Duration;

/// The maximum length of an image ID.
pub const MAX_ID_BYTES: usize = 256;
/// The maximum length of a collection name.
pub const MAX_COLLECTION_NAME_BYTES: usize = 64;
/// The maximum length of a request ID. A UUID has 36 bytes.
pub const MAX_REQUEST_ID_BYTES: usize = 64;
/// The maximum length of the ID with which a restore identifies its backup.
pub const MAX_BACKUP_ID_BYTES: usize = 128;
/// The maximum dimension of a vector space.
pub const MAX_DIMENSION: u32 = 8192;
/// The maximum number of fields per collection, excluding the built-in ones.
pub const MAX_FIELDS: usize = 16;
/// The maximum number of fields with embeddings per collection.
pub const MAX_VECTOR_FIELDS: usize = 8;
/// The maximum input dimension of a projection.
pub const MAX_PROJECTION_INPUT_DIMENSION: usize = 2048;
/// The minimum number of queries in a field's query sample.
pub const MIN_SAMPLE_QUERIES: usize = 32;
/// The maximum number of queries in a field's query sample.
pub const MAX_SAMPLE_QUERIES: usize = 1024;
/// Maximum size of all projections and query samples in a cluster, in bytes. Each shard node keeps them in memory.
pub const MAX_PROJECTION_BYTES: u64 = 128 << 20;
/// The maximum size of the projection matrices of one collection. A restore sends them in one message, together with
/// the collection's subscriptions.
pub const MAX_PROJECTION_BYTES_PER_COLLECTION: u64 = 24 << 20;
/// The maximum number of tags in a field, or of clusters in a 2D embedding map. It is low because every request to a
/// shard group includes their names.
pub const MAX_CLASS_NAMES: usize = 256;
/// The maximum length of the name of a tag or a map cluster, in bytes.
pub const MAX_CLASS_NAME_BYTES: usize = 64;
/// The number of principal components to which a 2D embedding map reduces the embeddings.
pub const MAP_PCA_DIMENSION: usize = 64;
/// The maximum number of labeled images in a request to learn a projection.
pub const MAX_LABELS: usize = 50_000;
/// The maximum number of subscriptions per collection.
pub const MAX_SUBSCRIPTIONS: usize = 1000;
/// The maximum encoded size of a collection's subscriptions. The limit for the whole cluster is twice as high.
pub const MAX_SUBSCRIPTION_BYTES: usize = 6 << 20;
/// The maximum number of bounding boxes that a client may send with an image.
pub const MAX_BOXES: usize = 16;
/// The maximum number of regions or crops that are embedded per image and field.
pub const MAX_REGIONS: usize = 24;
/// The maximum number of labels that a detector looks for at once.
pub const MAX_OBJECT_LABELS: usize = 100;
/// The maximum number of objects that are detected in one image.
pub const MAX_OBJECTS: usize = 100;
/// The maximum number of objects in a query image that are searched for.
pub const MAX_QUERY_OBJECTS: usize = 16;
/// The maximum number of models in a cluster.
pub const MAX_MODELS: usize = 32;
/// The maximum number of subscriptions in a cluster.
pub const MAX_CLUSTER_SUBSCRIPTIONS: usize = 10_000;
/// The maximum number of fields in a cluster that are computed in the background. Each has a permanent job.
pub const MAX_BACKGROUND_FIELDS: usize = 512;
/// The maximum number of unfinished jobs in a cluster, excluding the jobs of background fields.
pub const MAX_JOBS: usize = 256;
/// The maximum number of unfinished jobs that update or delete by filter. Each stores its filter in the cluster
/// metadata.
pub const MAX_FILTER_JOBS: usize = 64;
/// The maximum number of files per model.
pub const MAX_MODEL_FILES: usize = 64;
/// The maximum length of a file path within a model's folder.
pub const MAX_MODEL_PATH_BYTES: usize = 256;
/// The maximum size of a model file.
pub const MAX_MODEL_FILE_BYTES: u64 = 16 << 30;
/// The maximum size of the chunk of a model file that one message carries.
pub const MAX_MODEL_CHUNK_BYTES: usize = 4 << 20;
/// The maximum number of attributes per image.
pub const MAX_ATTRIBUTES: usize = 64;
/// The maximum length of an attribute name.
pub const MAX_ATTRIBUTE_NAME_BYTES: usize = 256;
/// The maximum encoded size of an image's attributes.
pub const MAX_ATTRIBUTE_BYTES: usize = 64 << 10;
/// The maximum total number of values in an image's list attributes. A value takes many times more space in memory
/// than in a message.
pub const MAX_LIST_VALUES: usize = 256;
/// The maximum number of hits per query.
pub const MAX_K: u32 = 1000;
/// The default number of hits per query.
pub const DEFAULT_K: u32 = 10;
/// The maximum number of boosts per query.
pub const MAX_BOOSTS: usize = 8;
/// The maximum number of facets per query.
pub const MAX_SEARCH_FACETS: usize = 16;
/// The maximum number of boundaries between the numeric ranges of a facet.
pub const MAX_FACET_BOUNDARIES: usize = 100;
/// The maximum number of attributes whose values one request can count.
pub const MAX_COUNTED_ATTRIBUTES: usize = 16;
/// The maximum number of hits that a query's total, facets and sorting cover.
pub const MAX_TOTAL: usize = 10_000;
/// The default number of hits that a query's total, facets and sorting cover.
pub const DEFAULT_MAX_TOTAL: usize = 1000;
/// The maximum number of images per `UpsertImages` request.
pub const MAX_UPSERT_IMAGES: usize = 256;
/// The maximum number of IDs in a request that gets, updates or deletes images.
pub const MAX_IDS: usize = 1000;
/// The maximum number of duplicates that are returned or stored for one image.
pub const MAX_DUPLICATES_PER_IMAGE: usize = 16;
/// The maximum size of a duplicate group. Additional images form another group.
pub const MAX_DUPLICATE_GROUP_SIZE: usize = 1000;
/// The maximum number of separations per image. A separation is a user's decision that images are not duplicates.
pub const MAX_SEPARATIONS: usize = 256;
/// The maximum number of queries per batch.
pub const MAX_QUERIES: usize = 64;
/// The maximum number of targets per query: the images, texts or embeddings that the hits should be similar to.
pub const MAX_TARGETS: usize = 16;
/// The maximum number of keywords in a query or a filter condition.
pub const MAX_WORDS: usize = 32;
/// The maximum number of languages of a collection.
pub const MAX_LANGUAGES: usize = 4;
/// The maximum total size of a collection's synonyms, in bytes.
pub const MAX_SYNONYM_BYTES: usize = 32 * 1024;
/// The maximum number of words and phrases in a set of synonyms.
pub const MAX_SYNONYMS_PER_SET: usize = 20;
/// Maximum size of the text that is kept from a document page or from OCR, in bytes.
pub const MAX_EXTRACTED_TEXT_BYTES: usize = 16 << 10;
/// The maximum number of OCR lines that are stored per image.
pub const MAX_TEXT_LINES: usize = 512;
/// The maximum length of the prefix in a `begins with` condition. The attribute index keeps this much of a string.
pub const MAX_PREFIX_BYTES: usize = 128;
/// The maximum number of attributes whose types a collection declares.
pub const MAX_ATTRIBUTE_DECLARATIONS: usize = 64;
/// The maximum total size of the synonyms and declared attribute types in a cluster, in KiB.
pub const MAX_SETTINGS_KIB: usize = 2048;
/// The maximum number of attributes that a collection adds to keyword search, or whose weights it sets.
pub const MAX_TEXT_ATTRIBUTES: usize = 16;
/// The maximum length of the name of an additional keyword search attribute, in bytes.
pub const MAX_TEXT_ATTRIBUTE_NAME_BYTES: usize = 64;
/// The valid range of a collection's target recall.
pub const TARGET_RECALL_RANGE: std::ops::RangeInclusive<f64> = 0.5..=0.999;
/// The default target recall of a collection.
pub const DEFAULT_TARGET_RECALL: f64 = 0.97;
/// The greatest external version of an image. It fits into a signed 64-bit integer, as in Elasticsearch.
pub const MAX_EXTERNAL_VERSION: u64 = (1 << 63) - 1;
/// How long a collection keeps the external version of a deleted image by default. It equals Kafka's default retention.
pub const DEFAULT_TOMBSTONE_RETENTION: Duration = Duration::from_hours(7 * 24);
/// The longest time for which a collection can keep the external version of a deleted image.
pub const MAX_TOMBSTONE_RETENTION: Duration = Duration::from_hours(365 * 24);
/// How long a collection remembers an image whose file is missing, so that it gets its attributes back if it returns.
pub const MISSING_IMAGE_RETENTION: Duration = Duration::from_hours(30 * 24);
/// The highest value of a query's `accuracy`, which scales the work of a search. This value selects an exact search.
pub const EXACT_ACCURACY: f32 = 100.0;
/// The maximum nesting depth of a filter.
pub const MAX_FILTER_DEPTH: usize = 8;
/// The maximum number of conditions in a filter, including logical operators.
pub const MAX_FILTER_CONDITIONS: usize = 64;
/// The maximum total number of values and IDs in the lists of a filter.
pub const MAX_FILTER_VALUES: usize = 10_000;
/// The maximum encoded size of a filter, both as sent and after parsing expressions and substituting parameters.
pub const MAX_FILTER_BYTES: usize = 512 << 10;
/// The maximum size of a job's filter, which is stored in the cluster metadata.
pub const MAX_JOB_FILTER_BYTES: usize = 64 << 10;
/// The maximum number of collections in a cluster.
pub const MAX_COLLECTIONS: usize = 1000;
/// The maximum number of aliases in a cluster.
pub const MAX_ALIASES: usize = 1000;
/// The maximum length of a collection's `image_url`, the URL template for its original image files.
pub const MAX_IMAGE_URL_BYTES: usize = 1024;
/// The number of recent changes to collections, aliases and nodes that are remembered to make retries idempotent.
pub const MAX_REMEMBERED_REQUESTS: usize = 1000;
/// The default of `--max-image-bytes`.
pub const DEFAULT_MAX_IMAGE_BYTES: usize = 16 << 20;
/// The default of `--max-image-pixels`.
pub const DEFAULT_MAX_IMAGE_PIXELS: u64 = 64_000_000;
/// The maximum size of a gRPC message between any two processes. It leaves room for image files in `UpsertImages`.
pub const MAX_MESSAGE_BYTES: usize = 32 << 20;
/// The maximum size of the entries in one response page: 3.5 MiB. Together with the page token and other fields, a
/// response stays below the 4 MiB that gRPC clients accept by default.
pub const MAX_PAGE_BYTES: usize = 3584 << 10;
/// The timeout of a request that does not set one.
pub const DEFAULT_DEADLINE_SECONDS: u64 = 30;
