//! Corrects the counts of duplicates for the images that were deleted or replaced since the last scan. The counts come
//! from stored memberships, which only a scan updates, whereas a listing describes the members that are left.

use std::collections::{BTreeMap, HashMap, HashSet};

use omma_cluster::duplicates::state;
use omma_proto::v1::{Decision, DuplicateKind, DuplicateKindCount};
use omma_proto_internal::v1::DuplicateState;

/// The members of all duplicate groups of a collection, by group ID.
#[derive(Default)]
pub struct GroupCensus(HashMap<String, Group>);

/// The members of a group, by content key.
type Group = BTreeMap<i64, Vec<Member>>;

struct Member {
    /// The kind under which the image was counted, or `None` for a representative.
    counted_kind: Option<DuplicateKind>,
    /// How the image relates to the representative.
    relation_kind: Option<DuplicateKind>,
    /// The content key of the image's kept copy, if it is marked as hidden.
    kept_copy: Option<i64>,
}

impl Extend<DuplicateState> for GroupCensus {
    fn extend<T: IntoIterator<Item = DuplicateState>>(&mut self, states: T) {
        for state in states {
            let kept_copy = (state.decision() == Decision::Hidden).then_some(state.kept_copy_key);
            let Some(membership) = state.membership else { continue };
            let member = Member {
                counted_kind: state::kind_of(&membership),
                relation_kind: membership.relation.map(|relation| relation.kind()),
                kept_copy,
            };
            let group = self.0.entry(membership.group_id).or_default();
            group.entry(membership.content_key).or_default().push(member);
        }
    }
}

impl GroupCensus {
    /// Makes `counts` agree with the listing. They may be from a slightly earlier time than the census.
    pub fn correct(&self, counts: &mut [DuplicateKindCount]) {
        for group in self.0.values() {
            let visible_keys: HashSet<_> = (group.iter())
                .filter(|(_, twins)| twins.iter().any(|member| member.kept_copy.is_none()))
                .map(|(key, _)| *key)
                .collect();
            // Without its kept copy, an image was not counted as hidden.
            let is_hidden = |member: &Member| member.kept_copy.is_some_and(|key| visible_keys.contains(&key));

            // A group without its representative is not listed.
            if group.values().flatten().all(|member| member.counted_kind.is_some()) {
                for member in group.values().flatten() {
                    add(counts, member.counted_kind, is_hidden(member), -1);
                }
                continue;
            }

            // If the image is gone to which the others with its bytes were identical, one of them takes its place.
            let counts_as_identical = |member: &Member| member.counted_kind == Some(DuplicateKind::Identical);
            for twins in group.values().filter(|twins| twins.iter().all(counts_as_identical)) {
                if let Some(successor) = twins.iter().min_by_key(|member| is_hidden(member)) {
                    add(counts, successor.counted_kind, is_hidden(successor), -1);
                    add(counts, successor.relation_kind, is_hidden(successor), 1);
                }
            }
        }
    }
}

fn add(counts: &mut [DuplicateKindCount], kind: Option<DuplicateKind>, is_hidden: bool, difference: i64) {
    if let Some(count) = counts.iter_mut().find(|count| Some(count.kind()) == kind) {
        count.image_count = count.image_count.saturating_add_signed(difference);
        if is_hidden {
            count.hidden_count = count.hidden_count.saturating_add_signed(difference);
        }
    }
}
