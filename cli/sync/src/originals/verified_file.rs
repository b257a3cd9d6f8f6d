//! Reads a file a second time in small chunks, so that a slow download does not keep the whole file in memory.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

const CHUNK_BYTES: usize = 64 << 10;

/// An iterator over the chunks of a file whose content has been verified. It yields an error instead of any chunk that
/// has changed since then, so replacing the file cannot reveal other data.
#[derive(Debug)]
pub struct VerifiedFile {
    /// The file's name, without its folder.
    pub name: String,
    /// The file's size in bytes.
    pub size: u64,
    file: File,
    /// The length and digest of each remaining chunk.
    expected_chunks: std::vec::IntoIter<(usize, blake3::Hash)>,
}

impl VerifiedFile {
    /// Opens the file at `path`, which is expected to hold `content`.
    pub(super) fn open(path: &Path, content: &[u8]) -> io::Result<Self> {
        let expected_chunks: Vec<_> = content
            .chunks(CHUNK_BYTES)
            .map(|chunk| (chunk.len(), blake3::hash(chunk)))
            .collect();
        Ok(Self {
            name: path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            size: content.len() as u64,
            file: File::open(path)?,
            expected_chunks: expected_chunks.into_iter(),
        })
    }

    fn read_chunk(&mut self, len: usize, digest: blake3::Hash) -> io::Result<Vec<u8>> {
        let mut chunk = vec![0; len];
        self.file.read_exact(&mut chunk)?;
        if blake3::hash(&chunk) != digest {
            return Err(io::Error::other("the file has changed"));
        }
        Ok(chunk)
    }
}

impl Iterator for VerifiedFile {
    type Item = io::Result<Vec<u8>>;

    fn next(&mut self) -> Option<Self::Item> {
        let (len, digest) = self.expected_chunks.next()?;
        Some(self.read_chunk(len, digest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn yields_only_the_verified_content() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cat.jpg");
        let content = vec![1_u8; CHUNK_BYTES + 10];
        let read_after_writing = |new_content: &[u8]| {
            std::fs::write(&path, new_content).unwrap();
            let chunks: io::Result<Vec<_>> = VerifiedFile::open(&path, &content).unwrap().collect();
            chunks.map(|chunks| chunks.concat())
        };

        assert_eq!(read_after_writing(&content).unwrap(), content);
        let appended = vec![1; CHUNK_BYTES + 20];
        assert_eq!(read_after_writing(&appended).unwrap(), content);
        assert!(read_after_writing(&content[1..]).is_err());
        let mut modified = content.clone();
        modified[CHUNK_BYTES] = 2;
        assert!(read_after_writing(&modified).is_err());
    }
}
