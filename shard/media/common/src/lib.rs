//! What the media worker and its callers share: the worker's protocols, format detection, and the types of file
//! metadata. This crate decodes no pixels and links no format decoder. Of Omma's crates, it may only use
//! `omma-sandbox`.
//!
//! Decoders run in a sandboxed child process, which is the same executable as its parent. An executable that uses one
//! of the protocols, including a test, must therefore link the worker: `use omma_media_worker as _;`.
//!
//! | Protocol | Caller | Purpose |
//! |---|---|---|
//! | [`prepare`] | `omma-encoder` | Turns a file into model inputs, a thumbnail and metadata |
//! | [`compare`] | `omma-encoder` | Verifies that two thumbnails show the same image |
//! | [`render`] | Clients | Counts pages, and renders a smaller JPEG of a page |
//!
//! # Example
//!
//! ```
//! use omma_media::format::{SniffResult, sniff};
//!
//! assert_eq!(sniff(b"GIF89a"), Some(SniffResult::Supported));
//! assert_eq!(sniff(b"Dear diary"), None);
//! ```

#![forbid(unsafe_code)]

mod channel_range;
pub mod colors;
pub mod compare;
pub mod error;
pub mod format;
pub mod hdr;
pub mod jpeg_header;
mod limits;
pub mod metadata;
pub mod prepare;
pub mod render;
pub mod single_color;

pub use channel_range::channel_range;
pub use image::RgbImage;
pub use limits::{MAX_DECODE_BYTES_PER_PIXEL, MAX_PAGES};
