//! Recognizes retries of requests that were already executed. This module does no I/O.
//!
//! Each attempt of a request stores its result, called an *outcome*. A retry is usually an identical command, which the
//! request's fingerprint identifies. After resharding, however, the coordinator may split the request across groups
//! differently. Each image is then looked up separately, by its own fingerprint (see
//! [`super::command::image_fingerprints`]). An outcome lists these per-image fingerprints as its *parts*.

use std::collections::{BTreeMap, HashSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{ImageOutcome, ImageRejection, RecordDetails, StoredOutcome};
use omma_proto::v1::DuplicatesOfImage;
use prost::Message;

use super::command::{MAX_RECORDS_PER_COMMAND, decode_outcome, rejection_outcome};

/// Number of stored outcomes at which a request ID stops accepting new images.
const MAX_OUTCOMES: usize = 1024;
/// Total number of parts in its stored outcomes above which a request ID stops accepting new images. It exceeds the
/// size of a command, because an image can appear in the outcomes of several attempts.
const MAX_PARTS: usize = 2 * MAX_RECORDS_PER_COMMAND;

/// The effect of a request on one image: a `WriteEffect` for a write; for a delete, 1 if the image existed and 0
/// otherwise.
pub(in crate::images) type Effect = i32;

/// Compares a request with the `stored` outcomes that have the same request ID.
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
    stored: &[StoredOutcome],
    fingerprint: &Bytes,
    parts: &[u64],
    may_be_new: impl Fn(u64) -> bool,
) -> ControlFlow<Bytes, Vec<Option<Effect>>> {
    if stored.is_empty() {
        return ControlFlow::Continue(Vec::new());
    }
    if let Some(original) = stored.iter().find(|outcome| outcome.fingerprint == fingerprint) {
        return ControlFlow::Break(original.outcome.clone());
    }

    // Without these limits, a client could keep adding images under one request ID forever.
    let stored_parts: usize = stored.iter().map(|outcome| outcome.image_fingerprints.len()).sum();
    let has_room = stored.len() < MAX_OUTCOMES && stored_parts <= MAX_PARTS;
    let is_imported = |outcome: &StoredOutcome| outcome.position > 0;
    let accepts_new_images = has_room && stored.iter().all(|outcome| is_imported(outcome) || outcome.is_partial);

    let effects = known_effects(stored, parts);
    let is_same_request = parts
        .iter()
        .zip(&effects)
        .all(|(part, effect)| effect.is_some() || accepts_new_images || may_be_new(*part));
    if is_same_request && !parts.is_empty() {
        ControlFlow::Continue(effects)
    } else {
        ControlFlow::Break(
            rejection_outcome(ImageRejection::RequestIdReused)
                .encode_to_vec()
                .into(),
        )
    }
}

/// For each of `parts`, the effect that the `stored` outcomes record for it, if any.
pub(in crate::images) fn known_effects(stored: &[StoredOutcome], parts: &[u64]) -> Vec<Option<Effect>> {
    let attempts: Vec<_> = stored.iter().filter_map(parts_and_effects).collect();
    let find_effect = |part: &u64| {
        attempts.iter().find_map(|(known_parts, effects)| {
            let position = known_parts.iter().position(|known| known == part)?;
            effects.get(position).copied()
        })
    };
    parts.iter().map(find_effect).collect()
}

/// Merges the duplicates reported by the `stored` outcomes with those found for the images in the `remaining` command.
///
/// The result is sorted by image ID. If an image appears in both, the stored report takes precedence.
pub(in crate::images) fn merge_duplicates(
    stored: &[StoredOutcome],
    remaining: Option<&Command>,
) -> Vec<DuplicatesOfImage> {
    let records = if let Some(Command::Upsert(upsert)) = remaining {
        &upsert.records[..]
    } else {
        &[]
    };
    let new = records
        .iter()
        .filter(|record| !record.duplicates.is_empty() || record.duplicates_incomplete)
        .map(|record| DuplicatesOfImage {
            id: record.id.clone(),
            duplicates: record.duplicates.clone(),
            incomplete: record.duplicates_incomplete,
        });
    let known = stored
        .iter()
        .flat_map(|attempt| decode_outcome(&attempt.outcome).duplicates);

    let by_id: BTreeMap<_, _> = new.chain(known).map(|found| (found.id.clone(), found)).collect();
    by_id.into_values().collect()
}

/// The per-image details in the `stored` outcomes, such as why an image was not written, by image ID.
pub(in crate::images) fn record_details(stored: &[StoredOutcome]) -> BTreeMap<String, RecordDetails> {
    stored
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

/// The parts of a stored outcome and the effect on each, or `None` if the outcome cannot be decoded.
fn parts_and_effects(stored: &StoredOutcome) -> Option<(&[u64], Vec<Effect>)> {
    let outcome = ImageOutcome::decode(stored.outcome.clone()).ok()?;
    // An upsert fills only `effects`, and a delete fills only `existed`.
    let mut effects = outcome.effects;
    effects.extend(outcome.existed.into_iter().map(Effect::from));
    Some((stored.image_fingerprints.as_slice(), effects))
}

/// Removes the images with a `known` effect from `command`. Returns `None` if no image is left.
pub(super) fn remaining_command(mut command: Command, known: &[Option<Effect>]) -> Option<Command> {
    if !known.is_empty() && known.iter().all(Option::is_some) {
        return None;
    }

    match &mut command {
        Command::Upsert(upsert) => retain_new(&mut upsert.records, known),
        Command::Delete(delete) => {
            retain_new(&mut delete.ids, known);
            retain_new(&mut delete.versions, known);
        }
        _ => {}
    }
    Some(command)
}

/// Keeps the items whose position has no effect in `known`, including any beyond its end.
fn retain_new<T>(items: &mut Vec<T>, known: &[Option<Effect>]) {
    let mut effects = known.iter();
    items.retain(|_| effects.next().is_none_or(Option::is_none));
}

/// Merges the `known` effects with the `outcome` of the [`remaining_command`], in the order of the original request.
pub(super) fn merge_outcomes(outcome: ImageOutcome, known: &[Option<Effect>], is_delete: bool) -> ImageOutcome {
    if outcome.rejection() != ImageRejection::Unspecified || known.iter().all(Option::is_none) {
        return outcome;
    }

    let mut new_effects = outcome
        .effects
        .into_iter()
        .chain(outcome.existed.into_iter().map(Effect::from));
    let effects: Vec<Effect> = known
        .iter()
        .map(|effect| effect.or_else(|| new_effects.next()).unwrap_or_default())
        .collect();

    if is_delete {
        delete_outcome(effects.into_iter().map(|effect| effect != 0).collect())
    } else {
        ImageOutcome {
            effects,
            details: outcome.details,
            ..ImageOutcome::default()
        }
    }
}

/// Builds the outcome of a delete from whether each image existed.
pub(super) fn delete_outcome(existed: Vec<bool>) -> ImageOutcome {
    let deleted_count = existed.iter().filter(|found| **found).count() as u32;
    ImageOutcome {
        deleted_count,
        existed,
        ..ImageOutcome::default()
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow::{Break, Continue};

    use omma_proto::internal::v1::DeleteRecords;
    use omma_proto::v1::WriteEffect;

    use super::*;

    /// Builds the stored outcomes of one request from `(fingerprint, parts, effects)`. All but the first are imported.
    fn outcomes(attempts: &[(u8, &[u64], &[WriteEffect])]) -> Vec<StoredOutcome> {
        let mut stored = Vec::new();
        for (position, (fingerprint, parts, effects)) in (0..).zip(attempts) {
            let outcome = ImageOutcome {
                effects: effects.iter().map(|effect| *effect as i32).collect(),
                ..ImageOutcome::default()
            };
            stored.push(StoredOutcome {
                position,
                outcome: outcome.encode_to_vec().into(),
                fingerprint: vec![*fingerprint].into(),
                image_fingerprints: parts.to_vec(),
                ..StoredOutcome::default()
            });
        }
        stored
    }

    type LookupResult = ControlFlow<Bytes, Vec<Option<Effect>>>;

    /// Looks up a request, treating the parts from 100 on as belonging to slots that moved here.
    fn look_up_request(stored: &[StoredOutcome], fingerprint: u8, parts: &[u64]) -> LookupResult {
        match_earlier_attempts(stored, &vec![fingerprint].into(), parts, |part| part >= 100)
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
    fn parts_are_known_whichever_group_executed_them() {
        use WriteEffect::{Created, Updated};
        // One request was split across two groups, whose slots have since been merged into one.
        let both = outcomes(&[(1, &[5, 6], &[Created, Updated]), (2, &[101], &[Updated])]);
        assert_eq!(look_up_request(&outcomes(&[]), 1, &[5]), Continue(vec![]));
        assert!(is_exact_retry(look_up_request(&both, 2, &[101])));
        let effects =
            |all: &[WriteEffect]| LookupResult::Continue(all.iter().map(|effect| Some(*effect as i32)).collect());
        assert_eq!(look_up_request(&both, 3, &[6]), effects(&[Updated]));
        assert_eq!(
            look_up_request(&both, 3, &[101, 5, 6]),
            effects(&[Updated, Created, Updated])
        );
        assert_eq!(
            look_up_request(&both, 3, &[5, 102]),
            Continue(vec![Some(Created as i32), None]),
            "the slot of 102 moved here, so the image may be new"
        );
        assert_eq!(
            look_up_request(&both, 3, &[5, 7]),
            id_reused(),
            "the slot of 7 never moved"
        );
        assert_eq!(look_up_request(&both, 3, &[7]), id_reused());
    }

    #[test]
    fn a_partial_request_does_not_grow_forever() {
        let partial = |parts: Vec<u64>| StoredOutcome {
            is_partial: true,
            image_fingerprints: parts,
            ..StoredOutcome::default()
        };
        assert_eq!(look_up_request(&[partial(vec![5])], 2, &[7]), Continue(vec![None]));
        assert_eq!(
            look_up_request(&vec![partial(vec![5]); MAX_OUTCOMES], 2, &[7]),
            id_reused()
        );
        assert_eq!(
            look_up_request(&[partial(vec![5; MAX_PARTS + 1])], 2, &[7]),
            id_reused()
        );
    }

    #[test]
    fn imported_outcomes_do_not_block_this_groups_own_part() {
        use WriteEffect::{Created, Updated};
        // Image 5 was imported with its slot before the part with image 7 was written.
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
    fn the_remaining_part_is_executed_and_merged_in_order() {
        let ids = |command| match command {
            Command::Delete(DeleteRecords { ids, .. }) => ids,
            other => panic!("{other:?}"),
        };
        let delete = Command::Delete(DeleteRecords {
            ids: vec!["a".into(), "b".into(), "c".into()],
            ..Default::default()
        });
        let known = [None, Some(1), None];
        assert_eq!(ids(remaining_command(delete.clone(), &known).unwrap()), ["a", "c"]);
        assert!(remaining_command(delete, &[Some(1); 3]).is_none());
        let merged = merge_outcomes(delete_outcome(vec![false, true]), &known, true);
        assert_eq!((merged.deleted_count, merged.existed), (2, vec![false, true, true]));
        let rejection = ImageOutcome {
            rejection: ImageRejection::SlotsMoved.into(),
            ..ImageOutcome::default()
        };
        assert_eq!(merge_outcomes(rejection.clone(), &known, true), rejection);
    }
}
