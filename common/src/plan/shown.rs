//! Names the hits of earlier pages in few bytes: see `Shown` in the internal protocol.

use std::collections::HashSet;

use omma_proto::internal::v1::Shown;

/// Stands for an id or a value. Of five million searches that are read to their 10,000th hit, one has two equal ones.
pub type Fingerprint = [u8; 6];

/// The fingerprint of an id, or of the key of a value.
pub fn fingerprint(bytes: impl AsRef<[u8]>) -> Fingerprint {
    let hash = blake3::hash(bytes.as_ref());
    std::array::from_fn(|at| hash.as_bytes()[at])
}

/// The fingerprints in a field of [`Shown`].
pub fn unpack(packed: &[u8]) -> &[Fingerprint] {
    packed.as_chunks().0
}

/// The images that earlier pages had.
#[derive(Debug)]
pub struct ShownIds(HashSet<Fingerprint>);

impl ShownIds {
    /// `None` stands for a first page.
    pub fn of(shown: Option<&Shown>) -> Self {
        Self(shown.iter().flat_map(|shown| unpack(&shown.ids)).copied().collect())
    }

    /// Their number.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Whether the image is one of them.
    pub fn contains(&self, id: &str) -> bool {
        !self.0.is_empty() && self.0.contains(&fingerprint(id))
    }
}
