//! Embeds regions of an image: either the cells of a grid, or the bounding boxes that the client supplied.

use omma_common::schema::{FieldView, source};
use omma_proto::internal::v1::ImageParts;

use super::deriver::{Deriver, ImageContext, Input, Source, ValueFuture};

/// Registers this module as a source of field values, which the server computes for each image.
pub(super) const SOURCE: Source = Source::new(source::REGIONS, &RegionDeriver);

struct RegionDeriver;

impl Deriver for RegionDeriver {
    fn input(&self) -> Input {
        Input::OriginalOrThumbnail
    }

    fn parts(&self) -> Option<ImageParts> {
        Some(ImageParts::Regions)
    }

    /// Even if the image file is unchanged, its regions must be embedded again if the client has sent different boxes.
    fn is_outdated(&self, image: &ImageContext<'_>) -> bool {
        image.boxes() != image.stored_boxes()
    }

    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a ImageContext) -> ValueFuture<'a> {
        Box::pin(image.embed(field, ImageParts::Regions))
    }
}
