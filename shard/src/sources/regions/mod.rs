//! Embeds regions of an image: the boxes that the client supplied, or else the detected objects, or else a grid.

use omma_cluster::schema::FieldView;
use omma_common::limits::MAX_BOXES;
use omma_common::source;
use omma_proto_internal::v1::ImageParts;

use super::deriver::{Deriver, ImageContext, Input, Source, ValueFuture};
use super::objects;

/// Registers this module as a source of field values, which the server computes for each image.
pub(super) const SOURCE: Source = Source::new(source::REGIONS, &RegionDeriver);

struct RegionDeriver;

impl Deriver for RegionDeriver {
    fn input(&self) -> Input {
        Input::OriginalOrThumbnail
    }

    fn parts(&self, field: FieldView) -> Option<ImageParts> {
        field.objects_field().is_none().then_some(ImageParts::Regions)
    }

    /// Even if the image file is unchanged, its regions must be embedded again if the client has sent different boxes.
    fn is_outdated(&self, image: &ImageContext<'_>) -> bool {
        image.boxes() != image.stored_boxes()
    }

    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a ImageContext) -> ValueFuture<'a> {
        Box::pin(async move {
            let mut boxes = image.boxes();
            if boxes.is_empty()
                && let Some(objects_field) = field.objects_field()
            {
                let objects = objects::get_or_detect(objects_field, image).await?;
                boxes.extend(objects.iter().filter_map(|object| object.r#box).take(MAX_BOXES));
            }
            image.embed(field, ImageParts::Regions, boxes).await
        })
    }
}
