//! The values of `Field.source` that shared code needs to recognize. Shard nodes implement further sources.

/// Clients send the values.
pub const CLIENT_SUPPLIED: &str = "supplied";
/// A model embeds the image.
pub const MODEL: &str = "model";
/// The input field's model embeds regions of the image.
pub const REGIONS: &str = "regions";
/// A linear projection of the input field's embeddings.
pub const PROJECTION: &str = "projection";
/// The tag that best matches the input embedding.
pub const TAGS: &str = "tags";
/// The position of the input embedding on a two-dimensional map.
pub const MAP: &str = "map";
/// A model detects objects in the image.
pub const OBJECTS: &str = "objects";
/// The distance to the image's nearest neighbors.
pub const OUTLIER: &str = "outlier";
/// The label that the image's nearest neighbors suggest.
pub const MISLABELED: &str = "mislabeled";
