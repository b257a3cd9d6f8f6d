//! What pixels tell of their history, and whether two pictures agree at full resolution. Pure.
//!
//! A server keeps no file, so it takes these measures when it decodes one: traces of `compression`, the `spectrum` that tells real
//! detail from enlargement, and whether it is a `page` of text. `agreement` needs both files, and runs where they are.

#![forbid(unsafe_code)]

mod agreement;
mod blocks;
mod compression;
mod page;
mod spectrum;
#[cfg(test)]
mod tests;

pub use agreement::{Tolerance, first_difference, tint};
pub use compression::{Compression, Steps, is_compressed_from, is_of_libjpeg, quality_of};
use omma_resize::Pixels;
pub use page::is_page_of_text;
pub use spectrum::spectrum;

/// The pixel at a place inside the picture.
fn rgb(pixels: Pixels<'_>, x: usize, y: usize) -> [u8; 3] {
    let at = 3 * (y * pixels.width as usize + x);
    [pixels.bytes[at], pixels.bytes[at + 1], pixels.bytes[at + 2]]
}

/// From 0 to 255, as JPEG has it. ITU-T T.871.
fn luma([red, green, blue]: [u8; 3]) -> f32 {
    0.299 * f32::from(red) + 0.587 * f32::from(green) + 0.114 * f32::from(blue)
}
