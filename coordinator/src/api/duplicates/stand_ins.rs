//! Chooses the images that stand in for hidden ones. Pure.

use std::collections::BTreeMap;

use omma_common::duplicates::state;
use omma_common::file_attributes::MISSING;
use omma_proto::internal::v1::DuplicateChange;
use omma_proto::v1::Decision;

use super::member::Member;

/// Completes the `changes` of the images of one `group`, and adds those of its other images that follow from them: each
/// hidden image refers to one that is shown. Fails with the id of an image that is to be hidden, if none is left.
pub(super) fn assign(group: &[Member], changes: &mut BTreeMap<String, DuplicateChange>) -> Result<(), String> {
    let decide = |id: &String, decision: Decision| DuplicateChange {
        id: id.clone(),
        decision: Some(decision.into()),
        ..Default::default()
    };
    let mut after = group.to_vec();
    for member in &mut after {
        // It is shown already, and may have to stand in for others.
        if member.is_orphan(group) {
            changes
                .entry(member.id.clone())
                .or_insert_with(|| decide(&member.id, Decision::Unspecified));
        }
        if let Some(change) = changes.get(&member.id) {
            member.state = state::changed(std::mem::take(&mut member.state), change);
        }
    }
    let is_hidden_now = |picture| {
        after
            .iter()
            .any(|one| one.state.decision() == Decision::Hidden && own_picture(one) == Some(picture))
    };
    // An image whose stand-in has left the group is simply shown again.
    for member in after.iter().filter(|member| {
        member.is_orphan(&after) && (member.state.kept_copy == 0 || is_hidden_now(member.state.kept_copy))
    }) {
        let shown = after.iter().filter(|other| other.shown_picture().is_some());
        let best = shown
            .min_by_key(|other| rank(other, member))
            .and_then(Member::shown_picture)
            .ok_or_else(|| member.id.clone())?;
        changes
            .entry(member.id.clone())
            .or_insert_with(|| decide(&member.id, Decision::Hidden))
            .kept_copy = best;
    }
    Ok(())
}

fn own_picture(member: &Member) -> Option<i64> {
    Some(member.state.membership.as_ref()?.picture)
}

/// Lower for a better kept copy of the `hidden` image: one whose file exists, one with its bytes, one that is kept, the
/// representative, the closest copy.
fn rank(shown: &Member, hidden: &Member) -> impl Ord + use<> {
    let kind = shown
        .state
        .membership
        .as_ref()
        .and_then(|own| own.relation.as_ref())
        .map(|relation| relation.kind);
    (
        shown.file_attributes.contains_key(MISSING),
        own_picture(shown) != own_picture(hidden),
        shown.state.decision() != Decision::Kept,
        kind,
    )
}

#[cfg(test)]
mod tests {
    use omma_proto::internal::v1::{DuplicateState, Membership};
    use omma_proto::v1::{DuplicateKind, Relation};

    use super::*;

    /// Decides about a group of the representative 1 and its copies 2 and 3, which are hidden if they have stand-ins.
    fn decided(stand_ins: [i64; 3], decisions: &[(i64, Decision)]) -> Result<Vec<i64>, String> {
        let member = |(picture, stand_in): (i64, i64)| {
            let relation = (picture != 1).then(|| Relation {
                kind: DuplicateKind::SameImage.into(),
                ..Default::default()
            });
            let membership = Some(Membership {
                group_id: "1".into(),
                relation,
                picture,
                ..Default::default()
            });
            let decision = if stand_in == 0 {
                Decision::Unspecified
            } else {
                Decision::Hidden
            }
            .into();
            Member {
                id: picture.to_string(),
                state: DuplicateState {
                    membership,
                    decision,
                    kept_copy: stand_in,
                    ..Default::default()
                },
                ..Default::default()
            }
        };
        let group: Vec<_> = (1..).zip(stand_ins).map(member).collect();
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
        let changed = |one: Member| state::changed(one.state, &changes.remove(&one.id).unwrap_or_default()).kept_copy;
        Ok(group.into_iter().map(changed).collect())
    }

    #[test]
    fn each_hidden_image_refers_to_one_that_is_shown() {
        use Decision::{Hidden, Kept};
        assert_eq!(decided([0, 0, 0], &[(3, Hidden)]).unwrap(), [0, 0, 1]);
        assert_eq!(decided([0, 0, 0], &[(3, Hidden), (2, Kept)]).unwrap(), [0, 0, 2]);
        assert_eq!(
            decided([0, 0, 1], &[(1, Hidden)]).unwrap(),
            [2, 0, 2],
            "its stand-in is hidden"
        );
        assert_eq!(
            decided([0, 9, 9], &[(1, Hidden)]).unwrap(),
            [2, 0, 0],
            "their stand-in was deleted"
        );
        assert!(decided([0, 1, 1], &[(1, Hidden)]).is_err());
    }
}
