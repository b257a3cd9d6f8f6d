//! Measures how much of a scene has changed, by frame differencing on block averages.

use omma_resize::{Algorithm, CropBox, FilterType, Pixels, Resizer};

/// The side of a block in pixels. Averaging over it removes most sensor noise, but keeps a changed word visible.
const BLOCK_SIZE: u32 = 8;
/// In a video without noise, a block has changed if an 8-bit color channel differs by more than this.
const BASE_THRESHOLD: usize = 16;
/// The threshold rises by this multiple of the median difference of all blocks, which estimates noise and flicker.
const NOISE_FACTOR: usize = 3;
/// A larger median difference is not noise, but a change of the whole scene.
const MAX_NOISE: usize = 10;

/// The mean RGB color of each block of a frame.
#[derive(Debug, Clone)]
pub(crate) struct FrameSignature(Vec<u8>);

impl FrameSignature {
    pub(crate) fn new(pixels: Pixels<'_>) -> Result<Self, String> {
        let whole_frame = CropBox {
            left: 0.0,
            top: 0.0,
            width: pixels.width.into(),
            height: pixels.height.into(),
        };
        let size = (pixels.width.div_ceil(BLOCK_SIZE), pixels.height.div_ceil(BLOCK_SIZE));
        Resizer::new()
            .resize(pixels, whole_frame, size, Algorithm::Convolution(FilterType::Box))
            .map(Self)
    }

    /// Returns the fraction of the area in which two frames differ, from 0 to 1.
    pub(crate) fn changed_fraction(&self, other: &Self) -> f64 {
        if self.0.len() != other.0.len() {
            return 1.0;
        }

        let (blocks, _) = self.0.as_chunks::<3>();
        let (other_blocks, _) = other.0.as_chunks::<3>();
        let mut histogram = [0; 256];
        for (a, b) in blocks.iter().zip(other_blocks) {
            let difference = a[0].abs_diff(b[0]).max(a[1].abs_diff(b[1])).max(a[2].abs_diff(b[2]));
            histogram[usize::from(difference)] += 1;
        }

        let count_above = |difference: usize| histogram[difference + 1..].iter().sum::<usize>();
        let Some(median) = (0..=MAX_NOISE).find(|&difference| count_above(difference) <= blocks.len() / 2) else {
            // The median difference exceeds `MAX_NOISE`, so the whole scene has changed.
            return 1.0;
        };
        let threshold = BASE_THRESHOLD + NOISE_FACTOR * median;
        count_above(threshold) as f64 / blocks.len() as f64
    }

    /// Returns the signature of a frame whose first `percent` are white, and whose rest is black.
    #[cfg(test)]
    pub(crate) fn partly_white(percent: usize) -> Self {
        Self([vec![255; 3 * percent], vec![0; 3 * (100 - percent)]].concat())
    }
}
