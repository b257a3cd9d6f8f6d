//! Recognizes retries of requests that were already executed. This module does no I/O.
//!
//! Each attempt of a request stores its result, called an *outcome*. A retry is usually an identical command, which the
//! request's fingerprint identifies. After resharding, however, the coordinator may split the request across groups
//! differently. Each image is then looked up separately, by its own fingerprint (see
//! [`super::command::image_fingerprints`]).
//!
//! Resharding moves hash slots, with their images, between groups. The receiving group also *imports* the outcomes of
//! the requests that wrote those images. An outcome is *partial* if its command had only some of the request's images.

use std::collections::{BTreeMap, HashSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use omma_cluster::reports::ImageReports;
use omma_proto::v1::WriteEffect;
use omma_proto_internal::v1::image_command::Command;
use omma_proto_internal::v1::{ImageOutcome, ImageRejection, RecordDetails, StoredOutcome};
use prost::Message;

use super::command::{MAX_RECORDS_PER_COMMAND, decode_outcome, rejection_outcome};

/// Number of stored outcomes at which a request ID stops accepting new images.
const MAX_OUTCOMES: usize = 1024;
/// A request ID stops accepting new images once its stored outcomes list more image fingerprints than this in total.
/// The limit exceeds the size of a command, because an image can appear in the outcomes of several attempts.
const MAX_IMAGE_FINGERPRINTS: usize = 2 * MAX_RECORDS_PER_COMMAND;

/// The effect of a request on one image, as the number of a [`WriteEffect`].
pub(in crate::images) type Effect = i32;

/// Compares a request with the `earlier_outcomes` that have the same request ID.
///
/// Returns `Break` with an encoded outcome if nothing is left to execute. This is the original outcome if the request
/// is an exact retry, or a rejection if the ID belongs to a different request.
///
/// Otherwise returns `Continue` with the known effect on each image, or `None` for an image that is new. The list is
/// empty if there are no stored outcomes.
///
/// An unknown image normally means that a different request is reusing the ID. There are two exceptions:
///
/// - `may_be_new` returns `true` for the image, for example because it belonged to another group during the first
///   attempt.
/// - Every stored outcome covers only some of the request, or was imported from another group. This group may then not
///   have received all of its images yet.
pub(super) fn match_earlier_attempts(
    earlier_outcomes: &[StoredOutcome],
    fingerprint: &Bytes,
    image_fingerprints: &[u64],
    may_be_new: impl Fn(u64) -> bool,
) -> ControlFlow<Bytes, Vec<Option<Effect>>> {
    if earlier_outcomes.is_empty() {
        return ControlFlow::Continue(Vec::new());
    }
    if let Some(original) = earlier_outcomes
        .iter()
        .find(|outcome| outcome.fingerprint == fingerprint)
    {
        return ControlFlow::Break(original.outcome.clone());
    }

    // Without these limits, a client could keep adding images under one request ID forever.
    let fingerprint_count: usize = earlier_outcomes
        .iter()
        .map(|outcome| outcome.image_fingerprints.len())
        .sum();
    let has_room = earlier_outcomes.len() < MAX_OUTCOMES && fingerprint_count <= MAX_IMAGE_FINGERPRINTS;
    // Only imported outcomes have a nonzero `position`, which numbers them within their import command.
    let is_imported = |outcome: &StoredOutcome| outcome.position > 0;
    let accepts_new_images = has_room
        && earlier_outcomes
            .iter()
            .all(|outcome| is_imported(outcome) || outcome.is_partial);

    let effects = known_effects(earlier_outcomes, image_fingerprints);
    let is_same_request = image_fingerprints
        .iter()
        .zip(&effects)
        .all(|(image_fingerprint, effect)| effect.is_some() || accepts_new_images || may_be_new(*image_fingerprint));
    if is_same_request && !image_fingerprints.is_empty() {
        ControlFlow::Continue(effects)
    } else {
        ControlFlow::Break(
            rejection_outcome(ImageRejection::RequestIdReused)
                .encode_to_vec()
                .into(),
        )
    }
}

/// For each of `image_fingerprints`, the effect that the `earlier_outcomes` record for it, if any.
pub(in crate::images) fn known_effects(
    earlier_outcomes: &[StoredOutcome],
    image_fingerprints: &[u64],
) -> Vec<Option<Effect>> {
    let attempts: Vec<_> = earlier_outcomes.iter().filter_map(fingerprints_and_effects).collect();
    let find_effect = |image_fingerprint: &u64| {
        attempts.iter().find_map(|(attempt_fingerprints, effects)| {
            let position = attempt_fingerprints
                .iter()
                .position(|candidate| candidate == image_fingerprint)?;
            effects.get(position).copied()
        })
    };
    image_fingerprints.iter().map(find_effect).collect()
}

/// Merges the reports in the `earlier_outcomes` with those that the `remaining` command carries. If an image appears in
/// both, the stored report takes precedence.
pub(in crate::images) fn merge_reports(
    earlier_outcomes: &[StoredOutcome],
    remaining: Option<&Command>,
) -> ImageReports {
    let mut reports = match remaining {
        Some(Command::Upsert(upsert)) => ImageReports::from_records(&upsert.records),
        _ => ImageReports::default(),
    };
    for attempt in earlier_outcomes {
        reports.merge(decode_outcome(&attempt.outcome));
    }
    reports
}

/// The per-image details in the `earlier_outcomes`, such as why an image was not written, by image ID.
pub(in crate::images) fn merge_image_details(earlier_outcomes: &[StoredOutcome]) -> BTreeMap<String, RecordDetails> {
    earlier_outcomes
        .iter()
        .flat_map(|attempt| decode_outcome(&attempt.outcome).details)
        .collect()
}

/// The IDs of the images that `command` writes. Empty for any command other than an upsert.
pub(super) fn written_ids(command: &Command) -> HashSet<String> {
    match command {
        Command::Upsert(upsert) => upsert.records.iter().map(|record| record.id.clone()).collect(),
        _ => HashSet::new(),
    }
}

/// The image fingerprints of an attempt and the effect on each image, or `None` if its outcome cannot be decoded.
fn fingerprints_and_effects(attempt: &StoredOutcome) -> Option<(&[u64], Vec<Effect>)> {
    let outcome = ImageOutcome::decode(attempt.outcome.clone()).ok()?;
    Some((attempt.image_fingerprints.as_slice(), outcome.effects))
}

/// Removes the images with a known effect from `command`. Returns `None` if no image is left.
pub(super) fn remaining_command(mut command: Command, earlier_effects: &[Option<Effect>]) -> Option<Command> {
    if !earlier_effects.is_empty() && earlier_effects.iter().all(Option::is_some) {
        return None;
    }

    match &mut command {
        Command::Upsert(upsert) => retain_new(&mut upsert.records, earlier_effects),
        Command::Delete(delete) => {
            retain_new(&mut delete.ids, earlier_effects);
            retain_new(&mut delete.versions, earlier_effects);
        }
        _ => {}
    }
    Some(command)
}

/// Removes `items[i]` if `earlier_effects[i]` is `Some`, that is, if an earlier attempt has handled that image.
fn retain_new<T>(items: &mut Vec<T>, earlier_effects: &[Option<Effect>]) {
    let mut effects = earlier_effects.iter();
    items.retain(|_| effects.next().is_none_or(Option::is_none));
}

/// Merges the known effects with the `outcome` of the [`remaining_command`], in the order of the original request.
pub(super) fn merge_outcomes(
    outcome: ImageOutcome,
    earlier_effects: &[Option<Effect>],
    is_delete: bool,
) -> ImageOutcome {
    if outcome.rejection() != ImageRejection::Unspecified || earlier_effects.iter().all(Option::is_none) {
        return outcome;
    }

    let mut new_effects = outcome.effects.into_iter();
    let effects: Vec<Effect> = earlier_effects
        .iter()
        .map(|effect| effect.or_else(|| new_effects.next()).unwrap_or_default())
        .collect();

    if is_delete {
        delete_outcome(effects)
    } else {
        ImageOutcome {
            effects,
            details: outcome.details,
            ..ImageOutcome::default()
        }
    }
}

/// Builds the outcome of a delete from its effect on each image, which is `Updated` if the image was deleted.
pub(super) fn delete_outcome(effects: Vec<Effect>) -> ImageOutcome {
    let deletions = effects.iter().filter(|effect| **effect == WriteEffect::Updated as i32);
    ImageOutcome {
        deleted_count: deletions.count() as u32,
        effects,
        ..ImageOutcome::default()
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow::{Break, Continue};

    use omma_proto_internal::v1::DeleteRecords;

    use super::*;

    /// Builds the stored outcomes of one request from `(fingerprint, image_fingerprints, effects)`.
    /// All outcomes but the first are marked as imported.
    fn outcomes(attempts: &[(u8, &[u64], &[WriteEffect])]) -> Vec<StoredOutcome> {
        let mut earlier_outcomes = Vec::new();
        for (position, (fingerprint, image_fingerprints, effects)) in (0..).zip(attempts) {
            let outcome = ImageOutcome {
                effects: effects.iter().map(|effect| *effect as i32).collect(),
                ..ImageOutcome::default()
            };
            earlier_outcomes.push(StoredOutcome {
                position,
                outcome: outcome.encode_to_vec().into(),
                fingerprint: vec![*fingerprint].into(),
                image_fingerprints: image_fingerprints.to_vec(),
                ..StoredOutcome::default()
            });
        }
        earlier_outcomes
    }

    type LookupResult = ControlFlow<Bytes, Vec<Option<Effect>>>;

    /// Looks up a request, treating image fingerprints of 100 or more as belonging to slots that moved to this group.
    fn look_up_request(
        earlier_outcomes: &[StoredOutcome],
        fingerprint: u8,
        image_fingerprints: &[u64],
    ) -> LookupResult {
        let may_be_new = |image_fingerprint: u64| image_fingerprint >= 100;
        match_earlier_attempts(
            earlier_outcomes,
            &vec![fingerprint].into(),
            image_fingerprints,
            may_be_new,
        )
    }

    fn id_reused() -> LookupResult {
        Break(
            rejection_outcome(ImageRejection::RequestIdReused)
                .encode_to_vec()
                .into(),
        )
    }

    fn is_exact_retry(found: LookupResult) -> bool {
        found.is_break() && found != id_reused()
    }

    #[test]
    fn retried_images_are_recognized_whichever_group_wrote_them() {
        use WriteEffect::{Created, Updated};
        // One request was split across two groups, whose slots have since been merged into one.
        let merged_outcomes = outcomes(&[(1, &[5, 6], &[Created, Updated]), (2, &[101], &[Updated])]);
        assert_eq!(look_up_request(&outcomes(&[]), 1, &[5]), Continue(vec![]));
        assert!(is_exact_retry(look_up_request(&merged_outcomes, 2, &[101])));
        let effects = |expected: &[WriteEffect]| {
            LookupResult::Continue(expected.iter().map(|effect| Some(*effect as i32)).collect())
        };
        assert_eq!(look_up_request(&merged_outcomes, 3, &[6]), effects(&[Updated]));
        assert_eq!(
            look_up_request(&merged_outcomes, 3, &[101, 5, 6]),
            effects(&[Updated, Created, Updated])
        );
        assert_eq!(
            look_up_request(&merged_outcomes, 3, &[5, 102]),
            Continue(vec![Some(Created as i32), None]),
            "the slot of 102 moved here, so the image may be new"
        );
        assert_eq!(
            look_up_request(&merged_outcomes, 3, &[5, 7]),
            id_reused(),
            "the slot of 7 never moved"
        );
        assert_eq!(look_up_request(&merged_outcomes, 3, &[7]), id_reused());
    }

    #[test]
    fn a_partial_request_does_not_grow_forever() {
        let partial = |image_fingerprints: Vec<u64>| StoredOutcome {
            is_partial: true,
            image_fingerprints,
            ..StoredOutcome::default()
        };
        assert_eq!(look_up_request(&[partial(vec![5])], 2, &[7]), Continue(vec![None]));
        assert_eq!(
            look_up_request(&vec![partial(vec![5]); MAX_OUTCOMES], 2, &[7]),
            id_reused()
        );
        assert_eq!(
            look_up_request(&[partial(vec![5; MAX_IMAGE_FINGERPRINTS + 1])], 2, &[7]),
            id_reused()
        );
    }

    #[test]
    fn imported_outcomes_do_not_block_other_images_of_the_same_request() {
        use WriteEffect::{Created, Updated};
        // Image 5 was imported with its slot before this group wrote image 7 of the same request.
        let original = outcomes(&[(1, &[5], &[Created])]).remove(0);
        let mut imported = vec![StoredOutcome {
            position: 1,
            ..original.clone()
        }];
        assert_eq!(look_up_request(&imported, 2, &[7]), Continue(vec![None]));
        assert_eq!(
            look_up_request(&imported, 2, &[5, 7]),
            Continue(vec![Some(Created as i32), None])
        );
        imported.push(StoredOutcome {
            fingerprint: vec![2].into(),
            image_fingerprints: vec![7],
            ..original
        });
        assert!(is_exact_retry(look_up_request(&imported, 2, &[7])));
        assert_eq!(
            look_up_request(&imported, 3, &[9]),
            id_reused(),
            "this group has executed its part"
        );
        assert_eq!(
            look_up_request(&outcomes(&[(1, &[5], &[Updated])]), 2, &[7]),
            id_reused()
        );
    }

    #[test]
    fn only_new_images_are_executed_and_effects_keep_the_request_order() {
        let ids = |command| match command {
            Command::Delete(DeleteRecords { ids, .. }) => ids,
            other => panic!("{other:?}"),
        };
        let delete = Command::Delete(DeleteRecords {
            ids: vec!["a".into(), "b".into(), "c".into()],
            ..Default::default()
        });
        let deleted = WriteEffect::Updated as i32;
        let stale = WriteEffect::Stale as i32;
        let earlier_effects = [None, Some(deleted), None];
        assert_eq!(
            ids(remaining_command(delete.clone(), &earlier_effects).unwrap()),
            ["a", "c"]
        );
        assert!(remaining_command(delete, &[Some(1); 3]).is_none());
        let merged = merge_outcomes(delete_outcome(vec![stale, deleted]), &earlier_effects, true);
        assert_eq!(
            (merged.deleted_count, merged.effects),
            (2, vec![stale, deleted, deleted])
        );
        let rejection = ImageOutcome {
            rejection: ImageRejection::SlotsMoved.into(),
            ..ImageOutcome::default()
        };
        assert_eq!(merge_outcomes(rejection.clone(), &earlier_effects, true), rejection);
    }
}
