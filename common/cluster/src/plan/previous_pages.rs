//! Compact fingerprints of the hits on earlier pages, which pagination excludes from the next page.

use std::collections::HashSet;

use omma_proto_internal::v1::PreviousPages;

/// A 48-bit hash of an image ID or an attribute value. Among 10,000 hits, the probability of any collision is about one
/// in five million.
pub type Fingerprint = [u8; 6];

/// Returns the fingerprint of an image ID, or of an encoded attribute value.
pub fn fingerprint(bytes: impl AsRef<[u8]>) -> Fingerprint {
    let hash = blake3::hash(bytes.as_ref());
    std::array::from_fn(|index| hash.as_bytes()[index])
}

/// Splits concatenated fingerprints.
pub fn split_fingerprints(packed: &[u8]) -> &[Fingerprint] {
    packed.as_chunks().0
}

/// The set of images that were returned on earlier pages.
#[derive(Debug)]
pub struct PreviousPageIds(HashSet<Fingerprint>);

impl PreviousPageIds {
    /// Creates the set. `previous_pages` is `None` for the first page.
    pub fn new(previous_pages: Option<&PreviousPages>) -> Self {
        let fingerprints = previous_pages.iter().flat_map(|pages| split_fingerprints(&pages.ids));
        Self(fingerprints.copied().collect())
    }

    /// Returns the number of images in the set.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Whether the image `id` was returned on an earlier page.
    pub fn contains(&self, id: &str) -> bool {
        !self.0.is_empty() && self.0.contains(&fingerprint(id))
    }
}
