//! Checksums and temporary storage for snapshot transfers.
//!
//! The leader streams a snapshot directly from its state machine, starting with the derived data. The follower spools
//! the chunks to temporary files, and installs them only after it has verified the checksum in the trailer.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use omma_proto_internal::v1 as proto;
use xxhash_rust::xxh3::Xxh3Default;

use crate::disk_space::{DiskFull, DiskSpace};
use crate::state_machine::{DerivedChunks, SnapshotChunks, StateMachineError};

/// A transfer is aborted if it makes no progress for this long.
pub(super) const SNAPSHOT_STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How long both sides keep an interrupted transfer. The follower may notice a broken connection only as a stall.
pub(super) const SNAPSHOT_RESUME_TIMEOUT: Duration = SNAPSHOT_STALL_TIMEOUT.saturating_mul(2);
/// Maximum size of a received chunk.
const MAX_CHUNK_BYTES: usize = 16 << 20;

/// The contents of a snapshot.
pub(super) struct SnapshotData {
    pub(super) chunks: SnapshotChunks,
    pub(super) derived_chunks: DerivedChunks,
}

/// The reason why a snapshot cannot be spooled.
#[derive(Debug, thiserror::Error)]
pub(super) enum SpoolError {
    #[error("{cause}")]
    DiskFull {
        cause: DiskFull,
        /// A lower bound on the size of the snapshot, without its derived data.
        snapshot_bytes: u64,
    },
    #[error("cannot receive the snapshot: {0}")]
    Io(#[from] io::Error),
}

/// The running size and hash of a snapshot's chunks. The sender and the receiver each compute it.
pub(super) struct SnapshotChecksum {
    total_bytes: u64,
    hasher: Hasher,
}

enum Hasher {
    Xxh3(Box<Xxh3Default>),
    /// Several times slower, but the only one that version 0.1.0 knows. Its transfers have no ID.
    Blake3(Box<blake3::Hasher>),
}

impl SnapshotChecksum {
    /// Starts the checksum of the transfer that `header` describes.
    pub(super) fn new(header: &proto::SnapshotHeader) -> Self {
        let hasher = match header.transfer_id {
            0 => Hasher::Blake3(Box::default()),
            _ => Hasher::Xxh3(Box::default()),
        };
        Self { total_bytes: 0, hasher }
    }

    /// Adds a chunk. Its length is hashed too, so that the checksum covers the boundaries between chunks.
    pub(super) fn update(&mut self, chunk: &[u8]) {
        self.total_bytes += chunk.len() as u64;
        for bytes in [&(chunk.len() as u32).to_le_bytes(), chunk] {
            match &mut self.hasher {
                Hasher::Xxh3(hasher) => hasher.update(bytes),
                Hasher::Blake3(hasher) => _ = hasher.update(bytes),
            }
        }
    }

    /// Returns the trailer for the chunks that have been added so far.
    pub(super) fn trailer(&self) -> proto::SnapshotTrailer {
        proto::SnapshotTrailer {
            bytes: self.total_bytes,
            digest: match &self.hasher {
                Hasher::Xxh3(hasher) => Bytes::copy_from_slice(&hasher.digest128().to_le_bytes()),
                Hasher::Blake3(hasher) => Bytes::copy_from_slice(hasher.finalize().as_bytes()),
            },
        }
    }
}

/// The temporary files of a snapshot that is being received. All methods perform blocking I/O.
pub(super) struct SnapshotSpool {
    chunks: ChunkFile,
    /// The total size of `chunks`.
    chunk_bytes: u64,
    /// `None` once the derived data has been discarded, because the disk has no room for it.
    derived_chunks: Option<ChunkFile>,
    chunk_count: u64,
    checksum: SnapshotChecksum,
    disk_space: DiskSpace,
}

impl SnapshotSpool {
    /// Creates unnamed files in `dir`. The operating system reclaims their space as soon as they are closed.
    pub(super) fn create(dir: &Path, disk_space: DiskSpace, checksum: SnapshotChecksum) -> io::Result<Self> {
        Ok(Self {
            chunks: ChunkFile::create(dir)?,
            chunk_bytes: 0,
            derived_chunks: ChunkFile::create(dir).ok(),
            chunk_count: 0,
            checksum,
            disk_space,
        })
    }

    /// The number of chunks of both kinds so far.
    pub(super) fn chunk_count(&self) -> u64 {
        self.chunk_count
    }

    /// Adds a chunk. Fails before the files take the disk space that the store and the Raft log need.
    pub(super) fn append(&mut self, chunk: &[u8]) -> Result<(), SpoolError> {
        if self.check_room(chunk).is_err() {
            self.derived_chunks = None;
            self.check_room(chunk).map_err(|cause| SpoolError::DiskFull {
                cause,
                snapshot_bytes: self.chunk_bytes + chunk.len() as u64,
            })?;
        }
        self.count(chunk);
        self.chunk_bytes += chunk.len() as u64;
        Ok(self.chunks.append(chunk)?)
    }

    /// Adds a chunk of derived data. If it cannot be stored, all derived data is discarded.
    pub(super) fn append_derived(&mut self, chunk: &[u8]) {
        self.count(chunk);
        let has_room = self.check_room(chunk).is_ok();
        self.derived_chunks
            .take_if(|file| !has_room || file.append(chunk).is_err());
    }

    fn check_room(&self, chunk: &[u8]) -> Result<(), DiskFull> {
        self.disk_space.check_room_for_optional_file(chunk.len() as u64)
    }

    fn count(&mut self, chunk: &[u8]) {
        self.chunk_count += 1;
        self.checksum.update(chunk);
    }

    /// Verifies the received chunks against the sender's trailer, and returns iterators that read them back.
    ///
    /// # Errors
    /// Fails if the size or the checksum differs from `sender_trailer`, or on an I/O error.
    pub(super) fn finish(self, sender_trailer: &proto::SnapshotTrailer) -> io::Result<SnapshotData> {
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

        let chunks = self.chunks.read_back()?;
        let derived_chunks = self.derived_chunks.and_then(|file| file.read_back().ok());
        Ok(SnapshotData {
            chunks: Box::new(chunks.map(|chunk| chunk.map_err(StateMachineError::Transfer))),
            derived_chunks: Box::new(derived_chunks.into_iter().flatten().map_while(Result::ok)),
        })
    }
}

/// A temporary file of chunks. Each is stored as its length (4 bytes, little-endian) followed by its bytes. The file is
/// never fsynced, because the leader sends the snapshot again after a crash.
struct ChunkFile(File);

impl ChunkFile {
    fn create(dir: &Path) -> io::Result<Self> {
        tempfile::tempfile_in(dir).map(Self)
    }

    fn append(&mut self, chunk: &[u8]) -> io::Result<()> {
        if chunk.len() > MAX_CHUNK_BYTES {
            let message = format!("a snapshot chunk of {} bytes is too large", chunk.len());
            return Err(io::Error::other(message));
        }

        self.0.write_all(&(chunk.len() as u32).to_le_bytes())?;
        self.0.write_all(chunk)
    }

    fn read_back(mut self) -> io::Result<impl Iterator<Item = io::Result<Bytes>>> {
        self.0.rewind()?;
        Ok(std::iter::from_fn(move || read_chunk(&mut self.0).transpose()))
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

    fn checksum(transfer_id: u64) -> SnapshotChecksum {
        SnapshotChecksum::new(&proto::SnapshotHeader {
            transfer_id,
            ..Default::default()
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn chunks_round_trip(chunks in vec(vec(any::<u8>(), 0..3000), 0..12), transfer_id in 0..2u64) {
            let dir = tempfile::tempdir().unwrap();
            let mut spool = SnapshotSpool::create(dir.path(), DiskSpace::unchecked(), checksum(transfer_id)).unwrap();
            let mut sender_checksum = checksum(transfer_id);
            for chunk in &chunks {
                spool.append(chunk).unwrap();
                sender_checksum.update(chunk);
            }

            let spooled = spool.finish(&sender_checksum.trailer()).unwrap();
            let read_back: Vec<Vec<u8>> = spooled.chunks.map(|chunk| chunk.unwrap().to_vec()).collect();
            prop_assert_eq!(read_back, chunks);
            prop_assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0, "the spool file must be removed");
        }
    }

    #[test]
    fn derived_data_is_kept_only_while_the_disk_has_room() {
        // Half of the reserve must stay free, which leaves room for chunks of up to 5 bytes.
        let disk_space = DiskSpace::with_free(100, 55);
        for (second_chunk, expected) in [("small", vec!["index", "small"]), ("too large", vec![])] {
            let dir = tempfile::tempdir().unwrap();
            let mut spool = SnapshotSpool::create(dir.path(), disk_space.clone(), checksum(1)).unwrap();
            let mut sender_checksum = checksum(1);
            for chunk in ["index", second_chunk] {
                spool.append_derived(chunk.as_bytes());
                sender_checksum.update(chunk.as_bytes());
            }
            spool.append(b"state").unwrap();
            sender_checksum.update(b"state");
            assert_eq!(spool.chunk_count(), 3);

            let data = spool.finish(&sender_checksum.trailer()).unwrap();
            assert_eq!(data.derived_chunks.collect::<Vec<_>>(), expected);
            assert_eq!(data.chunks.map(Result::unwrap).collect::<Vec<_>>(), ["state"]);
        }
    }

    #[test]
    fn a_transfer_without_an_id_has_the_checksum_of_the_first_release() {
        let mut checksum = checksum(0);
        checksum.update(b"ab");
        assert_eq!(checksum.trailer().digest, blake3::hash(b"\x02\0\0\0ab").as_bytes()[..]);
    }

    #[test]
    fn missing_or_changed_chunk_is_detected() {
        for transfer_id in [0, 1] {
            check_damage_is_detected(transfer_id);
        }
    }

    fn check_damage_is_detected(transfer_id: u64) {
        let dir = tempfile::tempdir().unwrap();
        let mut sender_checksum = checksum(transfer_id);
        sender_checksum.update(b"ab");
        sender_checksum.update(b"c");

        let missing_chunk: &[&str] = &["ab"];
        let moved_boundary: &[&str] = &["a", "bc"];
        let changed_byte: &[&str] = &["ab", "x"];
        for received in [missing_chunk, moved_boundary, changed_byte] {
            let mut spool = SnapshotSpool::create(dir.path(), DiskSpace::unchecked(), checksum(transfer_id)).unwrap();
            for chunk in received {
                spool.append(chunk.as_bytes()).unwrap();
            }
            assert!(spool.finish(&sender_checksum.trailer()).is_err(), "{received:?}");
        }
    }
}
