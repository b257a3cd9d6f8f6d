//! A model's embeddings of parts of the picture: of a grid, or of the boxes that its sender has named.

use omma_common::schema::{FieldView, source};
use omma_proto::internal::v1::ImageParts;

use super::deriver::{Deriver, Draft, Input, Source, ValueFuture};

pub(super) const SOURCE: Source = Source::new(source::REGIONS, &Regions);

struct Regions;

impl Deriver for Regions {
    fn input(&self) -> Input {
        Input::Picture
    }

    fn parts(&self) -> Option<ImageParts> {
        Some(ImageParts::Regions)
    }

    fn is_outdated(&self, image: &Draft<'_>) -> bool {
        image.boxes() != image.stored_boxes()
    }

    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a Draft) -> ValueFuture<'a> {
        Box::pin(image.embed(field, ImageParts::Regions))
    }
}
