//! How the collection is asked which images it has.

use std::collections::HashMap;

use omma_client::proto::Image;

/// Most pictures per lookup. Each may have 64 KiB of attributes, and all must fit into one message.
pub(crate) const LOOKUP_IMAGES: usize = 250;
/// Lookups that run while more files are read.
pub(crate) const LOOKUPS: usize = 4;

/// Stored images by id.
pub(crate) fn by_id(stored: Vec<Image>) -> HashMap<String, Image> {
    stored.into_iter().map(|image| (image.id.clone(), image)).collect()
}

/// Whether an image was stored as an embedding, and a model needs its picture. Sending that replaces no other one.
pub(crate) fn waits_for_first_picture(image: &Image) -> bool {
    image.needs_content && image.content_digest.is_empty()
}
