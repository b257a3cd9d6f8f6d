//! Reads that concern external (client-assigned) versions, and the tombstones that remember them for deleted images.

use omma_cluster::uid::HasUid;
use omma_proto_internal::v1::ExpireTombstones;

use super::snapshot::ReadSnapshot;
use crate::error::StateError;
use crate::images::store::tombstones::scan_version_tombstones;

/// The maximum number of tombstones that one command removes.
pub(super) const MAX_TOMBSTONES_PER_COMMAND: usize = 1000;

impl ReadSnapshot {
    /// Whether `id` already has this external version or a greater one, so that a write would be ignored.
    ///
    /// # Errors
    /// Fails if the stored data cannot be read.
    pub fn is_stale(&self, id: &str, external_version: Option<u64>) -> Result<bool, StateError> {
        self.images().is_stale(id, external_version)
    }

    /// Whether any of `ids` has neither an image nor a tombstone.
    ///
    /// # Errors
    /// Fails if the stored data cannot be read.
    pub fn has_unknown_id(&self, ids: &[String]) -> Result<bool, StateError> {
        let images = self.images();
        for id in ids {
            if images.find_doc_id(id)?.is_none() && images.find_tombstone(id)?.is_none() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns a command that removes the first tombstones that were created before `cutoff_micros` (Unix time).
    ///
    /// Tombstones expire in the order in which this group stored them, so the scan stops at the first one that is too
    /// young. A tombstone that resharding has moved here may thus be kept for up to one more retention period.
    ///
    /// # Errors
    /// Fails if the stored data cannot be read.
    pub fn find_expired_tombstones(&self, cutoff_micros: i64) -> Result<ExpireTombstones, StateError> {
        let first_key = 0;
        let tombstones = scan_version_tombstones(&self.view.table, self.collection().uid(), first_key);

        let mut keys = Vec::new();
        for tombstone in tombstones.take(MAX_TOMBSTONES_PER_COMMAND) {
            let tombstone = tombstone?;
            if tombstone.create_micros >= cutoff_micros {
                break;
            }
            keys.push(tombstone.key);
        }
        Ok(ExpireTombstones {
            keys,
            ..ExpireTombstones::default()
        })
    }
}
