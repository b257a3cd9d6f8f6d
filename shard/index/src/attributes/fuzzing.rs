//! Fuzzing of attribute indexes in checkpoints.

use parking_lot::RwLock;

use super::{AttributeIndex, export};

/// If `bytes` are a valid index, exports and reads it again, then inserts and removes a record.
///
/// # Panics
/// If the index changes when it is exported and read again.
pub fn attributes(bytes: &[u8]) {
    let Ok(mut index) = AttributeIndex::restore(bytes) else {
        return;
    };
    index.remove(4096);
    let index = RwLock::new(index);
    let first = exported(&index);
    let again = AttributeIndex::restore(&first[..]).unwrap_or_else(|e| panic!("{e}"));
    assert!(exported(&RwLock::new(again)).len() == first.len(), "another length");
    let mut index = index.into_inner();
    if let Some(next) = index.last_key().map_or(Some(1), |last| last.checked_add(1)) {
        index.insert(next, &Default::default());
        index.remove(next);
    }
}

/// What [`export`] writes.
///
/// # Panics
/// If the index is compacted meanwhile.
pub fn exported(index: &RwLock<AttributeIndex>) -> Vec<u8> {
    let mut bytes = Vec::new();
    export(index, &mut bytes).unwrap_or_else(|e| panic!("{e}"));
    bytes
}
