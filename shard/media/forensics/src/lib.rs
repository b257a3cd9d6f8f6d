//! Measurements of an image for duplicate detection. The server takes them while it decodes an upload, because it does
//! not keep the file. This crate does no I/O. Of Omma's crates, it may use only `omma-resize`.
//!
//! # Example
//!
//! ```
//! // Two RGB pixels. The mean of each channel is returned as a fixed-point number, in units of 1/64.
//! let [red, ..] = omma_forensics::mean_color(&[100, 0, 0, 200, 0, 0]);
//! assert_eq!(red, 150 * 64);
//! ```

#![forbid(unsafe_code)]

mod color;
#[cfg(test)]
mod tests;
mod text;

pub use color::mean_color;
use omma_resize::Pixels;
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
