//! The recall targets to which the vector indexes of a node are tuned.
//!
//! The targets come from the cluster metadata, not from a shard group's own Raft log.

use std::collections::HashMap;
use std::sync::Arc;

use omma_common::ids::GroupId;
use omma_common::limits::DEFAULT_TARGET_RECALL;
use omma_common::slot::SLOT_COUNT;
use omma_index::Goal;
use omma_proto::internal::v1::Metadata;
use parking_lot::RwLock;

use crate::images::slots::slot_set;

/// The tuning targets of all groups on a node. Clones share the same state.
#[derive(Debug, Clone, Default)]
pub struct RecallTargets(Arc<RwLock<Targets>>);

#[derive(Debug, Default)]
struct Targets {
    /// The target recall of each collection that sets one, by UID.
    target_recalls: HashMap<u64, f64>,
    /// The fraction of all hash slots, and thus of all images, that each group owns. Groups without slots are omitted.
    slot_fractions: HashMap<GroupId, f32>,
}

impl RecallTargets {
    /// Replaces the targets with those in `metadata`.
    pub(crate) fn update_from_metadata(&self, metadata: &Metadata) {
        let collections = metadata.collections.iter().flat_map(|entry| &entry.collection);
        let groups = metadata.groups.iter().filter(|group| !group.slots.is_empty());
        *self.0.write() = Targets {
            target_recalls: collections
                .filter_map(|collection| Some((collection.uid, collection.target_recall?)))
                .collect(),
            slot_fractions: groups
                .map(|group| (group.group_id, slot_set(&group.slots).len() as f32 / SLOT_COUNT as f32))
                .collect(),
        };
    }

    /// The tuning target for the part of a collection that is in `group`.
    ///
    /// The target includes the group's fraction of all images. A group with a small fraction contributes only its first
    /// few hits to the merged result, so only those hits matter for recall.
    pub(in crate::images) fn get(&self, uid: u64, group: GroupId) -> Goal {
        let targets = self.0.read();
        let recall = targets
            .target_recalls
            .get(&uid)
            .copied()
            .unwrap_or(DEFAULT_TARGET_RECALL) as f32;
        Goal {
            recall,
            share: targets.slot_fractions.get(&group).copied().unwrap_or(1.0),
        }
    }
}
