//! Remembers that a file has metadata which Omma does not read, such as the names of people, so that no copy goes that alone has them.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64;

use super::{Facts, named};

/// The name of the list in a file's facts. Each item is a name, `=`, and a digest of the values.
pub const NOTES: &str = "evidence.notes";
/// Further names share one item, so that the list is never cut.
const MAX_NAMES: usize = 16;
const MAX_NAME_BYTES: usize = 32;

/// Digests of values by their names.
#[derive(Debug, Default)]
pub struct Notes(BTreeMap<String, u64>);

impl Notes {
    /// The order of the values does not count.
    pub fn add(&mut self, name: &str, value: &[u8]) {
        let name = &name[..name.floor_char_boundary(MAX_NAME_BYTES)];
        let name = if self.0.len() < MAX_NAMES || self.0.contains_key(name) {
            name
        } else {
            "metadata"
        };
        let digest = self.0.entry(name.to_owned()).or_default();
        *digest = digest.wrapping_add(xxh3_64(value));
    }

    /// Empty if there are none.
    pub fn into_facts(self) -> Facts {
        let items = Vec::from_iter(
            self.0
                .iter()
                .map(|(name, digest)| format!("{name}={:08x}", *digest as u32)),
        );
        named([(NOTES, (!items.is_empty()).then(|| items.into()))])
    }
}
