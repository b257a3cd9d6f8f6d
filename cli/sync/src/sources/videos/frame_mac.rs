//! Proves that whoever stored a video frame had the video file.
//!
//! A file's digest does not prove that, because every reader of the collection sees it. The attribute `file_proof` is a
//! message authentication code (MAC) of the frame's bytes, whose key is derived from the beginning of the video.
//! Creating it requires the video. Reusing it requires the frame's exact bytes, of which the server keeps only a
//! thumbnail.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use omma_client::attributes::string;
use omma_client::proto::{AttributeValue, Image};
use omma_cluster::duplicates::FileAttributesView;
use omma_common::file_attributes::FRAME_MAC;

/// How much of a video the key depends on. These bytes are read for every playback request.
const KEY_MATERIAL_BYTES: u64 = 1 << 20;

/// The key for the MACs of one video's frames.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FrameMacKey([u8; 32]);

impl FrameMacKey {
    /// Derives the key of the video at `path`. Performs blocking I/O.
    pub(crate) fn from_path(path: &Path) -> io::Result<Self> {
        Self::from_file(&File::open(path)?)
    }

    /// Derives the key of a video that has just been opened.
    pub(crate) fn from_file(file: &File) -> io::Result<Self> {
        let mut hasher = blake3::Hasher::new_derive_key("omma video frame proof v1");
        hasher.update_reader(file.take(KEY_MATERIAL_BYTES))?;
        Ok(Self(hasher.finalize().into()))
    }

    /// Returns the file attribute for a frame that is uploaded as `content`.
    pub(crate) fn attribute(&self, content: &[u8]) -> (String, AttributeValue) {
        let mac = blake3::keyed_hash(&self.0, blake3::hash(content).as_bytes());
        (FRAME_MAC.to_owned(), string(mac.to_hex().as_str()))
    }

    /// Whether a stored frame has a valid MAC. The comparison takes constant time.
    pub(crate) fn verifies(&self, frame: &Image) -> bool {
        let hex = FileAttributesView(&frame.file_attributes).string(FRAME_MAC);
        let mac = hex.and_then(|hex| blake3::Hash::from_hex(hex).ok());
        mac == Some(blake3::keyed_hash(&self.0, &frame.content_digest))
    }
}
