//! Limits and helpers for lookups: requests with which folder indexing fetches stored images from the server.

use std::collections::HashMap;

use omma_client::proto::Image;

/// The maximum number of images per lookup. Each may have 64 KiB of attributes, and all must fit into one message.
pub(crate) const MAX_LOOKUP_IMAGES: usize = 250;
/// The maximum number of lookups in flight while more files are read.
pub(crate) const MAX_CONCURRENT_LOOKUPS: usize = 4;

/// Indexes images by their IDs.
pub(crate) fn images_by_id(images: Vec<Image>) -> HashMap<String, Image> {
    images.into_iter().map(|image| (image.id.clone(), image)).collect()
}

/// Returns whether a client stored this image as a precomputed embedding without a file, and the server now needs the
/// file to run a model on it. Uploading the file is always safe, because there is no earlier content to overwrite.
pub(crate) fn needs_first_upload(image: &Image) -> bool {
    image.needs_content && image.content_digest.is_empty()
}
