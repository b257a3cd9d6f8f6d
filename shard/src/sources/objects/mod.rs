//! Detects objects in an image. [`omma_cluster::schema::objects`] defines how they are stored.

use omma_cluster::schema::FieldView;
use omma_cluster::schema::objects;
use omma_common::error::ApiError;
use omma_common::source;
use omma_proto::v1::{DetectedObject, FieldKind};
use omma_proto_internal::v1::EncodeImageRequest;

use super::deriver::{Deriver, ImageContext, Input, Source, ValueFuture};

/// Registers this module as a source of field values, which the server computes for each image.
pub(super) const SOURCE: Source = Source::new(source::OBJECTS, &ObjectDeriver)
    .user_addable(FieldKind::Attributes, "the objects in the image; requires a detector");

struct ObjectDeriver;

impl Deriver for ObjectDeriver {
    fn input(&self) -> Input {
        Input::OriginalOrThumbnail
    }

    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a ImageContext) -> ValueFuture<'a> {
        Box::pin(async move { Ok(objects::encode(&field.name, detect(field, image).await?)) })
    }
}

async fn detect(field: FieldView<'_>, image: &ImageContext<'_>) -> Result<Vec<DetectedObject>, ApiError> {
    let request = EncodeImageRequest {
        vector_space_id: image.node.models.registered_space_id(&field.model)?,
        objects: field.objects.as_deref().cloned(),
        ..EncodeImageRequest::default()
    };
    Ok(image.run_model(request).await?.objects)
}

/// Returns the image's objects in `field`. Detects them if the field's job has not reached the image yet.
pub(super) async fn get_or_detect(
    field: FieldView<'_>,
    image: &ImageContext<'_>,
) -> Result<Vec<DetectedObject>, ApiError> {
    if field.is_computed() && !image.values.contains_key(&field.id) {
        return detect(field, image).await;
    }
    Ok(objects::decode(&image.values, field.id))
}
