//! A model's embedding of the whole picture, and of the views of a long one.

use bytes::Bytes;
use omma_common::error::ApiError;
use omma_common::schema::{FieldView, source};
use omma_proto::internal::v1::PictureParts;

use super::deriver::{Deriver, Draft, Input, Source};

pub(super) const SOURCE: Source = Source::new(source::MODEL, &Embedder);

struct Embedder;

#[tonic::async_trait]
impl Deriver for Embedder {
    fn input(&self) -> Input {
        Input::Picture
    }

    fn parts(&self) -> Option<PictureParts> {
        Some(PictureParts::Views)
    }

    async fn derive(&self, field: FieldView<'_>, image: &Draft<'_>) -> Result<Bytes, ApiError> {
        image.embed(field, PictureParts::Views).await
    }
}
