//! Decodes the bytes of a picture into upright RGB pixels, within limits on pixels and memory.
//!
//! [`Decode::run`] is the entry point: `format` (which format) → `decoders` (what the file declares, then its pixels) →
//! `background`, `animation`, `colours`. The bytes come from strangers. This crate opens no files, starts no threads, and knows
//! nothing of models or of the server, so that it can run in a process of its own.

#![forbid(unsafe_code)]

mod animation;
mod background;
mod colours;
mod decode;
mod decoders;
mod error;
mod extent;
mod format;
mod spread;

pub use colours::SrgbConversion;
pub use decode::{Decode, MAX_DECODE_BYTES_PER_PIXEL, Picture};
pub use decoders::jpeg::strip_metadata;
pub use error::DecodeError;
pub use extent::Extent;
pub use format::{Sniffed, sniff};
pub use spread::spread;

use decoders::raw;

/// The largest JPEG of at most `pixels` in a camera raw file, and its orientation. `None` if `file` is no raw file or
/// has no such JPEG.
pub fn photo_in_raw(file: &[u8], pixels: u64) -> Option<(&[u8], image::metadata::Orientation)> {
    raw::is_raw(file).then(|| raw::photo(file, pixels)).flatten()
}
