//! Limits of the decoders that their callers plan with.

/// The maximum number of pages that are read from one file.
pub const MAX_PAGES: u32 = 10_000;

/// An upper bound on the bytes per pixel that decoding a common image needs.
///
/// A progressive JPEG needs the most: four planes of 16-bit coefficients, the pixels, and a copy of them. Rare files
/// exceed the bound. TIFFs with 32-bit floats, progressive CMYK JPEGs, and JPEGs that are narrower than a block need up
/// to 19 bytes, and animations up to 35.
pub const MAX_DECODE_BYTES_PER_PIXEL: u64 = 14;
