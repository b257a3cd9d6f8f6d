//! The test image with which a node verifies a remote encoder.

use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_media::prepare::Preprocessing;

use super::gpu::synthetic_image;
use crate::error::BoxError;
use crate::pipeline::Infer;

/// A test image and its local embedding, which a remote encoder must reproduce.
pub(crate) struct ReferenceEmbedding {
    pub pixels: Bytes,
    pub embedding: Vec<f32>,
}

impl ReferenceEmbedding {
    /// Embeds a synthetic image with `session`. Also returns the inference time. Blocks.
    pub(crate) fn compute(
        session: &mut dyn Infer,
        preprocessing: &Preprocessing,
    ) -> Result<(Self, Duration), BoxError> {
        let pixels = Bytes::from(synthetic_image(preprocessing, /* seed */ 1));
        let start = Instant::now();
        let embedding = session.run(&[&pixels])?.pop().unwrap_or_default();
        Ok((Self { pixels, embedding }, start.elapsed()))
    }
}
