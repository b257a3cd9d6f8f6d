//! A durable list of the shard groups that have data on this node's disk.

use std::collections::BTreeMap;

use omma_common::ids::GroupId;
use omma_engine::StateError;
use omma_raft::format::{damaged, read_payload, with_checksum};
use omma_raft::store::{Store, Table};
use parking_lot::Mutex;

/// The name of the key-value table that lists the groups held by this node.
const TABLE: &str = "held";

/// The state of a replica on disk. The discriminant is the stored byte.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DiskState {
    InUse = 1,
    /// The replica's data is being deleted. The deletion must finish before the group can be opened again.
    Removing = 2,
}

/// The state of each replica on disk, cached in memory.
pub(crate) struct Inventory {
    table: Table,
    store: Store,
    states: Mutex<BTreeMap<GroupId, DiskState>>,
}

impl Inventory {
    pub(crate) fn open(store: &Store) -> Result<Self, StateError> {
        let table = store.table(TABLE)?;
        let mut states = BTreeMap::new();
        for entry in table.scan_prefix(b"") {
            let (key, value) = entry?;
            let key = key
                .as_ref()
                .try_into()
                .map_err(|_| damaged("list of groups", "a key is not a group id"))?;
            let group = GroupId::from_be_bytes(key);
            let is_removing = read_payload("held group", &value)? == [DiskState::Removing as u8];
            let state = if is_removing {
                DiskState::Removing
            } else {
                DiskState::InUse
            };
            states.insert(group, state);
        }

        Ok(Self {
            table,
            store: store.clone(),
            states: Mutex::new(states),
        })
    }

    /// Returns all groups that have data on this node.
    pub(crate) fn groups(&self) -> Vec<GroupId> {
        self.states.lock().keys().copied().collect()
    }

    pub(crate) fn is_being_removed(&self, group: GroupId) -> bool {
        self.states.lock().get(&group) == Some(&DiskState::Removing)
    }

    /// Durably stores the state of a replica, or removes its entry if `state` is `None`. Blocks on disk I/O.
    pub(super) fn write(&self, group: GroupId, state: Option<DiskState>) -> Result<(), StateError> {
        if self.states.lock().get(&group).copied() == state {
            return Ok(());
        }

        match state {
            Some(state) => self.table.insert(group.to_be_bytes(), with_checksum(&[state as u8]))?,
            None => self.table.remove(group.to_be_bytes())?,
        }
        self.store.flush()?;

        match state {
            Some(state) => self.states.lock().insert(group, state),
            None => self.states.lock().remove(&group),
        };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_inventory_survives_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path(), 16 << 20).unwrap();
        let inventory = Inventory::open(&store).unwrap();
        inventory.write(1, Some(DiskState::InUse)).unwrap();
        inventory.write(2, Some(DiskState::InUse)).unwrap();
        inventory.write(2, Some(DiskState::Removing)).unwrap();
        inventory.write(3, Some(DiskState::InUse)).unwrap();
        inventory.write(3, None).unwrap();
        let reopened = Inventory::open(&store).unwrap();
        assert_eq!(reopened.groups(), [1, 2]);
        assert!(reopened.is_being_removed(2) && !reopened.is_being_removed(1));
    }
}
