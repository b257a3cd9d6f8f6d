//! Checksums and temporary storage for snapshot transfers.
//!
//! The leader streams a snapshot directly from its state machine. The follower spools the chunks to a temporary file,
//! and installs them only after it has verified the checksum in the trailer.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Seek, Write};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use omma_proto_internal::v1 as proto;

use crate::state_machine::{SnapshotChunks, StateMachineError};

/// A transfer is aborted if it makes no progress for this long.
pub(super) const SNAPSHOT_STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a received chunk.
const MAX_CHUNK_BYTES: usize = 16 << 20;
/// Buffer size for writing and reading the spool file.
const FILE_BUFFER_BYTES: usize = 1 << 20;

/// The running size and BLAKE3 hash of a snapshot's chunks. The sender and the receiver each compute it.
#[derive(Default)]
pub(super) struct SnapshotChecksum {
    total_bytes: u64,
    hasher: blake3::Hasher,
}

impl SnapshotChecksum {
    /// Adds a chunk. Its length is hashed too, so that the checksum covers the boundaries between chunks.
    pub(super) fn update(&mut self, chunk: &[u8]) {
        self.total_bytes += chunk.len() as u64;
        self.hasher.update(&(chunk.len() as u32).to_le_bytes());
        self.hasher.update(chunk);
    }

    /// Returns the trailer for the chunks that have been added so far.
    pub(super) fn trailer(&self) -> proto::SnapshotTrailer {
        proto::SnapshotTrailer {
            bytes: self.total_bytes,
            digest: Bytes::copy_from_slice(self.hasher.finalize().as_bytes()),
        }
    }
}

/// The temporary file of a snapshot that is being received. All methods perform blocking I/O.
///
/// Each chunk is stored as its length (4 bytes, little-endian) followed by its bytes. The file is never fsynced,
/// because the leader sends the snapshot again after a crash.
pub(super) struct SnapshotSpool {
    file: BufWriter<File>,
    checksum: SnapshotChecksum,
}

impl SnapshotSpool {
    /// Creates an unnamed file in `dir`. The operating system reclaims its space as soon as it is closed.
    pub(super) fn create(dir: &Path) -> io::Result<Self> {
        let file = tempfile::tempfile_in(dir)?;
        Ok(Self {
            file: BufWriter::with_capacity(FILE_BUFFER_BYTES, file),
            checksum: SnapshotChecksum::default(),
        })
    }

    pub(super) fn append(&mut self, chunk: &[u8]) -> io::Result<()> {
        if chunk.len() > MAX_CHUNK_BYTES {
            let message = format!("a snapshot chunk of {} bytes is too large", chunk.len());
            return Err(io::Error::other(message));
        }

        self.checksum.update(chunk);
        self.file.write_all(&(chunk.len() as u32).to_le_bytes())?;
        self.file.write_all(chunk)
    }

    /// Verifies the received chunks against the sender's trailer, and returns an iterator that reads them back.
    ///
    /// # Errors
    /// Fails if the size or the checksum differs from `sender_trailer`, or on an I/O error.
    pub(super) fn finish(self, sender_trailer: &proto::SnapshotTrailer) -> io::Result<SnapshotChunks> {
        let computed_trailer = self.checksum.trailer();
        if computed_trailer != *sender_trailer {
            let comparison = if computed_trailer.digest == sender_trailer.digest {
                "match"
            } else {
                "differ"
            };
            return Err(io::Error::other(format!(
                "the snapshot was damaged in transit: received {} of {} bytes, and the checksums {comparison}",
                computed_trailer.bytes, sender_trailer.bytes
            )));
        }

        let mut file = self.file.into_inner()?;
        file.rewind()?;
        let mut reader = BufReader::with_capacity(FILE_BUFFER_BYTES, file);
        Ok(Box::new(std::iter::from_fn(move || {
            read_chunk(&mut reader).map_err(StateMachineError::Transfer).transpose()
        })))
    }
}

/// Reads the next chunk from a spool file, or returns `None` at its end.
fn read_chunk(reader: &mut impl Read) -> io::Result<Option<Bytes>> {
    let mut length = [0; 4];
    match reader.read_exact(&mut length) {
        Ok(()) => {}
        // All chunks were verified as they were written, so this is the regular end of the file.
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(error),
    }

    let mut chunk = vec![0; u32::from_le_bytes(length) as usize];
    reader.read_exact(&mut chunk)?;
    Ok(Some(chunk.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn chunks_round_trip(chunks in vec(vec(any::<u8>(), 0..3000), 0..12)) {
            let dir = tempfile::tempdir().unwrap();
            let mut spool = SnapshotSpool::create(dir.path()).unwrap();
            let mut sender_checksum = SnapshotChecksum::default();
            for chunk in &chunks {
                spool.append(chunk).unwrap();
                sender_checksum.update(chunk);
            }

            let spooled = spool.finish(&sender_checksum.trailer()).unwrap();
            let read_back: Vec<Vec<u8>> = spooled.map(|chunk| chunk.unwrap().to_vec()).collect();
            prop_assert_eq!(read_back, chunks);
            prop_assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0, "the spool file must be removed");
        }
    }

    #[test]
    fn missing_or_changed_chunk_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let mut sender_checksum = SnapshotChecksum::default();
        sender_checksum.update(b"ab");
        sender_checksum.update(b"c");

        let missing_chunk: &[&str] = &["ab"];
        let moved_boundary: &[&str] = &["a", "bc"];
        let changed_byte: &[&str] = &["ab", "x"];
        for received in [missing_chunk, moved_boundary, changed_byte] {
            let mut spool = SnapshotSpool::create(dir.path()).unwrap();
            for chunk in received {
                spool.append(chunk.as_bytes()).unwrap();
            }
            assert!(spool.finish(&sender_checksum.trailer()).is_err(), "{received:?}");
        }
    }
}
