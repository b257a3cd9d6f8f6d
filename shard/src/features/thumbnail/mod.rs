//! A small JPEG version of the image. Omma does not store originals, so backfills and geometric verification use it.

use omma_common::schema::FieldView;

use super::deriver::{Deriver, ImageContext, Input, Source, ValueFuture};

pub(super) const SOURCE: Source = Source::new("thumbnail", &Thumbnail);

struct Thumbnail;

impl Deriver for Thumbnail {
    fn input(&self) -> Input {
        Input::Thumbnail
    }

    fn derive<'a>(&'a self, _: FieldView<'a>, image: &'a ImageContext) -> ValueFuture<'a> {
        Box::pin(async move { Ok(image.thumbnail().clone()) })
    }
}
