//! Decides which shard group owns each hash slot after a recovery. This module does no I/O.
//!
//! A slot move spans three Raft groups: the source, the target and the metadata group. A recovery can roll each of them
//! back by a different number of steps, so moves cannot simply continue. Instead, all moves are canceled, and each slot
//! goes to the group with the best copy of its images. The planner then starts new moves where they are still needed.

use std::collections::BTreeMap;

use omma_cluster::slot::{SLOT_COUNT, SlotSet, slot_ranges, slot_set};
use omma_common::ids::GroupId;
use omma_proto_internal::v1::{GroupContent, Metadata, ResetSlots, SlotMove, SlotRange, SlotState, StoredSlots};

/// The commands that give every slot exactly one owner.
#[derive(Debug, Default)]
pub(super) struct SlotPlan {
    pub(super) resets: BTreeMap<GroupId, ResetSlots>,
    /// Moves in their last phase, which purge the superseded copies.
    pub(super) cleanup_moves: Vec<SlotMove>,
    pub(super) last_move_id: u64,
}

/// How good a group's copy of a slot is. Greater is better, and the fields are in order of priority.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Claim {
    /// The ID of the latest slot move that the group knows, or `None` if its copy is partial or missing. A former owner
    /// that still claims the slot has not finished the move that took it away, so its ID cannot exceed the new owner's.
    complete_as_of_move: Option<u64>,
    /// Within one move, the target's complete copy is at least as new as the source's.
    has_arrived: bool,
    image_count: u64,
    is_owner_in_map: bool,
}

/// The slots of one group.
struct GroupSlots<'a> {
    group_id: GroupId,
    owned_in_map: SlotSet,
    stored: StoredSlots,
    image_counts: &'a [u64],
}

fn contains(ranges: &[SlotRange], slot: u16) -> bool {
    ranges
        .iter()
        .any(|range| (range.first..=range.last).contains(&slot.into()))
}

impl GroupSlots<'_> {
    fn state(&self, slot: u16) -> SlotState {
        let run = self
            .stored
            .ownerships
            .iter()
            .find(|run| contains(run.slots.as_slice(), slot));
        run.map_or(SlotState::Unspecified, |run| run.state())
    }

    fn image_count(&self, slot: u16) -> u64 {
        self.image_counts.get(usize::from(slot)).copied().unwrap_or(0)
    }

    fn claim(&self, slot: u16) -> Claim {
        let state = self.state(slot);
        let is_complete = match state {
            SlotState::Owned | SlotState::Accepted | SlotState::Leaving | SlotState::Frozen => true,
            SlotState::Arriving | SlotState::Gone => false,
            // The slot has never moved to or from this group, so only its first owner has images in it.
            SlotState::Unspecified => self.image_count(slot) > 0,
        };
        Claim {
            complete_as_of_move: is_complete.then_some(self.stored.last_move_id),
            has_arrived: matches!(state, SlotState::Owned | SlotState::Accepted),
            image_count: self.image_count(slot),
            is_owner_in_map: self.owned_in_map.contains(slot),
        }
    }

    fn may_have_records(&self, slot: u16) -> bool {
        match self.state(slot) {
            SlotState::Unspecified => self.image_count(slot) > 0 || self.owned_in_map.contains(slot),
            SlotState::Gone => self
                .stored
                .r#move
                .as_ref()
                .is_some_and(|current| contains(&current.slots, slot)),
            _ => true,
        }
    }
}

/// Returns the ID of the latest slot move that the metadata or any group knows, or 0 if no slot has ever moved.
pub(super) fn last_move_id(metadata: &Metadata, contents: &BTreeMap<GroupId, GroupContent>) -> u64 {
    let stored = contents.values().filter_map(|content| content.slots.as_ref());
    stored
        .map(|slots| slots.last_move_id)
        .fold(metadata.last_move_id, u64::max)
}

/// Assigns every slot to one of the groups in `contents`, which must include the image counts by slot.
pub(super) fn plan(metadata: &Metadata, contents: &BTreeMap<GroupId, GroupContent>) -> SlotPlan {
    let mut groups = Vec::new();
    for group in &metadata.groups {
        let Some(content) = contents.get(&group.group_id) else {
            continue;
        };
        groups.push(GroupSlots {
            group_id: group.group_id,
            owned_in_map: slot_set(&group.slots),
            stored: content.slots.clone().unwrap_or_default(),
            image_counts: &content.slot_image_counts,
        });
    }
    let best_group = |slot| groups.iter().max_by_key(|group| group.claim(slot));
    let owners: Vec<GroupId> = (0..SLOT_COUNT)
        .filter_map(best_group)
        .map(|group| group.group_id)
        .collect();

    let previous_move_id = last_move_id(metadata, contents);
    let mut plan = SlotPlan {
        last_move_id: previous_move_id + groups.len() as u64,
        ..SlotPlan::default()
    };
    for (move_id, group) in (previous_move_id + 1..).zip(&groups) {
        let owned: SlotSet = (0..SLOT_COUNT)
            .filter(|slot| owners[usize::from(*slot)] == group.group_id)
            .collect();
        let released: SlotSet = (0..SLOT_COUNT)
            .filter(|slot| !owned.contains(*slot) && group.may_have_records(*slot))
            .collect();

        // A group without slots may be retired. It always gets a move, whose last step hands over its events.
        if !released.is_empty() || owned.is_empty() {
            let first_released = released.iter().next().unwrap_or(0);
            plan.cleanup_moves.push(SlotMove {
                move_id,
                from_group_id: group.group_id,
                to_group_id: owners[usize::from(first_released)],
                slots: slot_ranges(&released),
                switched: true,
                begin_time: None,
            });
        }
        let reset = ResetSlots {
            owned_slots: slot_ranges(&owned),
            released_slots: slot_ranges(&released),
            move_id,
            last_move_id: plan.last_move_id,
        };
        plan.resets.insert(group.group_id, reset);
    }
    plan
}

#[cfg(test)]
mod tests {
    use omma_proto_internal::v1::{Group, SlotOwnership, StoredSlotMove};

    use super::*;

    /// Returns a group in which slot 0 has `state` in move 1, and `image_count` images.
    fn content(state: SlotState, image_count: u64) -> GroupContent {
        let slots = StoredSlots {
            ownerships: vec![SlotOwnership {
                slots: Some(SlotRange::default()),
                state: state.into(),
            }],
            r#move: Some(StoredSlotMove {
                slots: vec![SlotRange::default()],
                ..StoredSlotMove::default()
            }),
            last_move_id: 1,
        };
        GroupContent {
            collections: Vec::new(),
            slots: (state != SlotState::Unspecified).then_some(slots),
            slot_image_counts: vec![image_count],
        }
    }

    fn map_with_owner(owner: GroupId) -> Metadata {
        let groups = [1, 2].map(|group_id| Group {
            group_id,
            slots: slot_ranges(&(0..SLOT_COUNT).filter(|_| group_id == owner).collect()),
            ..Group::default()
        });
        Metadata {
            groups: groups.into(),
            ..Metadata::default()
        }
    }

    #[test]
    fn the_best_copy_wins_wherever_each_group_was_rolled_back_to() {
        use SlotState::{Accepted, Arriving, Frozen, Gone, Leaving, Owned, Unspecified};
        // The slot has 10 images when it moves. Clients then delete 8 of them on the target.
        let source_steps = [(Unspecified, 10), (Leaving, 10), (Frozen, 10), (Gone, 10), (Gone, 3)];
        let target_steps = [(Unspecified, 0), (Arriving, 6), (Accepted, 10), (Owned, 2)];

        for (source_state, source_count) in source_steps {
            for (target_state, target_count) in target_steps {
                let contents = BTreeMap::from([
                    (1, content(source_state, source_count)),
                    (2, content(target_state, target_count)),
                ]);
                let target_wins = matches!(target_state, Accepted | Owned) || target_count > source_count;
                let (winner, loser) = if target_wins { (2, 1) } else { (1, 2) };

                for owner_in_map in [1, 2] {
                    let plan = plan(&map_with_owner(owner_in_map), &contents);
                    let case = format!("{source_state:?}, {target_state:?}: {plan:?}");
                    assert!(contains(&plan.resets[&winner].owned_slots, 0), "{case}");
                    assert!(!contains(&plan.resets[&winner].released_slots, 0), "{case}");
                    assert!(!contains(&plan.resets[&loser].owned_slots, 0), "{case}");
                    assert!(
                        target_count == 0 || contains(&plan.resets[&loser].released_slots, 0),
                        "{case}"
                    );
                    assert!(contains(&plan.resets[&owner_in_map].owned_slots, 1), "{case}");
                }
            }
        }
    }
}
