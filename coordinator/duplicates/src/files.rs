//! Applies a user's decision about one frame or page, the *anchor*, to its whole video or document.
//!
//! The anchor is changed like any image. The file's other parts then follow its stored state, and not the request, so
//! that they also agree with it after a retry or a concurrent decision.

use omma_cluster::duplicates::state;
use omma_common::ids::file_of;
use omma_proto_internal::v1::{DuplicateChange, DuplicateState};

use super::stored_image::StoredImage;

/// Returns the ID of the group that stands for the copies of an image's file, if that file is grouped as a whole.
pub fn file_group_id(state: &DuplicateState) -> Option<&String> {
    let membership = state.membership.as_ref()?;
    Some(&membership.file_group_id).filter(|id| !id.is_empty())
}

/// Makes `anchor` the member of `group` that stands for its file.
pub fn insert_anchor(group: &mut Vec<StoredImage>, anchor: StoredImage) {
    match group
        .iter_mut()
        .find(|member| file_of(&member.id) == file_of(&anchor.id))
    {
        Some(lead) => {
            lead.id = anchor.id;
            lead.duplicate_state = anchor.duplicate_state;
        }
        None => group.push(anchor),
    }
}

/// Returns the change with which the part `id` follows `anchor`, or `None` if it needs none. `requested` is the change
/// that the anchor has received.
pub fn follow(
    id: String,
    part: &DuplicateState,
    anchor: &DuplicateState,
    requested: &DuplicateChange,
) -> Option<DuplicateChange> {
    let is_grouped = file_group_id(part).is_some();
    // Older scans grouped frames and pages individually, and their decisions stay individual until the next scan.
    if part.membership.is_some() && !is_grouped {
        return None;
    }

    let is_separated = is_grouped && anchor.separations.contains(&requested.separation);
    let change = DuplicateChange {
        id,
        reset: requested.reset && anchor.separations.is_empty(),
        decision: Some(anchor.decision),
        kept_copy_key: anchor.kept_copy_key,
        separation: if is_separated {
            requested.separation.clone()
        } else {
            String::new()
        },
        ..DuplicateChange::default()
    };
    (state::apply_change(part.clone(), &change) != *part).then_some(change)
}

#[cfg(test)]
mod tests {
    use omma_cluster::duplicates::relation::identical;
    use omma_proto::v1::Decision;
    use omma_proto_internal::v1::Membership;
    use proptest::prelude::*;

    use super::*;

    fn any_change() -> impl Strategy<Value = DuplicateChange> {
        let decide = |decision: Decision, kept_copy_key| DuplicateChange {
            decision: Some(decision.into()),
            kept_copy_key,
            ..DuplicateChange::default()
        };
        prop::sample::select(vec![
            decide(Decision::Hidden, 7),
            decide(Decision::Kept, 0),
            decide(Decision::Unspecified, 0),
            DuplicateChange {
                reset: true,
                ..DuplicateChange::default()
            },
            DuplicateChange {
                separation: "s".into(),
                ..DuplicateChange::default()
            },
        ])
    }

    proptest! {
        #[test]
        fn all_parts_agree_whichever_of_them_is_named(
            is_representative: bool, requests in prop::collection::vec((0usize..3, any_change()), 1..8),
        ) {
            let membership = Membership {
                group_id: "a".into(),
                file_group_id: "a".into(),
                relation: (!is_representative).then(identical),
                ..Membership::default()
            };
            let mut parts = vec![DuplicateState { membership: Some(membership), ..DuplicateState::default() }; 3];
            for (index, requested) in requests {
                let anchor = state::apply_change(parts[index].clone(), &requested);
                parts[index] = anchor.clone();
                for part in &mut parts {
                    if let Some(change) = follow(String::new(), part, &anchor, &requested) {
                        *part = state::apply_change(part.clone(), &change);
                    }
                    prop_assert_eq!(follow(String::new(), part, &anchor, &requested), None);
                    prop_assert_eq!((part.decision, part.kept_copy_key), (anchor.decision, anchor.kept_copy_key));
                    prop_assert_eq!(&part.membership, &anchor.membership);
                    prop_assert!(!requested.reset || part.separations.is_empty());
                }
            }
        }
    }
}
