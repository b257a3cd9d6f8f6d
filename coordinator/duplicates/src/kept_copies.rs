//! Chooses the kept copy of each duplicate that a user hides from searches: the visible image that is shown instead.
//!
//! A hidden image refers to its kept copy by content key, which all images with the same bytes share. An orphan is an
//! image that is marked as hidden, but has no visible kept copy. Searches treat orphans as visible.

use std::collections::BTreeMap;

use omma_cluster::duplicates::state;
use omma_common::file_attributes::MISSING_FLAG;
use omma_proto::v1::Decision;
use omma_proto_internal::v1::DuplicateChange;

use super::stored_image::StoredImage;

/// The value of `kept_copy_key` for an image that has no kept copy.
const NO_KEPT_COPY: i64 = 0;

/// Extends `changes`, so that each hidden image in `group` refers to a visible kept copy. This may add changes for
/// other members.
///
/// # Errors
/// Returns the ID of a hidden image if no visible image is left that can replace it.
pub fn assign(group: &[StoredImage], changes: &mut BTreeMap<String, DuplicateChange>) -> Result<(), String> {
    let new_change = |id: &String, decision: Decision| DuplicateChange {
        id: id.clone(),
        decision: Some(decision.into()),
        ..Default::default()
    };

    let mut updated_group = group.to_vec();
    for member in &mut updated_group {
        // Remove the hidden mark from existing orphans. They are already visible, and may be needed as kept copies.
        if member.is_orphan(group) {
            changes
                .entry(member.id.clone())
                .or_insert_with(|| new_change(&member.id, Decision::Unspecified));
        }
        if let Some(change) = changes.get(&member.id) {
            member.duplicate_state = state::apply_change(std::mem::take(&mut member.duplicate_state), change);
        }
    }

    let is_hidden = |content_key| {
        updated_group.iter().any(|member| {
            member.duplicate_state.decision() == Decision::Hidden && member.content_key() == Some(content_key)
        })
    };
    for member in &updated_group {
        // An orphan needs a kept copy if it has just been hidden and has none yet, or if its kept copy has just
        // been hidden. If its kept copy has left the group instead, the image simply becomes visible again.
        let needs_kept_copy = member.is_orphan(&updated_group)
            && (member.duplicate_state.kept_copy_key == NO_KEPT_COPY
                || is_hidden(member.duplicate_state.kept_copy_key));
        if !needs_kept_copy {
            continue;
        }

        let kept_copy = updated_group
            .iter()
            .filter(|other| other.visible_content_key().is_some() && can_replace(other, member))
            .min_by_key(|other| kept_copy_sort_key(other, member))
            .and_then(StoredImage::visible_content_key)
            .ok_or_else(|| member.id.clone())?;
        let change = changes
            .entry(member.id.clone())
            .or_insert_with(|| new_change(&member.id, Decision::Hidden));
        change.kept_copy_key = kept_copy;
    }
    Ok(())
}

/// Whether `candidate` may be shown instead of `hidden_image`. A user sees all of a photo, and may prefer any member.
/// But one frame or page does not reveal what a video or document lacks.
fn can_replace(candidate: &StoredImage, hidden_image: &StoredImage) -> bool {
    let kept = candidate.duplicate_state.membership.as_ref();
    let hidden = hidden_image.duplicate_state.membership.as_ref();
    kept.zip(hidden)
        .is_none_or(|(kept, hidden)| hidden.file_group_id.is_empty() || state::can_replace_file(kept, hidden))
}

/// Returns a sort key that is lowest for the best kept copy of `hidden_image`. The criteria are, in order:
///
/// 1. The candidate's file still exists.
/// 2. It has the same bytes as the hidden image.
/// 3. The user chose to keep it.
/// 4. It is the group's representative (the image with which all members were compared), or is most similar to it.
fn kept_copy_sort_key(candidate: &StoredImage, hidden_image: &StoredImage) -> impl Ord + use<> {
    // `relation` says how a member differs from the representative, and its kinds are numbered from most to least
    // similar. The representative itself has no relation, so it gets `None`, which sorts first.
    let kind = candidate
        .duplicate_state
        .membership
        .as_ref()
        .and_then(|membership| membership.relation.as_ref())
        .map(|relation| relation.kind);
    (
        candidate.file_attributes.contains_key(MISSING_FLAG),
        candidate.content_key() != hidden_image.content_key(),
        candidate.duplicate_state.decision() != Decision::Kept,
        kind,
    )
}

#[cfg(test)]
mod tests {
    use omma_proto::v1::{DuplicateKind, Relation};
    use omma_proto_internal::v1::{DuplicateState, Membership};

    use super::*;

    /// Applies `decisions` to a group of the images 1 (the representative), 2 and 3. `kept_copies` lists each image's
    /// kept copy before the decisions, and the result lists them afterward. 0 means that the image is visible.
    fn apply_decisions(kept_copies: [i64; 3], decisions: &[(i64, Decision)]) -> Result<Vec<i64>, String> {
        let member = |(content_key, kept_copy): (i64, i64)| {
            let relation = (content_key != 1).then(|| Relation {
                kind: DuplicateKind::SameImage.into(),
                ..Default::default()
            });
            let membership = Some(Membership {
                group_id: "1".into(),
                relation,
                content_key,
                ..Default::default()
            });
            let decision = if kept_copy == 0 {
                Decision::Unspecified
            } else {
                Decision::Hidden
            }
            .into();
            StoredImage {
                id: content_key.to_string(),
                duplicate_state: DuplicateState {
                    membership,
                    decision,
                    kept_copy_key: kept_copy,
                    ..Default::default()
                },
                ..Default::default()
            }
        };
        let group: Vec<_> = (1..).zip(kept_copies).map(member).collect();
        let change = |(id, decision): &(i64, Decision)| {
            (
                id.to_string(),
                DuplicateChange {
                    decision: Some((*decision).into()),
                    ..Default::default()
                },
            )
        };
        let mut changes = decisions.iter().map(change).collect();
        assign(&group, &mut changes)?;
        let new_kept_copy = |member: StoredImage| {
            state::apply_change(member.duplicate_state, &changes.remove(&member.id).unwrap_or_default()).kept_copy_key
        };
        Ok(group.into_iter().map(new_kept_copy).collect())
    }

    #[test]
    fn each_hidden_image_refers_to_one_that_is_shown() {
        use Decision::{Hidden, Kept};
        assert_eq!(apply_decisions([0, 0, 0], &[(3, Hidden)]).unwrap(), [0, 0, 1]);
        assert_eq!(
            apply_decisions([0, 0, 0], &[(3, Hidden), (2, Kept)]).unwrap(),
            [0, 0, 2]
        );
        assert_eq!(
            apply_decisions([0, 0, 1], &[(1, Hidden)]).unwrap(),
            [2, 0, 2],
            "the previous kept copy is now hidden"
        );
        assert_eq!(
            apply_decisions([0, 9, 9], &[(1, Hidden)]).unwrap(),
            [2, 0, 0],
            "the previous kept copy was deleted"
        );
        assert!(apply_decisions([0, 1, 1], &[(1, Hidden)]).is_err());
    }
}
