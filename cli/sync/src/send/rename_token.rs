//! Reads what images pass on if their files are renamed, such as supplied embeddings and decisions about duplicates.

use omma_client::proto::Image;
use omma_client::{ClientError, Omma, ReadOptions};

use crate::lookup::by_id;

/// Most images per lookup. Each may have some hundred KiB, and all must fit into one message.
const LOOKUP_IMAGES: usize = 32;

/// Gives `images` their `rename_token`.
pub(crate) async fn fetch(omma: &Omma, collection: &str, mut images: Vec<&mut Image>) -> Result<(), ClientError> {
    let options = ReadOptions {
        include_rename_token: true,
        ..ReadOptions::default()
    };
    for some in images.chunks_mut(LOOKUP_IMAGES) {
        let ids = some.iter().map(|image| image.id.clone()).collect();
        let whole = by_id(omma.batch_get_images(collection, ids, &options).await?);
        for image in some {
            let same = whole
                .get(&image.id)
                .filter(|whole| whole.content_digest == image.content_digest);
            image.rename_token = same.map(|whole| whole.rename_token.clone()).unwrap_or_default();
        }
    }
    Ok(())
}
