//! Adds and retires groups, and moves slots between them. As few slots as possible move. In the end, the groups that stay own
//! the same number of slots, or one more, and the others none.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use omma_common::ids::GroupId;
use omma_common::slot::{SLOTS, SlotSet};
use omma_proto::internal::v1::{Group, Metadata, SlotRange};

use super::spread::Placement;
use super::{ClusterView, Step};
use crate::images::slots::{slot_ranges, slot_set};
use crate::metadata::groups::{moves_slots, target_group_count};
use crate::metadata::nodes::replication;

/// Most slot moves at a time.
const MAX_SLOT_MOVES: usize = 2;

/// The next steps. All are of the same kind, because each kind changes the state for which the next is planned.
pub(super) fn next(view: &ClusterView) -> Vec<Step> {
    let metadata = view.metadata;
    if metadata.moves_paused || metadata.wanted_groups == 0 {
        return Vec::new();
    }
    if metadata.groups.len() < target_group_count(metadata) {
        let replicas = Placement::of(view).place_new(&metadata.groups, replication(metadata));
        return replicas
            .map(|replicas| Step::AddGroup { replicas })
            .into_iter()
            .collect();
    }
    let targets = targets(metadata);
    let idle = |g: &&Group| g.slots.is_empty() && targets.get(&g.group_id) == Some(&0);
    let done = metadata
        .groups
        .iter()
        .filter(idle)
        .find(|g| !moves_slots(metadata, g.group_id));
    if let Some(group) = done {
        return vec![Step::Retire { group: group.group_id }];
    }
    moves(view, &targets)
}

/// How many slots each group should own. The groups with the lowest ids stay, and the fullest of them keep one more.
fn targets(metadata: &Metadata) -> BTreeMap<GroupId, i64> {
    let mut staying: Vec<&Group> = metadata.groups.iter().collect();
    staying.sort_by_key(|g| g.group_id);
    let leaving = staying.split_off(target_group_count(metadata).min(staying.len()));
    staying.sort_by_key(|g| Reverse((slots_after_moves(metadata, g), Reverse(g.group_id))));
    let (slots, groups) = (i64::from(SLOTS), staying.len().max(1) as i64);
    let stay = (0..)
        .zip(&staying)
        .map(|(at, g)| (g.group_id, slots / groups + i64::from(at < slots % groups)));
    stay.chain(leaving.iter().map(|g| (g.group_id, 0))).collect()
}

/// How many slots the group has once the current moves are done.
fn slots_after_moves(metadata: &Metadata, group: &Group) -> i64 {
    let moved = metadata
        .slot_moves
        .iter()
        .filter(|m| !m.switched)
        .map(|moving| match group.group_id {
            id if id == moving.from_group_id => -count(&moving.slots),
            id if id == moving.to_group_id => count(&moving.slots),
            _ => 0,
        });
    count(&group.slots) + moved.sum::<i64>()
}

fn count(slots: &[SlotRange]) -> i64 {
    slots
        .iter()
        .map(|range| i64::from(range.last) - i64::from(range.first) + 1)
        .sum()
}

/// Moves to begin: from the group with the most surplus slots to the group that lacks most. A group takes part in one move
/// at a time.
fn moves(view: &ClusterView, targets: &BTreeMap<GroupId, i64>) -> Vec<Step> {
    let metadata = view.metadata;
    // If a group's leader does not answer, its move would only delay those of other groups.
    let free = |g: &&Group| !moves_slots(metadata, g.group_id) && view.groups.contains_key(&g.group_id);
    let surplus = |g: &Group| count(&g.slots) - targets.get(&g.group_id).copied().unwrap_or(0);
    let mut free: Vec<(i64, &Group)> = metadata.groups.iter().filter(free).map(|g| (surplus(g), g)).collect();
    free.sort_by_key(|(surplus, g)| (*surplus, g.group_id));
    let (mut steps, mut under_way) = (Vec::new(), metadata.slot_moves.len());
    while under_way < MAX_SLOT_MOVES
        && let [(lacking, to), .., (too_many, from)] = free[..]
        && lacking < 0
        && too_many > 0
    {
        let count = too_many.min(-lacking) as usize;
        // The last slots move, so that ranges stay contiguous.
        let slots: SlotSet = slot_set(&from.slots).iter().rev().take(count).collect();
        steps.push(Step::MoveSlots {
            from: from.group_id,
            to: to.group_id,
            slots: slot_ranges(&slots),
        });
        free = free[1..free.len() - 1].to_vec();
        under_way += 1;
    }
    steps
}
