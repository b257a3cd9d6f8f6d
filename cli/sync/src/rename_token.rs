//! Fetches rename tokens.
//!
//! A rename token is an opaque copy of the data that cannot be recomputed from an image file, such as user-supplied
//! embeddings and the user's decisions about duplicates. Sending it with an upsert transfers that data to a new ID.

use omma_client::proto::Image;
use omma_client::{ClientError, Omma, ReadOptions};

use crate::lookup::images_by_id;

/// The maximum number of images per lookup. Each token may be hundreds of KiB, and all must fit into one message.
const MAX_LOOKUP_IMAGES: usize = 32;

/// Sets the `rename_token` of each image. It stays empty if the image's content has changed meanwhile.
///
/// # Errors
/// Fails if a lookup fails.
pub async fn fetch(omma: &Omma, collection: &str, mut images: Vec<&mut Image>) -> Result<(), ClientError> {
    let options = ReadOptions {
        include_rename_token: true,
        include_absent: true,
        ..ReadOptions::default()
    };
    for batch in images.chunks_mut(MAX_LOOKUP_IMAGES) {
        let ids = batch.iter().map(|image| image.id.clone()).collect();
        let current = images_by_id(omma.batch_get_images(collection, ids, &options).await?);
        for image in batch {
            let unchanged_image = current
                .get(&image.id)
                .filter(|current| current.content_digest == image.content_digest);
            image.rename_token = unchanged_image
                .map(|current| current.rename_token.clone())
                .unwrap_or_default();
        }
    }
    Ok(())
}
