//! Finds the posting list of a vector that equals the query.
//!
//! An outlier can be far from the centroid of its own list, so that centroid scores do not lead a search to it. This
//! lookup table ensures that an image is nevertheless found by its own embedding.

use std::io;

use super::ListId;
use super::transform::Transformed;
use crate::IndexError;
use crate::binary::{Reader, Writer, corrupt};

/// Limits the lookup if near-duplicates with the same signature fill many lists. Centroid scores find those anyway.
const MAX_LISTS: usize = 8;

/// A SimHash of `vector` (Charikar, 2002). Unlike an ordinary hash, it rarely changes with rounding errors.
pub(super) fn signature(vector: &Transformed) -> u32 {
    let bits = vector.rotated[..32].iter().map(|value| u32::from(*value > 0.0));
    bits.fold(0, |signature, bit| signature << 1 | bit)
}

/// The distinct pairs of a vector's signature and its list, as two parallel arrays in ascending order.
pub(super) struct Signatures {
    signatures: Vec<u32>,
    lists: Vec<ListId>,
}

impl Signatures {
    pub(super) const BYTES_PER_VECTOR: usize = size_of::<u32>() + size_of::<ListId>();

    pub(super) fn new(mut pairs: Vec<(u32, ListId)>) -> Self {
        pairs.sort_unstable();
        pairs.dedup();
        let (signatures, lists) = pairs.into_iter().unzip();
        Self { signatures, lists }
    }

    /// Iterates over the pairs of a signature and a list.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, ListId)> {
        self.signatures.iter().copied().zip(self.lists.iter().copied())
    }

    /// The lists that contain a vector with the same signature as `query`.
    pub(super) fn lists_for(&self, query: &Transformed) -> impl Iterator<Item = usize> + use<'_> {
        let query_signature = signature(query);
        let start = self
            .signatures
            .partition_point(|signature| *signature < query_signature);
        (start..self.signatures.len())
            .take_while(move |index| self.signatures[*index] == query_signature)
            .take(MAX_LISTS)
            .map(|index| usize::from(self.lists[index]))
    }

    pub(super) fn write(&self, writer: &mut Writer) -> io::Result<()> {
        writer.write_list(&self.signatures, u32::to_le_bytes)?;
        writer.write_list(&self.lists, ListId::to_le_bytes)
    }

    pub(super) fn read(reader: &mut Reader, list_count: usize) -> Result<Self, IndexError> {
        let signatures = reader.read_list(u32::from_le_bytes)?;
        let lists = reader.read_list(ListId::from_le_bytes)?;
        if lists.len() != signatures.len() || lists.iter().any(|list| usize::from(*list) >= list_count) {
            return Err(corrupt("a signature has no valid posting list"));
        }
        Ok(Self { signatures, lists })
    }
}
