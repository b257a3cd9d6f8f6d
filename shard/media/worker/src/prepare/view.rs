//! Renders a view of a decoded image: one crop, resized to the input size of a model.
//!
//! The arithmetic matches Hugging Face's image processors with the Pillow backend: resize with antialiasing, and center
//! crop (padded with black where the image is smaller). Resize and crop are one step that computes only the *visible*
//! part, which is the part inside the crop. Even an image of 1 × 20,000 pixels is therefore cheap. Images of a single
//! color are darkened, which stabilizes their embeddings.

use image::RgbImage;
use omma_decode::{DecodedImage, Extent};
use omma_media::prepare::{Filter, Preprocessing, Resize, View};
use omma_media::single_color;
use omma_resize::{Algorithm, CropBox, FilterType, Pixels, Resizer};

use super::exact_resize;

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

/// Returns the pixels of a view of an image, three bytes each, in sRGB. `resizer` keeps its buffers between
/// calls.
///
/// # Errors
/// Returns the resizer's message if the image is empty. Also fails if the [output](Preprocessing::output_size) size
/// is not fixed.
pub(crate) fn render_view(
    preprocessing: &Preprocessing,
    image: &DecodedImage,
    view: View,
    resizer: &mut Resizer,
) -> Result<Vec<u8>, String> {
    let (width, height) = preprocessing
        .output_size()
        .ok_or("the output size depends on the image")?;
    if preprocessing.matches_pillow
        && view == View::ModelDefault
        && can_resize_exactly(preprocessing, image, (width, height))
    {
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
            let (resized_width, resized_height) = preprocessing.resized_size(source_size.0, source_size.1);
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

    let mut part = resample(preprocessing.filter, &image.pixels, x, y, resizer)?;
    if image.extent.is_some() {
        sharpen(&mut part, x, y);
    }
    if let Some(conversion) = &image.color_conversion {
        conversion.apply(&mut part);
    }
    single_color::darken(&mut part);
    resizer.free_buffers_above(MAX_BUFFER_BYTES);

    let mut padded = vec![0; preprocessing.output_len()];
    let rows = padded
        .chunks_exact_mut(3 * width as usize)
        .skip(y.output_offset as usize);
    for (row, part_row) in rows.zip(part.chunks_exact(3 * x.visible_pixels as usize)) {
        row[3 * x.output_offset as usize..][..part_row.len()].copy_from_slice(part_row);
    }
    Ok(padded)
}

/// Whether [`exact_resize`] supports this preprocessing and `image`, for an output of `width` × `height` pixels.
fn can_resize_exactly(preprocessing: &Preprocessing, image: &DecodedImage, (width, height): (u32, u32)) -> bool {
    preprocessing.filter == Filter::Bicubic
        && preprocessing.resize == Some(Resize::Exact { width, height })
        && image.extent.is_none()
        && !image.pixels.as_raw().is_empty()
        && u64::from(width) * u64::from(image.pixels.height()) <= MAX_INTERMEDIATE_PIXELS
}

/// Resizes the visible part, first along x, then along y, as Pillow does it. The order matters, because a filter's
/// overshoot is clamped to 0 and 255 after each pass.
fn resample(
    filter: Filter,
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
    let algorithm = algorithm(filter);
    if filter == Filter::Nearest || u64::from(x.visible_pixels) * u64::from(rows) > MAX_INTERMEDIATE_PIXELS {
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

fn algorithm(filter: Filter) -> Algorithm {
    match filter {
        Filter::Nearest => Algorithm::Nearest,
        Filter::Lanczos => Algorithm::Convolution(FilterType::Lanczos3),
        Filter::Bilinear => Algorithm::Convolution(FilterType::Bilinear),
        // The cubic with a = -0.5, as in Pillow.
        Filter::Bicubic => Algorithm::Convolution(FilterType::CatmullRom),
        Filter::Box => Algorithm::Convolution(FilterType::Box),
        Filter::Hamming => Algorithm::Convolution(FilterType::Hamming),
    }
}

#[cfg(test)]
mod tests;
