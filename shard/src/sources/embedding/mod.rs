//! Embeds the whole image with a model. A very wide or tall image also gets embeddings of several crops, called views.

use omma_cluster::schema::FieldView;
use omma_common::source;
use omma_proto_internal::v1::ImageParts;

use super::deriver::{Deriver, ImageContext, Input, Source, ValueFuture};

/// Registers this module as a source of field values, which the server computes for each image.
pub(super) const SOURCE: Source = Source::new(source::MODEL, &Embedder);

struct Embedder;

impl Deriver for Embedder {
    fn input(&self) -> Input {
        Input::OriginalOrThumbnail
    }

    /// Returns which crops of the image are embedded.
    fn parts(&self, _: FieldView) -> Option<ImageParts> {
        Some(ImageParts::Views)
    }

    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a ImageContext) -> ValueFuture<'a> {
        Box::pin(image.embed(field, ImageParts::Views, Vec::new()))
    }
}
