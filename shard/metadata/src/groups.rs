//! Commands for resharding: they add and retire shard groups, and move hash slots between them.
//!
//! Every image ID hashes to a *slot*, and the *cluster map* assigns each slot to a shard group.
//!
//! Each command carries the epoch (version) of the cluster map, or the ID of the slot move, that it was planned for.
//! Delayed and duplicated commands therefore have no effect.

use std::collections::BTreeSet;

use omma_cluster::slot::{SLOT_COUNT, SlotSet, slot_ranges, slot_set};
use omma_common::ids::GroupId;
use omma_proto_internal::v1::{
    AddGroup, BeginSlotMove, Group, Metadata, MetadataRejection, RetireGroup, SetGroups, SlotMove, SwitchSlots,
};

use crate::effect::ChangeResult;
use crate::replication::replication_factor;

/// Maximum number of retired group IDs that are remembered.
const MAX_RETIRED_IDS: usize = 10_000;

/// Sets the desired number of shard groups. The metadata leader then adds or retires groups until it is reached.
///
/// # Errors
/// `Invalid` unless the number is between 1 and the number of slots.
pub(crate) fn set_target_count(metadata: &mut Metadata, set: &SetGroups) -> ChangeResult {
    if set.groups == 0 || set.groups > u32::from(SLOT_COUNT) {
        return Err(MetadataRejection::Invalid);
    }

    let changed = metadata.target_groups != set.groups;
    metadata.target_groups = set.groups;
    Ok(changed)
}

/// Returns the number of groups that the cluster should have. Until a target is set, this is the current number.
pub fn target_group_count(metadata: &Metadata) -> usize {
    match metadata.target_groups {
        0 => metadata.groups.len(),
        count => count as usize,
    }
}

/// Whether the group is the source or the target of a slot move.
pub(crate) fn has_slot_move(metadata: &Metadata, group_id: GroupId) -> bool {
    metadata
        .slot_moves
        .iter()
        .any(|slot_move| slot_move.from_group_id == group_id || slot_move.to_group_id == group_id)
}

/// Checks that the cluster map has not changed since a command was planned.
///
/// # Errors
/// `StaleEpoch` if `epoch` is not the map's current epoch.
pub(crate) fn check_epoch(metadata: &Metadata, epoch: u64) -> Result<(), MetadataRejection> {
    if metadata.epoch != epoch {
        return Err(MetadataRejection::StaleEpoch);
    }
    Ok(())
}

/// Returns the highest ID that a group has ever had, including retired groups.
pub(crate) fn highest_group_id(metadata: &Metadata) -> GroupId {
    let highest_existing = metadata.groups.iter().map(|group| group.group_id).max().unwrap_or(0);
    highest_existing.max(metadata.last_group_id)
}

/// Adds a group without slots. Group IDs are never reused.
///
/// # Errors
/// `StaleEpoch` if the map has changed. `Invalid` unless the replicas are on distinct, known nodes and their number is
/// the replication factor.
pub(crate) fn add(metadata: &mut Metadata, add: AddGroup) -> ChangeResult {
    check_epoch(metadata, add.epoch)?;
    let distinct_nodes: BTreeSet<u64> = add.replicas.iter().copied().collect();
    let is_known = |id: &u64| metadata.nodes.iter().any(|node| node.node_id == *id);
    let has_valid_count =
        distinct_nodes.len() == replication_factor(metadata) && distinct_nodes.len() == add.replicas.len();
    if !has_valid_count || !distinct_nodes.iter().all(is_known) {
        return Err(MetadataRejection::Invalid);
    }

    let group_id = highest_group_id(metadata)
        .checked_add(1)
        .ok_or(MetadataRejection::Invalid)?;
    metadata.last_group_id = group_id;
    metadata.groups.push(Group {
        group_id,
        replicas: add.replicas,
        ..Group::default()
    });
    metadata.epoch += 1;
    Ok(true)
}

/// Returns a group's entry in the cluster map.
///
/// # Errors
/// `Invalid` if there is no such group.
pub(crate) fn group_mut(metadata: &mut Metadata, id: GroupId) -> Result<&mut Group, MetadataRejection> {
    metadata
        .groups
        .iter_mut()
        .find(|group| group.group_id == id)
        .ok_or(MetadataRejection::Invalid)
}

/// Begins a slot move. The source group owns the slots until [`switch_slots`].
///
/// # Errors
/// `StaleEpoch` if the map has changed. `Invalid` unless the groups are distinct, exist and have no other slot move,
/// and the slots are a nonempty subset of the source's.
pub(crate) fn begin_slot_move(metadata: &mut Metadata, begin: BeginSlotMove) -> ChangeResult {
    check_epoch(metadata, begin.epoch)?;
    let BeginSlotMove {
        from_group_id,
        to_group_id,
        slots,
        begin_time,
        ..
    } = begin;
    // The target must exist.
    group_mut(metadata, to_group_id)?;

    let moved_slots = slot_set(&slots);
    let source_slots = slot_set(&group_mut(metadata, from_group_id)?.slots);
    let is_busy = has_slot_move(metadata, from_group_id) || has_slot_move(metadata, to_group_id);
    if from_group_id == to_group_id || is_busy || moved_slots.is_empty() || !moved_slots.is_subset(&source_slots) {
        return Err(MetadataRejection::Invalid);
    }

    metadata.last_move_id = metadata.last_move_id.checked_add(1).ok_or(MetadataRejection::Invalid)?;
    metadata.slot_moves.push(SlotMove {
        move_id: metadata.last_move_id,
        from_group_id,
        to_group_id,
        slots,
        switched: false,
        begin_time,
    });
    metadata.epoch += 1;
    Ok(true)
}

/// Assigns the slots of a move to its target group in the cluster map.
///
/// # Errors
/// `Invalid` if the move or one of its groups does not exist.
pub(crate) fn switch_slots(metadata: &mut Metadata, switch: &SwitchSlots) -> ChangeResult {
    let slot_move = metadata
        .slot_moves
        .iter_mut()
        .find(|slot_move| slot_move.move_id == switch.move_id)
        .ok_or(MetadataRejection::Invalid)?;
    if slot_move.switched {
        return Ok(false);
    }
    slot_move.switched = true;
    let source_id = slot_move.from_group_id;
    let target_id = slot_move.to_group_id;
    let moved_slots = slot_set(&slot_move.slots);

    let source = group_mut(metadata, source_id)?;
    let source_slots: SlotSet = slot_set(&source.slots)
        .iter()
        .filter(|slot| !moved_slots.contains(*slot))
        .collect();
    source.slots = slot_ranges(&source_slots);

    let target = group_mut(metadata, target_id)?;
    let target_slots: SlotSet = slot_set(&target.slots).iter().chain(moved_slots.iter()).collect();
    target.slots = slot_ranges(&target_slots);
    // A replica of the target group may serve the new slots only after it has applied this log index.
    target.slot_assignment_log_index = switch.slot_assignment_log_index;

    metadata.epoch += 1;
    Ok(true)
}

/// Removes a slot move from the map.
///
/// # Errors
/// `Invalid` if the move does not exist, or if its slots have not been reassigned by [`switch_slots`] yet.
pub(crate) fn end_slot_move(metadata: &mut Metadata, move_id: u64) -> ChangeResult {
    let position = metadata
        .slot_moves
        .iter()
        .position(|slot_move| slot_move.move_id == move_id && slot_move.switched)
        .ok_or(MetadataRejection::Invalid)?;

    metadata.slot_moves.remove(position);
    metadata.epoch += 1;
    Ok(true)
}

/// Removes a group that owns no slots.
///
/// # Errors
/// `StaleEpoch` if the map has changed. `Invalid` if the group is unknown, has slots or a slot move, or is the last
/// one.
pub(crate) fn retire(metadata: &mut Metadata, retire: &RetireGroup) -> ChangeResult {
    check_epoch(metadata, retire.epoch)?;
    let position = metadata
        .groups
        .iter()
        .position(|group| group.group_id == retire.group_id)
        .ok_or(MetadataRejection::Invalid)?;
    let is_empty = metadata.groups[position].slots.is_empty() && !has_slot_move(metadata, retire.group_id);
    if !is_empty || metadata.groups.len() == 1 {
        return Err(MetadataRejection::Invalid);
    }

    metadata.last_group_id = highest_group_id(metadata);
    metadata.groups.remove(position);
    metadata.retired_group_ids.push(retire.group_id);
    let excess = metadata.retired_group_ids.len().saturating_sub(MAX_RETIRED_IDS);
    metadata.retired_group_ids.drain(..excess);
    metadata.epoch += 1;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use omma_proto_internal::v1::{Node, SlotRange};

    use super::*;

    fn cluster() -> Metadata {
        let nodes = (1..=3)
            .map(|node_id| Node {
                node_id,
                ..Node::default()
            })
            .collect();
        let slots = vec![SlotRange { first: 0, last: 4095 }];
        let group = Group {
            group_id: 1,
            replicas: vec![1, 2, 3],
            slots,
            ..Group::default()
        };
        Metadata {
            nodes,
            groups: vec![group],
            epoch: 5,
            ..Metadata::default()
        }
    }

    fn add_group(metadata: &mut Metadata, replicas: &[u64], epoch: u64) -> ChangeResult {
        let replicas = replicas.to_vec();
        add(metadata, AddGroup { replicas, epoch })
    }

    /// Begins to move the slots `first..=last` from group 1 to group 2.
    fn begin(metadata: &mut Metadata, first: u32, last: u32) -> ChangeResult {
        let command = BeginSlotMove {
            from_group_id: 1,
            to_group_id: 2,
            slots: vec![SlotRange { first, last }],
            begin_time: None,
            epoch: metadata.epoch,
        };
        begin_slot_move(metadata, command)
    }

    fn switch(metadata: &mut Metadata, move_id: u64, slot_assignment_log_index: u64) -> ChangeResult {
        switch_slots(
            metadata,
            &SwitchSlots {
                move_id,
                slot_assignment_log_index,
            },
        )
    }

    fn retire_group(metadata: &mut Metadata, group_id: GroupId) -> ChangeResult {
        let epoch = metadata.epoch;
        retire(metadata, &RetireGroup { group_id, epoch })
    }

    #[test]
    fn a_group_can_be_retired_after_all_its_slots_have_moved() {
        const INVALID: ChangeResult = Err(MetadataRejection::Invalid);

        let mut metadata = cluster();
        assert_eq!(add_group(&mut metadata, &[1, 2], 5), INVALID);
        assert_eq!(add_group(&mut metadata, &[1, 2, 9], 5), INVALID);
        assert_eq!(
            add_group(&mut metadata, &[1, 2, 3], 4),
            Err(MetadataRejection::StaleEpoch)
        );
        assert_eq!(add_group(&mut metadata, &[3, 1, 2], 5), Ok(true));

        assert_eq!(
            begin(&mut metadata, 100, 4096),
            Ok(true),
            "numbers beyond the last slot are ignored"
        );
        assert_eq!(begin(&mut metadata, 0, 9), INVALID, "one move at a time");
        assert_eq!(end_slot_move(&mut metadata, 1), INVALID, "not switched");

        assert_eq!(switch(&mut metadata, 1, 40), Ok(true));
        assert_eq!(switch(&mut metadata, 1, 41), Ok(false));
        assert_eq!(metadata.groups[0].slots, [SlotRange { first: 0, last: 99 }]);
        assert_eq!(metadata.groups[1].slots, [SlotRange { first: 100, last: 4095 }]);
        assert_eq!(metadata.groups[1].slot_assignment_log_index, 40);
        assert_eq!(end_slot_move(&mut metadata, 1), Ok(true));
        assert_eq!(retire_group(&mut metadata, 1), INVALID);

        assert_eq!(begin(&mut metadata, 90, 100), INVALID, "slot 100 has already moved");
        assert_eq!(begin(&mut metadata, 0, 99), Ok(true));
        switch(&mut metadata, 2, 50).unwrap();
        assert_eq!(retire_group(&mut metadata, 1), INVALID, "the move has not ended");

        end_slot_move(&mut metadata, 2).unwrap();
        assert_eq!(retire_group(&mut metadata, 1), Ok(true));
        assert_eq!(metadata.groups.len(), 1);
        assert_eq!(metadata.retired_group_ids, [1]);

        let epoch = metadata.epoch;
        add_group(&mut metadata, &[3, 1, 2], epoch).unwrap();
        assert_eq!(metadata.groups[1].group_id, 3, "ids are never reused");
    }
}
