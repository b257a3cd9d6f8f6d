//! Describes how RGB pixels become a model's channels-first input tensor: by resizing, cropping, and
//! `(x · factor − mean) / std`. The worker resizes and crops, and the encoder normalizes.

use serde::{Deserialize, Serialize};

/// How images are resized.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Resize {
    /// Resizes the shorter side to this many pixels, and keeps the aspect ratio.
    ShortestEdge(u32),
    /// Ignores the aspect ratio.
    Exact {
        /// The width in pixels.
        width: u32,
        /// The height in pixels.
        height: u32,
    },
}

/// Pillow's resampling filters. The discriminants are the values of Pillow's `Resampling` enum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum Filter {
    Nearest = 0,
    Lanczos = 1,
    Bilinear = 2,
    Bicubic = 3,
    Box = 4,
    Hamming = 5,
}

/// The preprocessing of a model. Embeddings are only comparable if it is the same, so it is part of the ID of the
/// model's vector space: see [`Preprocessing::canonical_string`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Preprocessing {
    /// Step 1: the resize, if any.
    pub resize: Option<Resize>,
    /// Filter for `resize`.
    pub filter: Filter,
    /// Step 2: the width and height of the center crop.
    pub crop: Option<(u32, u32)>,
    /// Step 3: the factor by which the byte values are multiplied.
    pub factor: f64,
    /// Step 4: the mean that is subtracted from each channel.
    pub mean: [f64; 3],
    /// Step 5: the standard deviation by which each channel is divided. Never zero.
    pub std: [f64; 3],
    /// Whether to decode and resize with Pillow's exact rounding where possible, which is slower. Detectors need this,
    /// because some of their scores are sensitive to the lowest bit of the pixels.
    pub matches_pillow: bool,
}

impl Preprocessing {
    /// Width and height of the output; `None` if they depend on the image.
    pub fn output_size(&self) -> Option<(u32, u32)> {
        match (self.crop, self.resize) {
            (Some(crop), _) => Some(crop),
            (None, Some(Resize::Exact { width, height })) => Some((width, height)),
            _ => None,
        }
    }

    /// Returns the shorter side that an image needs to avoid upscaling, or `u32::MAX` if the full size is required.
    pub fn min_side(&self) -> u32 {
        match self.resize {
            // This filter copies single pixels, whereas decoding at a reduced size would average them.
            _ if self.filter == Filter::Nearest => u32::MAX,
            None => u32::MAX,
            Some(Resize::ShortestEdge(n)) => n,
            Some(Resize::Exact { width, height }) => width.max(height),
        }
    }

    /// Returns a canonical description, which is equal for equivalent configurations. The format must never change,
    /// because its digest is part of the vector space ID.
    pub fn canonical_string(&self) -> String {
        let resize = match self.resize {
            None => "none".to_owned(),
            Some(Resize::ShortestEdge(n)) => format!("shortest:{n}:{}", self.filter as u8),
            Some(Resize::Exact { width, height }) => format!("exact:{width}x{height}:{}", self.filter as u8),
        };
        let crop = self.crop.map_or("none".to_owned(), |(w, h)| format!("{w}x{h}"));
        let list = |values: [f64; 3]| values.map(|x| format!("{x:e}")).join(",");
        format!(
            "v1;resize={resize};crop={crop};factor={:e};mean={};std={}",
            self.factor,
            list(self.mean),
            list(self.std)
        )
    }

    /// Width and height after the resize, rounded as Hugging Face does it.
    pub fn resized_size(&self, width: u32, height: u32) -> (u32, u32) {
        let scale_long_side = |short: u32, long: u32, n: u32| {
            let long = u64::from(n) * u64::from(long) / u64::from(short);
            u32::try_from(long).unwrap_or(u32::MAX)
        };
        match self.resize {
            None => (width, height),
            Some(Resize::Exact { width, height }) => (width, height),
            Some(Resize::ShortestEdge(n)) if width <= height => (n, scale_long_side(width, height, n)),
            Some(Resize::ShortestEdge(n)) => (scale_long_side(height, width, n), n),
        }
    }

    /// Returns the number of bytes of the RGB pixels of a view.
    pub fn output_len(&self) -> usize {
        self.output_size()
            .map_or(0, |(width, height)| 3 * width as usize * height as usize)
    }

    /// Normalizes the RGB pixels of a view, and appends them to `out` as a 3 × height × width tensor.
    pub fn normalize(&self, pixels: &[u8], out: &mut Vec<f32>) {
        for channel in 0..3 {
            // Precompute the result for each of the 256 byte values.
            let scale = |value: usize| ((value as f64 * self.factor - self.mean[channel]) / self.std[channel]) as f32;
            let table: [f32; 256] = std::array::from_fn(scale);
            out.extend(
                pixels
                    .as_chunks::<3>()
                    .0
                    .iter()
                    .map(|pixel| table[usize::from(pixel[channel])]),
            );
        }
    }
}

impl Filter {
    /// The filter with this number in Pillow.
    pub fn from_pillow(number: u64) -> Option<Self> {
        use Filter::*;
        [Nearest, Lanczos, Bilinear, Bicubic, Box, Hamming]
            .into_iter()
            .find(|f| *f as u64 == number)
    }
}
