//! Fetches rename tokens, which carry supplied embeddings and duplicate decisions over to a renamed image.

use omma_client::proto::Image;
use omma_client::{ClientError, Omma, ReadOptions};

use crate::lookup::by_id;

/// The maximum number of images per lookup. Each token may be hundreds of KiB, and all must fit into one message.
const MAX_LOOKUP_IMAGES: usize = 32;

/// Sets the `rename_token` of each image. It stays empty if the image's content has changed meanwhile.
pub(crate) async fn fetch(omma: &Omma, collection: &str, mut images: Vec<&mut Image>) -> Result<(), ClientError> {
    let options = ReadOptions {
        include_rename_token: true,
        ..ReadOptions::default()
    };
    for batch in images.chunks_mut(MAX_LOOKUP_IMAGES) {
        let ids = batch.iter().map(|image| image.id.clone()).collect();
        let current = by_id(omma.batch_get_images(collection, ids, &options).await?);
        for image in batch {
            let unchanged = current
                .get(&image.id)
                .filter(|current| current.content_digest == image.content_digest);
            image.rename_token = unchanged
                .map(|current| current.rename_token.clone())
                .unwrap_or_default();
        }
    }
    Ok(())
}
