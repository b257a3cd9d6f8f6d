//! What the indexes of a node tune themselves for. The cluster's metadata says that, and no group's own log.

use std::collections::HashMap;
use std::sync::Arc;

use omma_common::ids::GroupId;
use omma_common::limits::DEFAULT_TARGET_RECALL;
use omma_common::slot::SLOTS;
use omma_index::Goal;
use omma_proto::internal::v1::Metadata;
use parking_lot::RwLock;

use crate::images::slots::slot_set;

/// Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Goals(Arc<RwLock<Known>>);

#[derive(Debug, Default)]
struct Known {
    /// By the uids of the collections that ask for one.
    recalls: HashMap<u64, f64>,
    /// Of the groups that have slots.
    shares: HashMap<GroupId, f32>,
}

impl Goals {
    pub(crate) fn follow(&self, metadata: &Metadata) {
        let collections = metadata.collections.iter().flat_map(|entry| &entry.collection);
        let groups = metadata.groups.iter().filter(|group| !group.slots.is_empty());
        *self.0.write() = Known {
            recalls: collections
                .filter_map(|own| Some((own.uid, own.target_recall?)))
                .collect(),
            shares: groups
                .map(|group| (group.group_id, slot_set(&group.slots).len() as f32 / SLOTS as f32))
                .collect(),
        };
    }

    /// That of a collection in a group.
    pub(in crate::images) fn get(&self, uid: u64, group: GroupId) -> Goal {
        let known = self.0.read();
        let recall = known.recalls.get(&uid).copied().unwrap_or(DEFAULT_TARGET_RECALL) as f32;
        Goal {
            recall,
            share: known.shares.get(&group).copied().unwrap_or(1.0),
        }
    }
}
