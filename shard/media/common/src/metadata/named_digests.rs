//! Groups the hashes of a file's metadata under user-facing names, such as `caption` or `keywords`. Comparing the
//! digests of two duplicates tells which metadata would be lost if one were deleted.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::{FileMetadata, from_entries};

/// The name of the attribute that lists the digests. Each item has the form `NAME=DIGEST`.
pub const DIGESTS_ATTRIBUTE: &str = "evidence.notes";
/// The digest name for all metadata without a more specific name.
pub const OTHER_DIGEST: &str = "other_metadata";
/// The digest name for GPS data. This digest is dropped in collections that are configured not to store locations.
pub const LOCATION_DIGEST: &str = "place";

/// The maximum number of names, so that the list fits into an attribute. Further values are added to [`OTHER_DIGEST`].
const MAX_NAMES: usize = 16;
const MAX_NAME_BYTES: usize = 32;

/// Digests of metadata by name. A digest does not depend on the order in which its values were added.
#[derive(Debug, Default)]
pub struct MetadataDigests(BTreeMap<String, u64>);

impl MetadataDigests {
    /// Adds `value` to the digest called `name`.
    pub fn add(&mut self, name: &str, value: &[u8]) {
        self.add_field(name, name.as_bytes(), value);
    }

    /// Adds the field `key` with this `value` to the digest called `name`.
    pub fn add_field(&mut self, name: &str, key: &[u8], value: &[u8]) {
        let name = &name[..name.floor_char_boundary(MAX_NAME_BYTES)];
        let has_room = self.0.len() < MAX_NAMES || self.0.contains_key(name) || name == LOCATION_DIGEST;
        let name = if has_room { name } else { OTHER_DIGEST };

        let digest = self.0.entry(name.to_owned()).or_default();
        *digest = digest.wrapping_add(xxh3_64_with_seed(value, xxh3_64(key)));
    }

    /// Returns the attribute [`DIGESTS_ATTRIBUTE`], or nothing if no value was added.
    pub fn into_metadata(self) -> FileMetadata {
        digests_metadata([self])
    }
}

/// Lists the digests of several sources in one attribute [`DIGESTS_ATTRIBUTE`].
pub fn digests_metadata(sources: impl IntoIterator<Item = MetadataDigests>) -> FileMetadata {
    let digests = sources.into_iter().flat_map(|source| source.0);
    let items: Vec<String> = digests
        .map(|(name, digest)| format!("{name}={:08x}", digest as u32))
        .collect();
    from_entries([(DIGESTS_ATTRIBUTE, (!items.is_empty()).then(|| items.into()))])
}
