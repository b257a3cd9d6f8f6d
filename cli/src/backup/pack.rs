//! Packs: the immutable files that hold the images of backups.
//!
//! A pack begins with a header: an 8-byte magic number, and the digest of each image. Each image follows as a 4-byte
//! little-endian length and an encoded `BackupImage`. The file name has a checksum of the header, and the header has the
//! checksums of the images. Every byte of a pack is therefore covered by the name that a manifest lists.

use std::collections::BTreeSet;

use bytes::{Buf, Bytes};
use omma_cli_common::store::Store;
use omma_cli_common::text::hex;
use omma_common::backup::{ImageDigest, image_digest};
use omma_terminal::exit::CliError;
use parking_lot::Mutex;

use super::layout::{BackupId, PackName};

const MAGIC: &[u8; 8] = b"ommabak\x03";
/// A pack is closed as soon as it has this many bytes. It is small enough to upload with one request.
pub(super) const TARGET_PACK_BYTES: usize = 8 << 20;
/// Packs are loaded into memory, so larger ones are rejected.
const MAX_PACK_BYTES: u32 = 256 << 20;

/// An order-independent digest of a set of images: the wrapping sum of their digests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct ImageSetDigest(u128);

impl ImageSetDigest {
    pub(super) fn add(&mut self, digest: ImageDigest) {
        self.merge(Self(u128::from_le_bytes(digest)));
    }

    /// Adds the digest of a disjoint set of images.
    pub(super) fn merge(&mut self, other: Self) {
        self.0 = self.0.wrapping_add(other.0);
    }

    pub(super) fn to_hex(self) -> String {
        format!("{:032x}", self.0)
    }
}

/// An encoded `BackupImage` with its digest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) digest: ImageDigest,
    pub(super) encoded: Bytes,
}

impl Record {
    pub(super) fn new(encoded: Bytes) -> Self {
        Self {
            digest: image_digest(&encoded),
            encoded,
        }
    }
}

/// Collects the images of one pack in memory.
#[derive(Default)]
pub(super) struct PackBuilder {
    digests: Vec<ImageDigest>,
    body: Vec<u8>,
}

impl PackBuilder {
    /// Adds an image, and returns its position in the pack.
    pub(super) fn add(&mut self, record: &Record) -> u32 {
        self.body.extend((record.encoded.len() as u32).to_le_bytes());
        self.body.extend_from_slice(&record.encoded);
        self.digests.push(record.digest);
        self.digests.len() as u32 - 1
    }

    pub(super) fn is_empty(&self) -> bool {
        self.digests.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.digests.as_flattened().len() + self.body.len() >= TARGET_PACK_BYTES
    }

    /// Returns the name and the content of the file.
    pub(super) fn finish(self, backup: &BackupId) -> (PackName, Vec<u8>) {
        let mut content = [MAGIC.as_slice(), self.digests.as_flattened()].concat();
        let hash = header_hash(&content);
        content.extend_from_slice(&self.body);
        let name = PackName {
            backup: backup.clone(),
            hash,
            count: self.digests.len() as u32,
            bytes: content.len() as u32,
        };
        (name, content)
    }
}

/// Verifies packs, and reads each one only once in the course of a command.
#[derive(Default)]
pub(super) struct PackChecker {
    intact_paths: Mutex<BTreeSet<String>>,
}

impl PackChecker {
    /// Checks that a pack is intact, and returns the digests of its images.
    pub(super) async fn read_digests(
        &self,
        store: &Store,
        collection: &str,
        name: &PackName,
    ) -> Result<Vec<ImageDigest>, CliError> {
        let path = name.path(collection);
        if self.is_known(&path) {
            let header = store.read_exact(&path, header_bytes(name) as u64).await?;
            return decode_header(name, &header).ok_or_else(|| corruption_error(store, &path, "its checksum is wrong"));
        }

        let records = read_records(store, collection, name).await?;
        self.intact_paths.lock().insert(path);
        Ok(records.iter().map(|record| record.digest).collect())
    }

    /// Checks that a pack is intact.
    pub(super) async fn check(&self, store: &Store, collection: &str, name: &PackName) -> Result<(), CliError> {
        if !self.is_known(&name.path(collection)) {
            self.read_digests(store, collection, name).await?;
        }
        Ok(())
    }

    fn is_known(&self, path: &str) -> bool {
        self.intact_paths.lock().contains(path)
    }
}

/// Reads and verifies a whole pack.
pub(super) async fn read_records(store: &Store, collection: &str, name: &PackName) -> Result<Vec<Record>, CliError> {
    let path = name.path(collection);
    let Some(content) = store.read(&path, MAX_PACK_BYTES.into()).await? else {
        return Err(corruption_error(store, &path, "it is missing"));
    };
    decode(name, content).ok_or_else(|| corruption_error(store, &path, "its checksum is wrong"))
}

pub(super) fn corruption_error(store: &Store, path: &str, reason: &str) -> CliError {
    CliError::Failed(format!("{} is damaged: {reason}", store.location.display_path(path)))
}

fn header_hash(header: &[u8]) -> String {
    hex(&blake3::hash(header).as_bytes()[..size_of::<ImageDigest>()])
}

fn header_bytes(name: &PackName) -> usize {
    MAGIC.len() + name.count as usize * size_of::<ImageDigest>()
}

fn decode_header(name: &PackName, content: &[u8]) -> Option<Vec<ImageDigest>> {
    let header = content.get(..header_bytes(name))?;
    if header_hash(header) != name.hash {
        return None;
    }
    let (digests, _) = header.strip_prefix(MAGIC)?.as_chunks();
    Some(digests.to_vec())
}

fn decode(name: &PackName, mut content: Bytes) -> Option<Vec<Record>> {
    let digests = decode_header(name, &content)?;
    content.advance(header_bytes(name));

    let mut records = Vec::with_capacity(digests.len());
    for digest in digests {
        let length = content.try_get_u32_le().ok()? as usize;
        if image_digest(content.get(..length)?) != digest {
            return None;
        }
        let encoded = content.split_to(length);
        records.push(Record { digest, encoded });
    }
    content.is_empty().then_some(records)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packs_round_trip_and_all_corruption_is_detected() {
        let records: Vec<_> = (0..9).map(|n| Record::new(vec![n; n.into()].into())).collect();
        let mut builder = PackBuilder::default();
        for record in &records {
            builder.add(record);
        }
        let (name, content) = builder.finish(&BackupId::now());
        assert_eq!(decode(&name, content.clone().into()), Some(records));

        for offset in 0..content.len() {
            let mut flipped = content.clone();
            flipped[offset] ^= 1;
            assert_eq!(decode(&name, flipped.into()), None, "byte {offset}");
            assert_eq!(decode(&name, content[..offset].to_vec().into()), None, "{offset} bytes");
        }
        assert_eq!(decode(&name, [content, vec![0]].concat().into()), None);
    }
}
