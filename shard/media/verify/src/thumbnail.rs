//! A thumbnail, preprocessed for comparisons.

use std::cmp::Ordering;
use std::sync::OnceLock;

use crate::affine::Point;
use crate::features::{Feature, extract_features};
use crate::plane::Plane;
use crate::pyramid::Pyramid;

/// Images are downscaled until their shorter side has at most this many pixels, which bounds the cost of all later
/// steps.
const MAX_SHORT_SIDE: f32 = 256.0;
/// Images are downscaled until their longer side has at most this many pixels.
const MAX_LONG_SIDE: f32 = 1024.0;
/// The width and height of a preview, in pixels.
pub(crate) const PREVIEW_SIDE: usize = 16;
/// The factor by which chroma is subsampled in each direction. JPEG compression discards most finer color detail
/// anyway.
pub(crate) const CHROMA_SUBSAMPLING: usize = 4;
/// An image with a side of fewer pixels is too small for keypoint detection and block comparison.
const MIN_SIDE: usize = 24;
/// The range of gray levels that compression can produce in an area of solid color.
const SOLID_COLOR_RANGE: u8 = 4;
/// The stride at which pixels are sampled to find the background. It is prime, so that the samples do not form columns.
const BACKGROUND_SAMPLE_STRIDE: usize = 13;
/// The factor that converts `blue - luma` to Cb (ITU-R BT.601).
const CB_SCALE: f32 = 0.564;
/// The factor that converts `red - luma` to Cr (ITU-R BT.601).
const CR_SCALE: f32 = 0.713;

/// An image, preprocessed for [`compare`](crate::compare) and [`locate`](crate::locate()).
///
/// Keypoint features and an image pyramid are computed on first use and then cached, so reuse a `Thumbnail` across
/// comparisons.
#[derive(Debug)]
pub struct Thumbnail {
    pub(crate) gray: Plane<u8>,
    /// The subsampled Cb and Cr planes, centered on 0.
    pub(crate) chroma: [Plane<i8>; 2],
    /// The grayscale image, resized to a square of [`PREVIEW_SIDE`] pixels, for the first, coarse alignment of two
    /// images.
    pub(crate) preview: Plane,
    is_blank: bool,
    features: OnceLock<Vec<Feature>>,
    pyramid: OnceLock<Pyramid>,
}

/// The most common gray level of an image.
pub(crate) struct Background {
    pub(crate) level: usize,
    /// The fraction of the image that has approximately this level.
    pub(crate) area_fraction: f32,
}

impl Thumbnail {
    /// Creates a thumbnail from sRGB pixels in row-major order, with 3 bytes per pixel. An image that exceeds 256
    /// pixels on its shorter side or 1,024 on its longer side is downscaled.
    ///
    /// Returns `None` if `width` or `height` is 0, or if `rgb` does not have `width * height * 3` bytes.
    pub fn from_rgb(width: u32, height: u32, rgb: &[u8]) -> Option<Self> {
        let width = width as usize;
        let height = height as usize;
        if rgb.is_empty() || width.checked_mul(height)?.checked_mul(3)? != rgb.len() {
            return None;
        }

        let pixels = rgb.as_chunks::<3>().0;
        let values = pixels
            .iter()
            .map(|&[red, green, blue]| luma([red.into(), green.into(), blue.into()]))
            .collect();
        let mut gray = Plane { width, height, values };
        let scale = (MAX_SHORT_SIDE / width.min(height) as f32).min(MAX_LONG_SIDE / width.max(height) as f32);
        if scale < 1.0 {
            let scaled = |side: usize| ((side as f32 * scale).round() as usize).max(1);
            gray = gray.resized(scaled(width), scaled(height));
        }

        let chroma_size = [gray.width, gray.height].map(|side| side.div_ceil(CHROMA_SUBSAMPLING));
        let chroma = subsample_chroma(pixels, width, chroma_size);
        let preview = gray.resized(PREVIEW_SIDE, PREVIEW_SIDE);
        let gray = gray.map(|level| (level + 0.5) as u8);

        let mut darkest = u8::MAX;
        let mut brightest = 0;
        for &level in &gray.values {
            darkest = darkest.min(level);
            brightest = brightest.max(level);
        }

        Some(Self {
            gray,
            chroma,
            preview,
            is_blank: brightest - darkest <= SOLID_COLOR_RANGE,
            features: OnceLock::new(),
            pyramid: OnceLock::new(),
        })
    }

    pub(crate) fn features(&self) -> &[Feature] {
        self.features
            .get_or_init(|| extract_features(&self.gray.map(f32::from)))
    }

    pub(crate) fn pyramid(&self) -> &Pyramid {
        self.pyramid.get_or_init(|| Pyramid::new(self.gray.map(f32::from)))
    }

    /// Returns the width and height in pixels, after downscaling.
    pub(crate) fn size(&self) -> Point {
        self.gray.size()
    }

    /// Returns whether the image is too small to be aligned.
    pub(crate) fn is_tiny(&self) -> bool {
        self.gray.width.min(self.gray.height) < MIN_SIDE
    }

    /// Returns whether all pixels have almost the same gray level.
    pub(crate) fn is_blank(&self) -> bool {
        self.is_blank
    }

    /// Estimates the background as the narrow range of gray levels that contains the most pixels.
    pub(crate) fn background(&self) -> Background {
        let mut histogram = [0_u32; 256];
        for &level in self.gray.values.iter().step_by(BACKGROUND_SAMPLE_STRIDE) {
            histogram[usize::from(level)] += 1;
        }

        let (level, count) = histogram
            .windows(usize::from(SOLID_COLOR_RANGE) + 1)
            .map(|window| window.iter().sum::<u32>())
            .enumerate()
            .max_by_key(|(_, count)| *count)
            .unwrap_or_default();
        Background {
            level,
            area_fraction: count as f32 / histogram.iter().sum::<u32>() as f32,
        }
    }

    /// Orders two thumbnails in an arbitrary way that depends only on their pixels.
    pub(crate) fn cmp_pixels(&self, other: &Self) -> Ordering {
        (&self.gray, &self.chroma).cmp(&(&other.gray, &other.chroma))
    }
}

/// Returns the luma of an RGB color, as defined by ITU-R BT.601 and used in JPEG.
#[inline]
fn luma([red, green, blue]: [f32; 3]) -> f32 {
    0.299 * red + 0.587 * green + 0.114 * blue
}

/// Divides an RGB image of the given `width` into a grid, and returns the mean Cb and Cr of each cell.
fn subsample_chroma(pixels: &[[u8; 3]], width: usize, [columns, rows]: [usize; 2]) -> [Plane<i8>; 2] {
    let height = pixels.len() / width;
    let mut mean_colors = Plane {
        width: columns,
        height: rows,
        values: Vec::with_capacity(columns * rows),
    };

    let mut column_sums = vec![[0.0; 3]; width];
    for row in 0..rows {
        let top = row * height / rows;
        let bottom = (row + 1) * height / rows;
        column_sums.fill([0.0; 3]);
        for pixel_row in pixels[top * width..bottom * width].chunks_exact(width) {
            for (sum, &value) in column_sums.as_flattened_mut().iter_mut().zip(pixel_row.as_flattened()) {
                *sum += f32::from(value);
            }
        }

        for column in 0..columns {
            let cell = &column_sums[column * width / columns..(column + 1) * width / columns];
            let pixel_count = (cell.len() * (bottom - top)) as f32;
            let total = cell
                .iter()
                .fold([0.0; 3], |a, b| [a[0] + b[0], a[1] + b[1], a[2] + b[2]]);
            mean_colors.values.push(total.map(|sum| sum / pixel_count));
        }
    }

    let cb = mean_colors.map(|rgb| (CB_SCALE * (rgb[2] - luma(rgb))).round() as i8);
    let cr = mean_colors.map(|rgb| (CR_SCALE * (rgb[0] - luma(rgb))).round() as i8);
    [cb, cr]
}
