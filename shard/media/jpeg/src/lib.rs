//! Decodes JPEG. Only `omma-decode` uses this crate, and it uses no other crate of Omma.
//!
//! The underlying libraries consist of generic code, which is slow to compile and must be optimized even in development
//! builds. This crate wraps them in non-generic functions, so that they are compiled only once.
//!
//! | decoder | use it to |
//! |---|---|
//! | [`JpegReader`] | decode a whole image, and get an error if it is corrupt |
//! | [`decode_jpeg_scaled`] | decode quickly at a fraction of the size |
//! | [`decode_jpeg_lenient`] | recover as much as possible from a corrupt file |
//!
//! # Example
//!
//! ```
//! use omma_jpeg::JpegReader;
//! use omma_resize::{Pixels, encode_jpeg};
//!
//! let jpeg = encode_jpeg(Pixels { width: 16, height: 24, bytes: &[128; 16 * 24 * 3] }, 90)?;
//! let reader = JpegReader::new(&jpeg).map_err(|error| format!("{error:?}"))?;
//! assert_eq!(reader.size, (16, 24));
//! # Ok::<(), String>(())
//! ```

#![forbid(unsafe_code)]

mod lenient;
mod partial;
mod reader;

use libjpeg_turbo_rs::{DecodeLimits, Decoder};

pub use lenient::{RecoveredJpeg, decode_jpeg_lenient};
pub use partial::{DecodedPixels, decode_jpeg_scaled};
pub use reader::{JpegError, JpegReader};

/// The maximum number of scans in a progressive JPEG. Only files crafted for denial of service have more.
const MAX_SCANS: usize = 100;

/// Creates a libjpeg-turbo decoder that is limited to [`MAX_SCANS`]. Returns `None` if the header is invalid.
fn turbo_decoder(jpeg: &[u8]) -> Option<Decoder<'_>> {
    let limits = DecodeLimits {
        max_scans: MAX_SCANS,
        ..DecodeLimits::default()
    };
    Decoder::new_with_limits(jpeg, limits).ok()
}
