//! Limits and helpers for lookups: requests with which folder indexing fetches stored images from the server.

use std::collections::HashMap;

use omma_client::proto::{Absence, Image};
use omma_client::{ClientError, Omma, ReadOptions};

/// The maximum number of images per lookup. Each may have 64 KiB of attributes, and all must fit into one message.
pub const MAX_LOOKUP_IMAGES: usize = 250;
/// The maximum number of lookups in flight while more files are read.
pub(crate) const MAX_CONCURRENT_LOOKUPS: usize = 4;

/// What the server knows about some IDs.
#[derive(Debug, Default)]
pub(crate) struct FoundImages {
    /// The images that are in the collection, by ID.
    pub(crate) stored: HashMap<String, Image>,
    /// What the server remembers of images whose files went missing, or that have expired, by ID.
    pub(crate) absent: HashMap<String, Image>,
}

impl FoundImages {
    /// Looks up any number of IDs.
    pub(crate) async fn fetch(omma: &Omma, collection: &str, ids: &[String]) -> Result<Self, ClientError> {
        let options = ReadOptions {
            include_absent: true,
            ..ReadOptions::default()
        };
        let mut found = Self::default();
        for ids in ids.chunks(MAX_LOOKUP_IMAGES) {
            for image in omma.batch_get_images(collection, ids.to_vec(), &options).await? {
                match image.absence() {
                    Absence::Unspecified => found.stored.insert(image.id.clone(), image),
                    Absence::Missing | Absence::Expired => found.absent.insert(image.id.clone(), image),
                };
            }
        }
        Ok(found)
    }

    /// Returns the stored or absent image with this ID.
    pub(crate) fn get(&self, id: &str) -> Option<&Image> {
        self.stored.get(id).or_else(|| self.absent.get(id))
    }
}

/// Indexes images by their IDs.
pub(crate) fn images_by_id(images: Vec<Image>) -> HashMap<String, Image> {
    images.into_iter().map(|image| (image.id.clone(), image)).collect()
}

/// Returns whether a client stored this image as a precomputed embedding without a file, and the server now needs the
/// file to run a model on it. Uploading the file is always safe, because there is no earlier content to overwrite.
pub(crate) fn needs_first_upload(image: &Image) -> bool {
    image.needs_content && image.content_digest.is_empty()
}
