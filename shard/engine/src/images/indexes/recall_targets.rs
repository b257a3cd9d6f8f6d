//! The recall targets for which the vector indexes of a node are calibrated.
//!
//! The targets come from the cluster metadata, not from a shard group's own Raft log.

use std::collections::HashMap;
use std::sync::Arc;

use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::limits::DEFAULT_TARGET_RECALL;
use omma_proto_internal::v1::Metadata;
use parking_lot::RwLock;

/// The target recall of each collection that sets one, by UID. Clones share the same state.
#[derive(Debug, Clone, Default)]
pub struct RecallTargets(Arc<RwLock<HashMap<CollectionUid, f64>>>);

impl RecallTargets {
    /// Replaces the targets with those in `metadata`.
    pub fn update_from_metadata(&self, metadata: &Metadata) {
        let deleted_entries = metadata.deleted_collections.iter().flat_map(|deleted| &deleted.entry);
        let collections = metadata
            .collections
            .iter()
            .chain(deleted_entries)
            .flat_map(|entry| &entry.collection);
        let targets = collections.filter_map(|collection| Some((collection.uid(), collection.target_recall?)));
        *self.0.write() = targets.collect();
    }

    /// The target recall@10 of a collection, from 0 to 1.
    pub(in crate::images) fn get(&self, uid: CollectionUid) -> f32 {
        self.0.read().get(&uid).copied().unwrap_or(DEFAULT_TARGET_RECALL) as f32
    }
}
