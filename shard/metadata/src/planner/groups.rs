//! Plans resharding: adds and retires shard groups, and moves as few hash slots as possible between them.
//!
//! Each image ID hashes to one of a fixed number of *slots*, and each slot is owned by one shard group. Once resharding
//! is complete, the slot counts of the groups differ by at most one.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use omma_cluster::slot::{SLOT_COUNT, SlotSet, slot_ranges, slot_set};
use omma_common::ids::GroupId;
use omma_proto_internal::v1::{Group, Metadata, SlotRange};

use super::spread::Placement;
use super::{ClusterView, Step};
use crate::groups::{has_slot_move, target_group_count};
use crate::replication::replication_factor;

/// Maximum number of concurrent slot moves.
const MAX_SLOT_MOVES: usize = 2;

/// Returns the next resharding steps. One call either adds a group, retires (removes) an empty group, or starts slot
/// moves. It never combines these actions, because each of them changes the state on which the other two are based.
pub(super) fn plan_resharding(view: &ClusterView) -> Vec<Step> {
    let metadata = view.metadata;
    let is_resharding_requested = metadata.target_groups != 0;
    if metadata.moves_paused || !is_resharding_requested {
        return Vec::new();
    }

    if metadata.groups.len() < target_group_count(metadata) {
        let placement = Placement::from_view(view);
        return match placement.place_new_group(&metadata.groups, replication_factor(metadata)) {
            Some(replicas) => vec![Step::AddGroup { replicas }],
            None => Vec::new(),
        };
    }

    let targets = target_slot_counts(metadata);
    for group in &metadata.groups {
        let should_be_empty = targets.get(&group.group_id) == Some(&0);
        if should_be_empty && group.slots.is_empty() && !has_slot_move(metadata, group.group_id) {
            return vec![Step::RetireGroup { group: group.group_id }];
        }
    }
    start_slot_moves(view, &targets)
}

/// Returns how many slots each group should own. If there are too many groups, the groups with the highest IDs get no
/// slots. If the slots cannot be divided evenly, the largest groups get one extra slot each.
fn target_slot_counts(metadata: &Metadata) -> BTreeMap<GroupId, i64> {
    let mut surviving_groups: Vec<&Group> = metadata.groups.iter().collect();
    surviving_groups.sort_by_key(|group| group.group_id);
    let retiring_groups = surviving_groups.split_off(target_group_count(metadata).min(surviving_groups.len()));
    surviving_groups.sort_by_key(|group| (Reverse(slot_count_after_moves(metadata, group)), group.group_id));

    let group_count = surviving_groups.len().max(1) as i64;
    let slots_per_group = i64::from(SLOT_COUNT) / group_count;
    let extra_slots = i64::from(SLOT_COUNT) % group_count;

    let mut targets = BTreeMap::new();
    for (rank, group) in (0..).zip(surviving_groups) {
        let mut target = slots_per_group;
        if rank < extra_slots {
            target += 1;
        }
        targets.insert(group.group_id, target);
    }
    for group in retiring_groups {
        targets.insert(group.group_id, 0);
    }
    targets
}

/// Returns how many slots the group will own once the moves in progress have completed.
fn slot_count_after_moves(metadata: &Metadata, group: &Group) -> i64 {
    let mut count = slot_count(&group.slots);
    // A `switched` move has already transferred the ownership of its slots, so `group.slots` reflects it.
    for slot_move in metadata.slot_moves.iter().filter(|slot_move| !slot_move.switched) {
        if slot_move.from_group_id == group.group_id {
            count -= slot_count(&slot_move.slots);
        } else if slot_move.to_group_id == group.group_id {
            count += slot_count(&slot_move.slots);
        }
    }
    count
}

fn slot_count(slots: &[SlotRange]) -> i64 {
    slots
        .iter()
        .map(|range| i64::from(range.last) - i64::from(range.first) + 1)
        .sum()
}

/// Returns the slot moves to start, each from the group with the largest surplus to the group with the largest deficit.
/// A group takes part in one move at a time.
fn start_slot_moves(view: &ClusterView, targets: &BTreeMap<GroupId, i64>) -> Vec<Step> {
    let metadata = view.metadata;
    // The surplus of each available group, which is negative if the group lacks slots.
    let mut surpluses: Vec<(i64, &Group)> = Vec::new();
    for group in &metadata.groups {
        // Skip a group whose leader does not respond. Its move would stall, and still count toward `MAX_SLOT_MOVES`.
        let has_leader = view.groups.contains_key(&group.group_id);
        if has_leader && !has_slot_move(metadata, group.group_id) {
            let target = targets.get(&group.group_id).copied().unwrap_or(0);
            surpluses.push((slot_count(&group.slots) - target, group));
        }
    }
    surpluses.sort_by_key(|(surplus, group)| (*surplus, group.group_id));

    let mut steps = Vec::new();
    let mut unpaired_groups = surpluses.as_slice();
    while metadata.slot_moves.len() + steps.len() < MAX_SLOT_MOVES
        && let [(lowest_surplus, to), middle @ .., (highest_surplus, from)] = unpaired_groups
        && *lowest_surplus < 0
        && *highest_surplus > 0
    {
        let deficit = -*lowest_surplus;
        let count = deficit.min(*highest_surplus) as usize;
        // Moving the last slots keeps the ranges contiguous.
        let slots: SlotSet = slot_set(&from.slots).iter().rev().take(count).collect();
        steps.push(Step::MoveSlots {
            from: from.group_id,
            to: to.group_id,
            slots: slot_ranges(&slots),
        });
        unpaired_groups = middle;
    }
    steps
}
