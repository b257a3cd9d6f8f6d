//! Converts RGB pixels to a model's channels-first input tensor, by resizing, cropping, rescaling and normalizing.
//!
//! The arithmetic matches Hugging Face's image processors with the Pillow backend: resize with antialiasing, center
//! crop (padded with black where the image is smaller), and `(x · factor − mean) / std`. Resize and crop are one step
//! that computes only the *visible* part, which is the part inside the crop. Even an image of 1 × 20,000 pixels is
//! therefore cheap. Images of a single color are darkened before normalization, which stabilizes their embeddings.
//!
//! A view is one crop of an image, resized to the input size of a model. Each view takes one inference run.

use image::RgbImage;
use omma_decode::{DecodedImage, Extent};
use omma_resize::{Algorithm, CropBox, FilterType, Pixels, Resizer};
use serde::{Deserialize, Serialize};

use super::crop_mode::View;
use super::{exact_resize, single_color};

/// A resizer's buffers are freed after use if they are larger than this.
const MAX_BUFFER_BYTES: usize = 8 << 20;

/// The radius of the widest filter (Lanczos), in pixels of the source or the output, whichever has the lower
/// resolution.
const MAX_FILTER_RADIUS: f64 = 3.0;
/// The unsharp mask strength for images that were decoded at a reduced size, which averages blocks of pixels and so
/// blurs slightly. In measurements, 1/16 to 1/20 gave the embeddings closest to those of the full-size image.
const SHARPENING_STRENGTH: f64 = 1.0 / 18.0;
/// The maximum number of pixels in the buffer between the horizontal and the vertical resize pass.
const MAX_INTERMEDIATE_PIXELS: u64 = 32_000_000;

/// How images are resized.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Resize {
    /// Resizes the shorter side to this many pixels, and keeps the aspect ratio.
    ShortestEdge(u32),
    /// Ignores the aspect ratio.
    Exact { width: u32, height: u32 },
}

/// Pillow's resampling filters. The discriminants are the values of Pillow's `Resampling` enum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub(crate) enum Filter {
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
pub(crate) struct Preprocessing {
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

/// One axis of resize and crop: maps a part of the source to a part of the output.
#[derive(Debug, Clone, Copy, PartialEq)]
struct AxisMapping {
    /// The start of the visible part, in source pixels.
    start: f64,
    /// The length of the visible part, in source pixels.
    length: f64,
    /// The index of the first output pixel that the part fills.
    output_offset: u32,
    /// The number of output pixels that the part fills. All other output pixels are padding.
    visible_pixels: u32,
}

impl AxisMapping {
    /// Creates the mapping for a resize followed by a center crop. The arguments are the axis's lengths in pixels in
    /// the source, after the resize, and after the crop.
    fn new(source: u32, resized: u32, output: u32) -> Self {
        let scale = f64::from(source) / f64::from(resized);
        let visible_pixels = resized.min(output);
        // Round like Hugging Face's `center_crop`: down when cropping, up when padding.
        let start = f64::from((resized - visible_pixels) / 2) * scale;
        let output_offset = (output - visible_pixels).div_ceil(2);
        // Keep floating-point errors from extending the part beyond the source.
        let length = (f64::from(visible_pixels) * scale).min(f64::from(source) - start);
        Self {
            start,
            length,
            output_offset,
            visible_pixels,
        }
    }

    /// Stretches a part of the source over the whole output. `start` and `length` are fractions of the source.
    fn stretched(source: u32, start: f32, length: f32, output: u32) -> Self {
        let [start, length] = [start, length.min(1.0 - start)].map(|fraction| f64::from(fraction) * f64::from(source));
        Self {
            start,
            length: length.min(f64::from(source) - start),
            output_offset: 0,
            visible_pixels: output,
        }
    }

    /// Adjusts the mapping for a source that was downscaled by `divisor`, and whose content begins at `start`.
    fn for_downscaled_source(self, divisor: u32, start: f64) -> Self {
        let divisor = f64::from(divisor);
        Self {
            start: start + self.start / divisor,
            length: self.length / divisor,
            ..self
        }
    }

    /// Returns the number of source lines (rows or columns) that the filter may read, and the index of the first line.
    /// `source` is the length of the source along this axis, in pixels.
    fn source_lines(&self, source: u32) -> (u32, u32) {
        let radius = MAX_FILTER_RADIUS * (self.length / f64::from(self.visible_pixels)).max(1.0) + 1.0;
        let first = (self.start - radius).floor().max(0.0) as u32;
        let end = ((self.start + self.length + radius).ceil() as u32).min(source);
        (end - first, first)
    }
}

impl Preprocessing {
    /// Width and height of the output; `None` if they depend on the image.
    pub(crate) fn output_size(&self) -> Option<(u32, u32)> {
        match (self.crop, self.resize) {
            (Some(crop), _) => Some(crop),
            (None, Some(Resize::Exact { width, height })) => Some((width, height)),
            _ => None,
        }
    }

    /// Returns the shorter side that an image needs to avoid upscaling, or `u32::MAX` if the full size is required.
    pub(crate) fn min_side(&self) -> u32 {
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
    pub(crate) fn canonical_string(&self) -> String {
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
    fn resized_size(&self, width: u32, height: u32) -> (u32, u32) {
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

    /// Returns the length of the result of [`Preprocessing::render_view`].
    pub(crate) fn output_len(&self) -> usize {
        self.output_size()
            .map_or(0, |(width, height)| 3 * width as usize * height as usize)
    }

    /// Returns the pixels of a view of an image, three bytes each, in sRGB. `resizer` keeps its buffers between
    /// calls.
    ///
    /// # Errors
    /// Returns the resizer's message if the image is empty. Also fails if the [output](Preprocessing::output_size) size
    /// is not fixed.
    pub(crate) fn render_view(
        &self,
        image: &DecodedImage,
        view: View,
        resizer: &mut Resizer,
    ) -> Result<Vec<u8>, String> {
        let (width, height) = self.output_size().ok_or("the output size depends on the image")?;
        if self.matches_pillow && view == View::ModelDefault && self.can_resize_exactly(image, (width, height)) {
            let mut pixels = exact_resize::resize(&image.pixels, image.color_conversion.as_ref(), (width, height));
            single_color::darken(&mut pixels);
            return Ok(pixels);
        }

        let source_size = full_size(image);
        let stretched = |[left, top, part_width, part_height]: [f32; 4]| {
            (
                AxisMapping::stretched(source_size.0, left, part_width, width),
                AxisMapping::stretched(source_size.1, top, part_height, height),
            )
        };
        let (mut x, mut y) = match view {
            View::ModelDefault => {
                let (resized_width, resized_height) = self.resized_size(source_size.0, source_size.1);
                (
                    AxisMapping::new(source_size.0, resized_width, width),
                    AxisMapping::new(source_size.1, resized_height, height),
                )
            }
            View::Stretched => stretched([0.0, 0.0, 1.0, 1.0]),
            View::Region(window) => stretched(window),
        };
        // An image has an `extent` if it was decoded at a reduced size. The mappings above are for the full size.
        if let Some(Extent { divisor, start, .. }) = image.extent {
            x = x.for_downscaled_source(divisor, start.0);
            y = y.for_downscaled_source(divisor, start.1);
        }

        let mut part = self.resample(&image.pixels, x, y, resizer)?;
        if image.extent.is_some() {
            sharpen(&mut part, x, y);
        }
        if let Some(conversion) = &image.color_conversion {
            conversion.apply(&mut part);
        }
        single_color::darken(&mut part);
        resizer.free_buffers_above(MAX_BUFFER_BYTES);

        let mut padded = vec![0; self.output_len()];
        let rows = padded
            .chunks_exact_mut(3 * width as usize)
            .skip(y.output_offset as usize);
        for (row, part_row) in rows.zip(part.chunks_exact(3 * x.visible_pixels as usize)) {
            row[3 * x.output_offset as usize..][..part_row.len()].copy_from_slice(part_row);
        }
        Ok(padded)
    }

    /// Whether [`exact_resize`] supports this preprocessing and `image`, for an output of `width` × `height` pixels.
    fn can_resize_exactly(&self, image: &DecodedImage, (width, height): (u32, u32)) -> bool {
        self.filter == Filter::Bicubic
            && self.resize == Some(Resize::Exact { width, height })
            && image.extent.is_none()
            && !image.pixels.as_raw().is_empty()
            && u64::from(width) * u64::from(image.pixels.height()) <= MAX_INTERMEDIATE_PIXELS
    }

    /// Resizes the visible part, first along x, then along y, as Pillow does it. The order matters, because a filter's
    /// overshoot is clamped to 0 and 255 after each pass.
    fn resample(
        &self,
        image: &RgbImage,
        x: AxisMapping,
        y: AxisMapping,
        resizer: &mut Resizer,
    ) -> Result<Vec<u8>, String> {
        let (rows, first_row) = y.source_lines(image.height());
        let source = Pixels {
            width: image.width(),
            height: image.height(),
            bytes: image.as_raw(),
        };
        let algorithm = self.filter.algorithm();
        if self.filter == Filter::Nearest || u64::from(x.visible_pixels) * u64::from(rows) > MAX_INTERMEDIATE_PIXELS {
            // Resize in a single call, in which the resizer may do the vertical pass first.
            let crop_box = CropBox {
                left: x.start,
                top: y.start,
                width: x.length,
                height: y.length,
            };
            return resizer.resize(source, crop_box, (x.visible_pixels, y.visible_pixels), algorithm);
        }

        let horizontal_pass_box = CropBox {
            left: x.start,
            top: first_row.into(),
            width: x.length,
            height: rows.into(),
        };
        let intermediate = resizer.resize(source, horizontal_pass_box, (x.visible_pixels, rows), algorithm)?;
        let intermediate = Pixels {
            width: x.visible_pixels,
            height: rows,
            bytes: &intermediate,
        };
        let vertical_pass_box = CropBox {
            left: 0.0,
            top: y.start - f64::from(first_row),
            width: x.visible_pixels.into(),
            height: y.length,
        };
        resizer.resize(
            intermediate,
            vertical_pass_box,
            (x.visible_pixels, y.visible_pixels),
            algorithm,
        )
    }

    /// Normalizes the result of [`Preprocessing::render_view`], and appends it to `out` as a 3 × height × width tensor.
    pub(crate) fn normalize(&self, pixels: &[u8], out: &mut Vec<f32>) {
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

/// Returns the original width and height of an image, even if it was decoded at a reduced size.
pub(crate) fn full_size(image: &DecodedImage) -> (u32, u32) {
    image
        .extent
        .map_or(image.pixels.dimensions(), |extent| extent.full_size)
}

/// Compensates for the blur that results from decoding at a reduced size.
fn sharpen(pixels: &mut [u8], x: AxisMapping, y: AxisMapping) {
    const FIXED_POINT_ONE: i32 = 1 << 16;
    // Later downscaling hides the blur, so sharpen less if many decoded pixels map to one output pixel.
    let strength = |axis: AxisMapping| {
        let scale = (f64::from(axis.visible_pixels) / axis.length).min(2.0);
        (SHARPENING_STRENGTH * scale.powi(2) * f64::from(FIXED_POINT_ONE)) as i32
    };
    let x_strength = strength(x);
    let y_strength = strength(y);

    let width = 3 * x.visible_pixels as usize;
    let original = pixels.to_vec();
    let rows: Vec<&[u8]> = original.chunks_exact(width).collect();
    for (row, output) in pixels.chunks_exact_mut(width).enumerate() {
        let center = rows[row];
        let above = rows[row.saturating_sub(1)];
        let below = rows[(row + 1).min(rows.len() - 1)];
        // A pixel at the edge is its own neighbor.
        let padded = [&center[..3], center, &center[width - 3..]].concat();
        // A pixel's right neighbor is two pixels, or six bytes, after its left neighbor.
        let neighbors = padded.iter().zip(&padded[6..]).zip(above.iter().zip(below));
        for ((output, center), ((left, right), (above, below))) in output.iter_mut().zip(center).zip(neighbors) {
            let [center, left, right, above, below] =
                [center, left, right, above, below].map(|value| i32::from(*value));
            let correction = x_strength * (2 * center - left - right) + y_strength * (2 * center - above - below);
            *output = ((center * FIXED_POINT_ONE + correction + FIXED_POINT_ONE / 2) >> 16).clamp(0, 255) as u8;
        }
    }
}

impl Filter {
    /// The filter with this number in Pillow.
    pub(crate) fn from_pillow(number: u64) -> Option<Self> {
        use Filter::*;
        [Nearest, Lanczos, Bilinear, Bicubic, Box, Hamming]
            .into_iter()
            .find(|f| *f as u64 == number)
    }

    fn algorithm(self) -> Algorithm {
        match self {
            Filter::Nearest => Algorithm::Nearest,
            Filter::Lanczos => Algorithm::Convolution(FilterType::Lanczos3),
            Filter::Bilinear => Algorithm::Convolution(FilterType::Bilinear),
            // The cubic with a = -0.5, as in Pillow.
            Filter::Bicubic => Algorithm::Convolution(FilterType::CatmullRom),
            Filter::Box => Algorithm::Convolution(FilterType::Box),
            Filter::Hamming => Algorithm::Convolution(FilterType::Hamming),
        }
    }
}

#[cfg(test)]
mod tests;
