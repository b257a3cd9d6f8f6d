//! Recognizes files that return after their images were pruned, so that they get their attributes back.
//!
//! A file that returns under its old name needs no help, because the server remembers the image under that ID.

use std::collections::HashMap;

use super::renames::best_rename_sources;
use crate::ids::container_id;
use crate::sources::listing::SourceFile;
use crate::state::sync_state::SyncState;

/// Finds the IDs under which the attributes of a returning file are kept.
#[derive(Debug, Default)]
pub(super) struct ReturnDetector {
    /// The IDs of the pruned files that were not renamed, by digest.
    pruned_ids: HashMap<blake3::Hash, Vec<String>>,
    /// For the digest of each pruned file that was renamed, the IDs of the indexed files that have it.
    successor_ids: HashMap<blake3::Hash, Vec<String>>,
}

impl ReturnDetector {
    pub(super) fn new(sync_state: &SyncState) -> Self {
        let mut detector = Self::default();
        for (id, pruned) in &sync_state.pruned {
            if pruned.file.is_renamed {
                detector.successor_ids.entry(pruned.file.digest).or_default();
            } else {
                let ids = detector.pruned_ids.entry(pruned.file.digest).or_default();
                ids.push(id.clone());
            }
        }
        for (id, file) in &sync_state.indexed {
            if let Some(ids) = detector.successor_ids.get_mut(&file.digest) {
                ids.push(id.clone());
            }
        }
        detector
    }

    /// Returns the most likely IDs from which `file` inherits.
    pub(super) fn find_previous_ids(
        &self,
        sync_state: &SyncState,
        digest: &blake3::Hash,
        file: &SourceFile,
    ) -> Vec<String> {
        // If a file returns after it seemed to be renamed, it was only copied, and the copy has taken its attributes.
        let was_renamed = sync_state
            .last_entry(&file.id)
            .is_some_and(|entry| entry.is_renamed && entry.digest == *digest);
        let successor_ids = self
            .successor_ids
            .get(digest)
            .filter(|ids| was_renamed && !ids.is_empty());
        let ids = successor_ids
            .or_else(|| self.pruned_ids.get(digest))
            .into_iter()
            .flatten();

        // Unrelated videos and documents share black frames and blank pages, so the whole file must match too.
        let candidates = ids
            .filter_map(|id| Some((id, sync_state.last_entry(id)?.stat)))
            .filter(|(id, stat)| container_id(id).is_none() || stat.bytes == file.stat.bytes);
        let sources = best_rename_sources(sync_state, file, candidates, |(id, stat)| (id, *stat));
        sources.into_iter().map(|(id, _)| id.clone()).collect()
    }
}
