//! Limits and helpers for looking up stored images.

use std::collections::HashMap;

use omma_client::proto::Image;

/// The maximum number of images per lookup. Each may have 64 KiB of attributes, and all must fit into one message.
pub(crate) const MAX_LOOKUP_IMAGES: usize = 250;
/// The maximum number of lookups in flight while more files are read.
pub(crate) const MAX_CONCURRENT_LOOKUPS: usize = 4;

/// Indexes images by their IDs.
pub(crate) fn images_by_id(stored: Vec<Image>) -> HashMap<String, Image> {
    stored.into_iter().map(|image| (image.id.clone(), image)).collect()
}

/// Returns whether an image was stored as an embedding only, and a model now needs the image file. Such an image has no
/// stored content, so uploading the file cannot overwrite any.
pub(crate) fn needs_first_upload(image: &Image) -> bool {
    image.needs_content && image.content_digest.is_empty()
}
