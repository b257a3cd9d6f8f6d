//! A small JPEG of the picture. Omma keeps no original, so backfills and verification work on it.

use bytes::Bytes;
use omma_common::error::ApiError;
use omma_common::schema::FieldView;

use super::deriver::{Deriver, Draft, Input, Source};

pub(super) const SOURCE: Source = Source::new("thumbnail", &Thumbnail);

struct Thumbnail;

#[tonic::async_trait]
impl Deriver for Thumbnail {
    fn input(&self) -> Input {
        Input::Thumbnail
    }

    async fn derive(&self, _: FieldView<'_>, image: &Draft<'_>) -> Result<Bytes, ApiError> {
        Ok(image.thumbnail().clone())
    }
}
