//! Decodes the bytes of a picture into upright RGB pixels, within limits on pixels and memory.
//!
//! [`Decode::run`] is the entry point: `format` (which format) → `decoders` (what the file declares, then its pixels) →
//! `background`, `animation`, `colours`, and `facts` (what the file knows). The bytes come from strangers, and some decoders are
//! written in C, so programs only call it in a sandbox: servers in that of the encoder, and clients through a [`Renderer`].

#![deny(unsafe_code)]

mod animation;
mod background;
mod colours;
mod comparison;
mod decode;
mod decoders;
mod error;
mod extent;
mod facts;
mod format;
mod hdr;
mod rendition;
mod spread;

pub use colours::SrgbConversion;
pub use comparison::Comparison;
pub use decode::{Decode, MAX_DECODE_BYTES_PER_PIXEL, Picture, catch_panic};
pub use decoders::heif::load_libheif;
pub use decoders::jpeg::strip_metadata;
pub use error::{DecodeError, Limit};
pub use extent::Extent;
pub use facts::{Facts, NOTES, Notes, place, read_xmp, time};
pub use format::{SNIFFED_BYTES, Sniffed, sniff};
pub use hdr::{ToneMap, Transfer};
pub use rendition::{MAX_PAGES, Renderer, Rendition, RenditionLimits};
pub use spread::spread;
