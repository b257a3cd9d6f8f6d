//! A small JPEG version of the image. Omma does not store original files, so it uses the thumbnail whenever it needs
//! pixels later: to compute a newly added field, or to verify that two images are duplicates.

use omma_cluster::schema::FieldView;

use super::deriver::{Deriver, ImageContext, Input, Source, ValueFuture};

/// The thumbnail's entry in the registry of fields that the server computes. Its [`Deriver`] produces the field's value
/// for each image.
pub(super) const SOURCE: Source = Source::new("thumbnail", &ThumbnailDeriver);

struct ThumbnailDeriver;

impl Deriver for ThumbnailDeriver {
    fn input(&self) -> Input {
        Input::Thumbnail
    }

    fn derive<'a>(&'a self, _: FieldView<'a>, image: &'a ImageContext) -> ValueFuture<'a> {
        // The decoder has already created the thumbnail, because `input` requests it.
        Box::pin(async move { Ok(image.thumbnail().clone()) })
    }
}
