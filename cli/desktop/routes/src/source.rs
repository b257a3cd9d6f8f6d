//! The interface through which `omma serve` gives the routes access to original image files.
//!
//! A cluster stores only thumbnails. `omma serve`, the single-process server, may also be able to read the full-size
//! files from which the images were indexed.

use std::{fmt, io};

use omma_proto::v1 as pb;

/// Provides access to the original files of stored images.
pub trait Originals: fmt::Debug + Send + Sync {
    /// Renders the original of `image` as a correctly oriented JPEG, with at most `size` pixels on its longer side.
    /// `collection` must be a collection name, not an alias. This method blocks.
    ///
    /// # Errors
    /// Returns a message for the user if the original is unavailable. The message must not reveal file paths.
    fn render(&self, collection: &str, image: &pb::Image, size: u32) -> Result<Vec<u8>, String>;

    /// Opens the file from which `image` was indexed, with the same checks as [`Originals::render`]. For a page, this
    /// is the whole document. This method blocks.
    ///
    /// # Errors
    /// Returns a message for the user if the original is unavailable. The message must not reveal file paths.
    fn open(&self, collection: &str, image: &pb::Image) -> Result<OriginalFile, String>;

    /// Opens the video of which `image` is a frame. This method blocks.
    ///
    /// # Errors
    /// Returns a message for the user if the video is unavailable. The message must not reveal file paths.
    fn open_video(&self, collection: &str, image: &pb::Image) -> Result<Box<dyn OriginalVideo>, String>;
}

/// An open video file, which a player reads in any order.
pub trait OriginalVideo: Send {
    /// Returns the file's size in bytes.
    fn size(&self) -> u64;

    /// Reads `len` bytes at `offset`. This method blocks.
    ///
    /// # Errors
    /// Fails if the bytes cannot be read, or if the file has changed since it was opened.
    fn read_at(&self, offset: u64, len: usize) -> io::Result<Vec<u8>>;
}

/// An original file that is ready to be downloaded.
pub struct OriginalFile {
    /// The file's name, without its folder.
    pub name: String,
    /// The file's size in bytes.
    pub size: u64,
    /// The file's content in small chunks. Reading a chunk blocks, and an error aborts the download.
    pub chunks: Box<dyn Iterator<Item = io::Result<Vec<u8>>> + Send>,
}
