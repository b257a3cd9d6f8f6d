//! The serialized form of an IVF segment. It does not include the tombstones, so it never changes.

use std::io;

use roaring::RoaringBitmap;

use super::centroids::Centroids;
use super::rabitq::Codes;
use super::redaction::ListContents;
use super::signatures::Signatures;
use super::tombstones::Tombstones;
use super::transform::Transform;
use super::{IvfSegment, ListId, PostingLists};
use crate::IndexError;
use crate::binary::{Hashing, Reader, Writer, corrupt};
use crate::matrix::Matrix;

impl IvfSegment {
    pub(crate) fn write(&self, writer: &mut Writer) -> io::Result<()> {
        let contents = ListContents {
            centroids: &self.centroids,
            radii: &self.radii,
            signatures: &self.signatures,
            redacted_positions: &RoaringBitmap::new(),
        };
        self.write_with(writer, &contents)
    }

    /// Serializes the segment with `contents` in place of its own.
    pub(super) fn write_with(&self, writer: &mut Writer, contents: &ListContents) -> io::Result<()> {
        writer.write_list(self.sample_digest.as_slice(), u64::to_le_bytes)?;
        for direction in self.transform.exact_basis.rows() {
            writer.write_list(direction, f32::to_le_bytes)?;
        }
        contents.centroids.write(writer)?;
        writer.write_list(contents.radii, f32::to_le_bytes)?;
        writer.write_list(&self.keys, u64::to_le_bytes)?;
        writer.write_list(&self.lists.assignments(), ListId::to_le_bytes)?;
        self.codes.write(writer, contents.redacted_positions)?;
        contents.signatures.write(writer)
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
        let mut out = Hashing::new(io::sink());
        let mut writer = Writer::new(&mut out);
        let result = self.write(&mut writer).and_then(|()| writer.finish());
        assert!(result.is_ok(), "writing to a hasher cannot fail");
        out.hasher.digest()
    }
}
