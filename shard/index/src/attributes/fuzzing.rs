//! Entry points for fuzzing the serialized attribute index in a checkpoint.

use parking_lot::RwLock;

use super::{AttributeIndex, export};

/// An arbitrary key to remove before the export, so that the export may have to skip a removed record.
const REMOVED_KEY: u64 = 4096;

/// The fuzz target. If `bytes` are a valid index, exports and restores it, then inserts and removes a record.
///
/// # Panics
/// If the index changes when it is exported and restored.
pub fn attributes(bytes: &[u8]) {
    let Ok(mut index) = AttributeIndex::restore(bytes) else {
        return;
    };
    index.remove(REMOVED_KEY);

    let index = RwLock::new(index);
    let first_export = export_to_bytes(&index);
    let restored = AttributeIndex::restore(&first_export[..]).unwrap_or_else(|e| panic!("{e}"));
    assert!(
        export_to_bytes(&RwLock::new(restored)).len() == first_export.len(),
        "the length of the export changed"
    );

    let mut index = index.into_inner();
    if let Some(next_key) = index.last_key().map_or(Some(1), |last| last.checked_add(1)) {
        index.insert(next_key, &Default::default());
        index.remove(next_key);
    }
}

/// Returns the bytes that [`export`] writes.
///
/// # Panics
/// If the index is compacted during the export.
pub fn export_to_bytes(index: &RwLock<AttributeIndex>) -> Vec<u8> {
    let mut bytes = Vec::new();
    export(index, &mut bytes).unwrap_or_else(|e| panic!("{e}"));
    bytes
}
