//! A snapshot in transfer. The sender reads it from the live state, and the receiver spools it to a file.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Seek, Write};
use std::path::Path;

use bytes::Bytes;
use omma_proto::internal::v1 as proto;

use super::state_machine::{SnapshotChunks, StateError};

/// A transfer is aborted if nothing is sent or received for this long.
pub(super) const SNAPSHOT_STALL: std::time::Duration = std::time::Duration::from_secs(30);
/// Largest accepted chunk, in bytes.
const MAX_CHUNK_BYTES: usize = 16 << 20;

/// Counts and hashes chunks, for the sender and the receiver to compare.
#[derive(Default)]
pub(super) struct SnapshotChecksum {
    bytes: u64,
    hasher: blake3::Hasher,
}

impl SnapshotChecksum {
    pub(super) fn add(&mut self, chunk: &[u8]) {
        self.bytes += chunk.len() as u64;
        self.hasher.update(&(chunk.len() as u32).to_le_bytes());
        self.hasher.update(chunk);
    }

    pub(super) fn trailer(&self) -> proto::SnapshotTrailer {
        let digest = Bytes::copy_from_slice(self.hasher.finalize().as_bytes());
        proto::SnapshotTrailer {
            bytes: self.bytes,
            digest,
        }
    }
}

/// Writes a received snapshot to a file. Each chunk is a length (4 bytes, little endian) and its bytes. Blocks.
pub(super) struct Spool {
    file: BufWriter<File>,
    checksum: SnapshotChecksum,
}

impl Spool {
    /// Creates a file in `folder`. It has no name, so its space is free once it is closed.
    pub(super) fn create(folder: &Path) -> io::Result<Self> {
        let file = BufWriter::with_capacity(1 << 20, tempfile::tempfile_in(folder)?);
        Ok(Self {
            file,
            checksum: SnapshotChecksum::default(),
        })
    }

    pub(super) fn add(&mut self, chunk: &[u8]) -> io::Result<()> {
        if chunk.len() > MAX_CHUNK_BYTES {
            return Err(io::Error::other(format!("a snapshot chunk of {} bytes", chunk.len())));
        }
        self.checksum.add(chunk);
        self.file.write_all(&(chunk.len() as u32).to_le_bytes())?;
        self.file.write_all(chunk)
    }

    /// Compares the chunks with what the sender counted, and returns them. The file is not synced: after a crash the
    /// snapshot is sent again.
    pub(super) fn finish(self, sent: &proto::SnapshotTrailer) -> io::Result<SnapshotChunks> {
        let received = self.checksum.trailer();
        if received != *sent {
            return Err(io::Error::other(format!(
                "the snapshot was damaged in transfer: {} of {} bytes, digests {}",
                received.bytes,
                sent.bytes,
                if received.digest == sent.digest {
                    "equal"
                } else {
                    "differ"
                }
            )));
        }
        let mut file = self.file.into_inner()?;
        file.rewind()?;
        let mut reader = BufReader::with_capacity(1 << 20, file);
        Ok(Box::new(std::iter::from_fn(move || {
            read_chunk(&mut reader).map_err(StateError::Transfer).transpose()
        })))
    }
}

fn read_chunk(reader: &mut impl Read) -> io::Result<Option<Bytes>> {
    let mut length = [0; 4];
    match reader.read_exact(&mut length) {
        // All chunks were counted and hashed before, so this is the end and not a truncated file.
        Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        other => other?,
    }
    let mut chunk = vec![0; u32::from_le_bytes(length) as usize];
    reader.read_exact(&mut chunk)?;
    Ok(Some(chunk.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn chunks_round_trip(chunks in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..3000), 0..12)) {
            let dir = tempfile::tempdir().unwrap();
            let mut spool = Spool::create(dir.path()).unwrap();
            let mut sent = SnapshotChecksum::default();
            for chunk in &chunks {
                spool.add(chunk).unwrap();
                sent.add(chunk);
            }
            let read: Vec<Vec<u8>> = spool.finish(&sent.trailer()).unwrap().map(|c| c.unwrap().to_vec()).collect();
            prop_assert_eq!(read, chunks);
            prop_assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0, "the spool must be removed");
        }
    }

    #[test]
    fn a_changed_or_missing_chunk_is_noticed() {
        let dir = tempfile::tempdir().unwrap();
        let mut sent = SnapshotChecksum::default();
        sent.add(b"ab");
        sent.add(b"c");
        for received in [&[&b"ab"[..]][..], &[b"a", b"bc"], &[b"ab", b"x"]] {
            let mut spool = Spool::create(dir.path()).unwrap();
            received.iter().for_each(|chunk| spool.add(chunk).unwrap());
            assert!(spool.finish(&sent.trailer()).is_err(), "{received:?}");
        }
    }
}
