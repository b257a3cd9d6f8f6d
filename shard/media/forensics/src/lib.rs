//! Measures the pixels of an image, and compares two images at full resolution. Does no I/O.
//!
//! The server does not keep files, so it measures each one while decoding it: its [`spectrum`], its [`mean_color`], and whether it
//! [`is_page_of_text`]. [`first_difference`] and [`may_be_upscaled`] need both files, so they run on the machine that has them.
//!
//! # Example
//!
//! ```
//! // Two RGB pixels. The means are in units of 1/64 level.
//! let [red, ..] = omma_forensics::mean_color(&[100, 0, 0, 200, 0, 0]);
//! assert_eq!(red, 150 * 64);
//! ```

#![forbid(unsafe_code)]

mod color;
mod difference;
mod prediction;
mod resampling;
mod spectrum;
#[cfg(test)]
mod tests;
mod text;

pub use color::mean_color;
pub use difference::{Tolerance, first_difference};
use omma_resize::Pixels;
pub use resampling::{downscale, may_be_upscaled};
pub use spectrum::spectrum;
pub use text::is_page_of_text;

/// Returns the pixel at a position inside the image.
fn rgb(image: Pixels<'_>, x: usize, y: usize) -> [u8; 3] {
    let offset = 3 * (y * image.width as usize + x);
    [image.bytes[offset], image.bytes[offset + 1], image.bytes[offset + 2]]
}

/// Returns the luma of a pixel, from 0 to 255, as JPEG defines it (ITU-T T.871).
fn luma([red, green, blue]: [u8; 3]) -> f32 {
    0.299 * f32::from(red) + 0.587 * f32::from(green) + 0.114 * f32::from(blue)
}
