//! What is known and decided about an image's duplicates: the built-in fields `omma.duplicates` and `omma.matches`, and the
//! attributes by which filters find them.

use bytes::Bytes;
use omma_proto::attributes::{boolean, integer, string, strings};
use omma_proto::internal::v1::{DuplicateChange, DuplicateState, Matches};
use omma_proto::v1::{Decision, DuplicateKind, SkipReason};
use prost::Message;

use crate::file_attributes::Attributes;
use crate::limits::MAX_SEPARATIONS;
use crate::schema::built_in::{DUPLICATES, MATCHES};
use crate::schema::values::{self, Values};

/// The id of the image's group.
pub const GROUP: &str = "omma.duplicates.group";
/// How an image relates to its representative: see [`name_of`].
pub const KIND: &str = "omma.duplicates.kind";
/// Of a representative: the kinds of the other images of its group.
pub const KINDS: &str = "omma.duplicates.kinds";
/// The image is marked as hidden. [`super::hidden`] decides whether it actually is.
pub const HIDDEN: &str = "omma.duplicates.hidden";
/// Of a hidden image: the [`PICTURE`] that it refers to.
pub const STAND_IN: &str = "omma.duplicates.stand_in";
/// Of an image in a group that is not hidden: see `Membership.picture`.
pub const PICTURE: &str = "omma.duplicates.picture";
/// A job has found copies of the image.
pub const MATCHED: &str = "omma.duplicates.matched";
/// The number of the [`SkipReason`] for which the next job looks at the image again.
pub const SKIPPED: &str = "omma.duplicates.skipped";

/// Most of `Membership.plain_copies`.
pub const MAX_PLAIN_COPIES: usize = 8;

/// Whether an attribute says what the last job has found. That may be of images that are gone.
pub fn is_finding(attribute: &str) -> bool {
    attribute.starts_with("omma.duplicates.") && attribute != HIDDEN
}

/// A kind as an attribute has it, such as `same_image`.
pub fn name_of(kind: DuplicateKind) -> String {
    kind.as_str_name().trim_start_matches("DUPLICATE_KIND_").to_lowercase()
}

/// The state among the values of an image. One that cannot be read counts as absent.
pub fn read(values: &Values) -> DuplicateState {
    DuplicateState::decode(values::attributes_value(values, DUPLICATES).payload).unwrap_or_default()
}

/// The inverse of [`read`].
pub fn to_value(state: &DuplicateState) -> Bytes {
    let mut attributes = Attributes::new();
    let is_hidden = state.decision() == Decision::Hidden;
    let mut add = |name: &str, value: Option<_>| attributes.extend(value.map(|value| (name.to_owned(), value)));
    add(HIDDEN, is_hidden.then(|| boolean(true)));
    add(STAND_IN, is_hidden.then(|| integer(state.kept_copy)));
    if let Some(membership) = &state.membership {
        let kind = membership.relation.as_ref().map(|own| {
            if membership.is_twin {
                DuplicateKind::Identical
            } else {
                own.kind()
            }
        });
        add(KIND, kind.map(|kind| string(name_of(kind))));
        add(KINDS, kind.is_none().then(|| strings(membership.kinds().map(name_of))));
        add(GROUP, Some(string(&membership.group_id)));
        add(PICTURE, (!is_hidden).then(|| integer(membership.picture)));
    }
    values::of_attributes(attributes, state.encode_to_vec().into())
}

/// The matches among the values of an image.
pub fn read_matches(values: &Values) -> Matches {
    Matches::decode(values::attributes_value(values, MATCHES).payload).unwrap_or_default()
}

/// The inverse of [`read_matches`].
pub fn matches_value(matches: &Matches) -> Bytes {
    let matched = (!matches.matches.is_empty()).then(|| (MATCHED.to_owned(), boolean(true)));
    let is_skipped = matches.skip_reason() != SkipReason::Unspecified;
    let skipped = is_skipped.then(|| (SKIPPED.to_owned(), integer(i64::from(matches.skip_reason))));
    values::of_attributes(
        matched.into_iter().chain(skipped).collect(),
        matches.encode_to_vec().into(),
    )
}

/// The state after a change.
pub fn changed(mut state: DuplicateState, change: &DuplicateChange) -> DuplicateState {
    if change.reset {
        state = DuplicateState {
            membership: state.membership,
            ..DuplicateState::default()
        };
    }
    if let Some(membership) = &change.membership {
        state.membership = Some(membership.clone()).filter(|membership| !membership.group_id.is_empty());
    }
    if let Some(decision) = change
        .decision
        .filter(|_| state.membership.is_some() || change.decision() == Decision::Unspecified)
    {
        (state.decision, state.kept_copy) = (decision, change.kept_copy);
    }
    if !change.separation.is_empty() {
        state.membership.take_if(|membership| membership.relation.is_some());
        if state.membership.is_none() || state.decision() == Decision::Hidden {
            state.set_decision(Decision::Unspecified);
        }
        if !state.separations.contains(&change.separation) && state.separations.len() < MAX_SEPARATIONS {
            state.separations.push(change.separation.clone());
        }
    }
    // It may have been hidden after a job had read it.
    if state.membership.is_none() && state.decision() == Decision::Hidden {
        state.set_decision(Decision::Unspecified);
    }
    if state.decision() != Decision::Hidden {
        state.kept_copy = 0;
    }
    state
}

#[cfg(test)]
mod tests {
    use omma_proto::internal::v1::Membership;

    use super::*;
    use crate::duplicates::relation::identical;

    fn member() -> DuplicateChange {
        let membership = Membership {
            group_id: "a".into(),
            relation: Some(identical()),
            picture: 7,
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
            kept_copy: 9,
            ..Default::default()
        }
    }

    fn attributes(changes: &[DuplicateChange]) -> Vec<String> {
        let state = changes.iter().fold(DuplicateState::default(), changed);
        let values = Values::from([(DUPLICATES, to_value(&state))]);
        assert_eq!(read(&values), state);
        values::attributes_value(&values, DUPLICATES)
            .attributes
            .into_keys()
            .collect()
    }

    #[test]
    fn only_an_image_in_a_group_is_hidden_and_then_stands_in_for_none() {
        assert!(attributes(&[hide()]).is_empty());
        assert_eq!(attributes(&[member()]), [GROUP, KIND, PICTURE]);
        assert_eq!(attributes(&[member(), hide()]), [GROUP, HIDDEN, KIND, STAND_IN]);
        let leave = DuplicateChange {
            membership: Some(Membership::default()),
            ..Default::default()
        };
        let separate = DuplicateChange {
            separation: "s".into(),
            ..Default::default()
        };
        for last in [leave, separate] {
            assert!(attributes(&[member(), hide(), last]).is_empty());
        }
        assert_eq!(
            attributes(&[
                member(),
                hide(),
                DuplicateChange {
                    reset: true,
                    ..Default::default()
                }
            ]),
            [GROUP, KIND, PICTURE]
        );
    }

    #[test]
    fn an_image_about_which_nothing_is_known_has_no_value() {
        assert!(to_value(&DuplicateState::default()).is_empty());
    }
}
