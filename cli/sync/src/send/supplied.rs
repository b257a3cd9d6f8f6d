//! Reads the embeddings that callers have supplied. No model can compute them again for a file that is renamed.

use omma_client::proto::{Embedding, Image, NamedVector};
use omma_client::{ClientError, Omma, ReadOptions};
use omma_common::projection::is_supplied;

use crate::lookup::by_id;

/// Most images per lookup. Each may have 256 KiB of embeddings, and all must fit into one message.
const LOOKUP_IMAGES: usize = 32;

/// Gives `images` their supplied embeddings, if one of the collection's `vectors` is supplied.
pub(super) async fn fetch(
    omma: &Omma,
    collection: &str,
    vectors: &[NamedVector],
    mut images: Vec<&mut Image>,
) -> Result<(), ClientError> {
    if vectors.iter().all(|vector| !is_supplied(vector)) {
        return Ok(());
    }
    let options = ReadOptions { include_embedding: true, ..ReadOptions::default() };
    for some in images.chunks_mut(LOOKUP_IMAGES) {
        let ids = some.iter().map(|image| image.id.clone()).collect();
        let whole = by_id(omma.batch_get_images(collection, ids, &options).await?);
        for image in some {
            let same = whole.get(&image.id).filter(|whole| whole.content_digest == image.content_digest);
            image.embeddings = same.into_iter().flat_map(|whole| embeddings(vectors, whole)).collect();
        }
    }
    Ok(())
}

/// Those of an image's embeddings that fit a supplied one of `vectors`, by its name.
pub(super) fn embeddings(vectors: &[NamedVector], image: &Image) -> impl Iterator<Item = (String, Embedding)> {
    vectors.iter().filter(|vector| is_supplied(vector)).filter_map(|vector| {
        let embedding = image.embeddings.get(&vector.name).or(image.embedding.as_ref().filter(|_| vector.id == 1))?;
        let fits = vector.vector_space.as_ref()?.dimension as usize == embedding.values.len();
        fits.then(|| (vector.name.clone(), embedding.clone()))
    })
}
