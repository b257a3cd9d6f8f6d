//! The sandboxed child processes that decode untrusted files. This is the only crate that uses `omma-decode`, and only
//! executables link it. It may use the other crates in `shard/media`, and none outside.
//!
//! Each module serves the protocol of the same name in `omma-media`. The workers register themselves, and take over a
//! child process before its `main`, so an executable needs just one line:
//!
//! ```
//! use omma_media_worker as _;
//!
//! // A GIF with a single white pixel.
//! let file = b"GIF89a\x01\0\x01\0\x80\0\0\xFF\xFF\xFF\0\0\0,\0\0\0\0\x01\0\x01\0\0\x02\x02D\x01\0;";
//! let jpeg = omma_media::render::Renderer::default().render_preview(file, 0, 100)?;
//! assert!(jpeg.starts_with(b"\xFF\xD8"));
//! # Ok::<(), String>(())
//! ```

#![deny(unsafe_code)]

mod allocator;
mod compare;
#[doc(hidden)]
pub mod fuzzing;
mod prepare;
mod render;
