//! The serialized form of an IVF segment. It does not include the tombstones, so it never changes.

use std::io;

use xxhash_rust::xxh3::Xxh3;

use super::centroids::Centroids;
use super::rabitq::Codes;
use super::signatures::Signatures;
use super::tombstones::Tombstones;
use super::transform::Transform;
use super::{IvfSegment, ListId, PostingLists};
use crate::IndexError;
use crate::binary::{Reader, Writer, corrupt};
use crate::matrix::Matrix;

impl IvfSegment {
    pub(crate) fn write(&self, writer: &mut Writer) -> io::Result<()> {
        writer.write_list(self.sample_digest.as_slice(), u64::to_le_bytes)?;
        for direction in self.transform.exact_basis.rows() {
            writer.write_list(direction, f32::to_le_bytes)?;
        }
        self.centroids.write(writer)?;
        writer.write_list(&self.radii, f32::to_le_bytes)?;
        writer.write_list(&self.keys, u64::to_le_bytes)?;
        writer.write_list(&self.lists.assignments(), ListId::to_le_bytes)?;
        self.codes.write(writer)?;
        self.signatures.write(writer)
    }

    /// Reads a segment, and checks everything that a search relies on to stay within bounds.
    pub(crate) fn read(reader: &mut Reader, id: u64, dimension: usize) -> Result<Self, IndexError> {
        let sample_digest = reader.read_list(u64::from_le_bytes)?.pop();
        let basis = [
            reader.read_list(f32::from_le_bytes)?,
            reader.read_list(f32::from_le_bytes)?,
        ];
        let is_valid = |direction: &Vec<f32>| direction.len() == dimension && crate::dot(direction, direction) < 1.01;
        if !basis.iter().all(is_valid) {
            return Err(corrupt("the basis of a segment is invalid"));
        }

        let centroids = Centroids::read(reader, dimension)?;
        let list_count = centroids.len();
        let radii = reader.read_list(f32::from_le_bytes)?;
        let keys = reader.read_list(u64::from_le_bytes)?;
        let assignments = reader.read_list(ListId::from_le_bytes)?;
        if radii.len() != list_count
            || !keys.is_sorted()
            || assignments.len() != keys.len()
            || assignments.iter().any(|list| usize::from(*list) >= list_count)
        {
            return Err(corrupt("the posting lists of a segment are inconsistent"));
        }

        let codes = Codes::read(reader, dimension, keys.len())?;
        let signatures = Signatures::read(reader, list_count)?;
        Ok(Self {
            id,
            sample_digest,
            transform: Transform::from_basis(Matrix::from_rows(dimension, basis)),
            centroids,
            radii,
            lists: PostingLists::new(&assignments, list_count),
            codes,
            signatures,
            distinct_key_count: keys.chunk_by(u64::eq).count(),
            tombstones: Tombstones::new(keys.len()),
            keys,
        })
    }

    /// Hashes the serialized form.
    pub(super) fn content_hash(&self) -> u64 {
        let mut hasher = HashingWriter(Xxh3::new());
        let mut writer = Writer::new(&mut hasher);
        let result = self.write(&mut writer).and_then(|()| writer.finish());
        assert!(result.is_ok(), "writing to a hasher cannot fail");
        hasher.0.digest()
    }
}

struct HashingWriter(Xxh3);

impl io::Write for HashingWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
