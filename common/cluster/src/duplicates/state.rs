//! The duplicate state of an image, which is stored in the built-in fields `omma.duplicates` and `omma.matches`, and
//! the attributes that expose it to filters.
//!
//! A duplicate group consists of a *representative* image and its duplicates. A user can hide a member, so that another
//! member, its *kept copy*, is shown in its place. A *separation* is a user's decision that images are not duplicates.
//!
//! Groups are formed by a background job, the *duplicates job*. It first stores each image's *matches*, the other
//! images that it has verified to be duplicates, and then builds the groups from those matches.

use bytes::Bytes;
use omma_common::file_attributes::Attributes;
use omma_common::limits::MAX_SEPARATIONS;
use omma_proto::attributes::{boolean, integer, string, strings};
use omma_proto::v1::{Decision, DuplicateKind, Relation, SkipReason};
use omma_proto_internal::v1::{DuplicateChange, DuplicateState, Matches, Membership};
use prost::Message;

use crate::schema::built_in::{DUPLICATE_MATCHES, DUPLICATES};
use crate::schema::values::{self, Values};

/// The ID of the image's duplicate group.
pub const GROUP_ATTRIBUTE: &str = "omma.duplicates.group";
/// How the image relates to its group's representative. See [`kind_name`].
pub const KIND_ATTRIBUTE: &str = "omma.duplicates.kind";
/// Set on a representative: the kinds of duplicates in its group.
pub const MEMBER_KINDS_ATTRIBUTE: &str = "omma.duplicates.kinds";
/// Set on the frames and pages of a file in a group: whether this one stands for the file. See [`is_lead`].
pub const LEAD_ATTRIBUTE: &str = "omma.duplicates.lead";
/// The image is marked as hidden. [`super::hidden`] decides whether a particular read omits it.
pub const HIDDEN_ATTRIBUTE: &str = "omma.duplicates.hidden";
/// Set on a hidden image: the [`CONTENT_KEY_ATTRIBUTE`] of its kept copy.
pub const KEPT_COPY_ATTRIBUTE: &str = "omma.duplicates.kept_copy";
/// Set on a visible group member: a hash of its content, by which hidden images refer to it.
pub const CONTENT_KEY_ATTRIBUTE: &str = "omma.duplicates.content_key";
/// A job has found copies of the image.
pub const HAS_MATCHES_ATTRIBUTE: &str = "omma.duplicates.matched";
/// The numeric [`SkipReason`] for which a job skipped the image. The next job processes it again.
pub const SKIP_REASON_ATTRIBUTE: &str = "omma.duplicates.skipped";

/// The maximum length of `Membership.unedited_copies`, which lists the group members that differ from an image only in
/// size and compression.
pub const MAX_UNEDITED_COPIES: usize = 8;

/// Whether an attribute holds a result of the last duplicates job. Such results may refer to deleted images.
pub fn is_duplicate_detection_attribute(attribute: &str) -> bool {
    attribute.starts_with("omma.duplicates.") && attribute != HIDDEN_ATTRIBUTE
}

/// Returns the attribute value for a kind of duplicate, such as `same_image`.
pub fn kind_name(kind: DuplicateKind) -> String {
    kind.as_str_name().trim_start_matches("DUPLICATE_KIND_").to_lowercase()
}

/// Whether a membership is that of a *lead*: the frame or page that stands for its file in the listed group.
pub fn is_lead(membership: &Membership) -> bool {
    membership.group_id == membership.file_group_id
}

/// Whether the video or document with the membership `kept` shows all that the one with `hidden` does, so that it can
/// be its kept copy. Both must be in one group.
pub fn can_replace_file(kept: &Membership, hidden: &Membership) -> bool {
    let is_similar = |relation: &Relation| relation.kind() == DuplicateKind::SimilarShot;
    let lacks_content = |relation: &Relation| relation.kind() == DuplicateKind::PartOf && !relation.is_whole;
    let shows_less = (kept.relation.as_ref()).is_some_and(|relation| is_similar(relation) || lacks_content(relation));
    let shows_more = (hidden.relation.as_ref()).is_some_and(|relation| is_similar(relation) || relation.is_whole);
    kept.content_key == hidden.content_key || !(shows_less || shows_more)
}

/// Returns the kind of duplicate that a member counts as, or `None` for a representative. An image with the same bytes
/// as a higher-ranked member counts as identical, whatever its relation to the representative is.
pub fn kind_of(membership: &Membership) -> Option<DuplicateKind> {
    let relation = membership.relation.as_ref()?;
    Some(if membership.has_identical_copy {
        DuplicateKind::Identical
    } else {
        relation.kind()
    })
}

/// Reads the duplicate state from an image's field values. An undecodable state is treated as absent.
pub fn read(values: &Values) -> DuplicateState {
    DuplicateState::decode(values::decode_attributes(values, DUPLICATES).payload).unwrap_or_default()
}

/// Encodes the state as a field value, together with its filterable attributes.
pub fn encode_state(state: &DuplicateState) -> Bytes {
    let mut attributes = Attributes::new();
    let mut add = |name: &str, value| {
        attributes.insert(name.to_owned(), value);
    };

    let is_hidden = state.decision() == Decision::Hidden;
    if is_hidden {
        add(HIDDEN_ATTRIBUTE, boolean(true));
        add(KEPT_COPY_ATTRIBUTE, integer(state.kept_copy_key));
    }
    if let Some(membership) = &state.membership {
        match kind_of(membership) {
            Some(kind) => add(KIND_ATTRIBUTE, string(kind_name(kind))),
            None => add(MEMBER_KINDS_ATTRIBUTE, strings(membership.kinds().map(kind_name))),
        }
        if !membership.file_group_id.is_empty() {
            add(LEAD_ATTRIBUTE, boolean(is_lead(membership)));
        }
        add(GROUP_ATTRIBUTE, string(&membership.group_id));
        if !is_hidden {
            add(CONTENT_KEY_ATTRIBUTE, integer(membership.content_key));
        }
    }

    values::encode_attributes(attributes, state.encode_to_vec().into())
}

/// Reads the matches from an image's field values.
pub fn read_matches(values: &Values) -> Matches {
    Matches::decode(values::decode_attributes(values, DUPLICATE_MATCHES).payload).unwrap_or_default()
}

/// Encodes the matches as a field value, together with their filterable attributes.
pub fn encode_matches(matches: &Matches) -> Bytes {
    let mut attributes = Attributes::new();
    if !matches.matches.is_empty() {
        attributes.insert(HAS_MATCHES_ATTRIBUTE.to_owned(), boolean(true));
    }
    if matches.skip_reason() != SkipReason::Unspecified {
        attributes.insert(
            SKIP_REASON_ATTRIBUTE.to_owned(),
            integer(i64::from(matches.skip_reason)),
        );
    }
    values::encode_attributes(attributes, matches.encode_to_vec().into())
}

/// Applies `change` to `state`, and returns the new state.
pub fn apply_change(mut state: DuplicateState, change: &DuplicateChange) -> DuplicateState {
    // A reset clears the user's decisions and separations, but the image stays in its group.
    if change.reset {
        state = DuplicateState {
            membership: state.membership,
            ..DuplicateState::default()
        };
    }
    if let Some(membership) = &change.membership {
        // An empty group ID removes the image from its group.
        state.membership = if membership.group_id.is_empty() {
            None
        } else {
            Some(membership.clone())
        };
    }

    // Only a group member can be marked as kept or hidden. Clearing the decision (`Unspecified`) is always allowed.
    if let Some(decision) = change.decision
        && (state.membership.is_some() || change.decision() == Decision::Unspecified)
    {
        state.decision = decision;
        state.kept_copy_key = change.kept_copy_key;
    }

    if !change.separation.is_empty() {
        // The image leaves its group, unless it is the representative, which has no relation.
        state.membership.take_if(|membership| membership.relation.is_some());
        if state.membership.is_none() || state.decision() == Decision::Hidden {
            state.set_decision(Decision::Unspecified);
        }
        if !state.separations.contains(&change.separation) && state.separations.len() < MAX_SEPARATIONS {
            state.separations.push(change.separation.clone());
        }
    }

    // An image without a group must not stay hidden. This case arises if a user hides the image after the duplicates
    // job has read its state, and the job then removes the image from its group.
    if state.membership.is_none() && state.decision() == Decision::Hidden {
        state.set_decision(Decision::Unspecified);
    }
    if state.decision() != Decision::Hidden {
        state.kept_copy_key = 0;
    }
    state
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::duplicates::relation::identical;

    fn join_group() -> DuplicateChange {
        let membership = Membership {
            group_id: "a".into(),
            relation: Some(identical()),
            content_key: 7,
            ..Default::default()
        };
        DuplicateChange {
            membership: Some(membership),
            ..Default::default()
        }
    }

    fn hide() -> DuplicateChange {
        DuplicateChange {
            decision: Some(Decision::Hidden.into()),
            kept_copy_key: 9,
            ..Default::default()
        }
    }

    fn attributes(changes: &[DuplicateChange]) -> Vec<String> {
        let state = changes.iter().fold(DuplicateState::default(), apply_change);
        let values = Values::from([(DUPLICATES, encode_state(&state))]);
        assert_eq!(read(&values), state);
        values::decode_attributes(&values, DUPLICATES)
            .attributes
            .into_keys()
            .collect()
    }

    #[test]
    fn only_group_members_can_be_hidden_and_hidden_images_are_not_kept_copies() {
        assert!(attributes(&[hide()]).is_empty());
        assert_eq!(
            attributes(&[join_group()]),
            [CONTENT_KEY_ATTRIBUTE, GROUP_ATTRIBUTE, KIND_ATTRIBUTE]
        );
        assert_eq!(
            attributes(&[join_group(), hide()]),
            [GROUP_ATTRIBUTE, HIDDEN_ATTRIBUTE, KEPT_COPY_ATTRIBUTE, KIND_ATTRIBUTE]
        );
        let leave = DuplicateChange {
            membership: Some(Membership::default()),
            ..Default::default()
        };
        let separate = DuplicateChange {
            separation: "s".into(),
            ..Default::default()
        };
        for last_change in [leave, separate] {
            assert!(attributes(&[join_group(), hide(), last_change]).is_empty());
        }
        assert_eq!(
            attributes(&[
                join_group(),
                hide(),
                DuplicateChange {
                    reset: true,
                    ..Default::default()
                }
            ]),
            [CONTENT_KEY_ATTRIBUTE, GROUP_ATTRIBUTE, KIND_ATTRIBUTE]
        );
    }

    #[test]
    fn the_default_state_encodes_to_an_empty_value() {
        assert!(encode_state(&DuplicateState::default()).is_empty());
    }
}
