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
        let (width, height) = preprocessing.output_size().unwrap_or_default();
        let planes: Vec<_> = synthetic_image([3, height as usize, width as usize], /* seed */ 1).collect();
        // Convert one plane of floats per channel to interleaved RGB bytes, mapping -1..=1 to 28..=228.
        let pixel_count = planes.len() / 3;
        let to_byte = |index: usize| {
            let (pixel, channel) = (index / 3, index % 3);
            (128.0 + 100.0 * planes[channel * pixel_count + pixel]) as u8
        };
        let pixels = Bytes::from_iter((0..planes.len()).map(to_byte));
        let mut values = Vec::new();
        preprocessing.normalize(&pixels, &mut values);

        let start = Instant::now();
        let embedding = session.run(&values, /* batch size */ 1)?.pop().unwrap_or_default();
        Ok((Self { pixels, embedding }, start.elapsed()))
    }
}
