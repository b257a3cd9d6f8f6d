//! Recognises requests that were executed before. Pure.
//!
//! A retry is usually the same command. After slots have moved, the coordinator may split the request in another way. Then
//! each image is looked up separately.

use std::collections::{BTreeMap, HashSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{ImageOutcome, ImageRefusal, RecordRemark, StoredOutcome};
use omma_proto::v1::DuplicatesOfImage;
use prost::Message;

use super::command::{RECORDS_PER_COMMAND, decode_outcome, refused};

/// With so many outcomes, or images in them, a request gets no further images. Some images are in the outcomes of several tries.
const MAX_OUTCOMES: usize = 1024;
const MAX_PARTS: usize = 2 * RECORDS_PER_COMMAND;

/// The effect on one image: a put's effect, or whether a delete found it.
pub(in crate::images) type Effect = i32;

/// Looks up a request among the `stored` outcomes with its id. Returns its outcome if the whole request was executed,
/// or a refusal if its id belongs to another request. Otherwise returns the known effect on each image; `None`: the
/// image is new. Without stored outcomes, all are new.
///
/// `may_be_new` tells whether an image can be new although others of the request are known. All images can be new if
/// every outcome is partial or came with slots from other groups: this group may not have got all its part of the request yet.
pub(super) fn look_up(
    stored: &[StoredOutcome],
    fingerprint: &Bytes,
    parts: &[u64],
    may_be_new: impl Fn(u64) -> bool,
) -> ControlFlow<Bytes, Vec<Option<Effect>>> {
    if stored.is_empty() {
        return ControlFlow::Continue(Vec::new());
    }
    if let Some(whole) = stored.iter().find(|outcome| outcome.fingerprint == fingerprint) {
        return ControlFlow::Break(whole.outcome.clone());
    }
    let found = known_effects(stored, parts);
    // Otherwise a client could go on adding images under one id for ever.
    let has_room = stored.len() < MAX_OUTCOMES && stored.iter().map(|one| one.parts.len()).sum::<usize>() <= MAX_PARTS;
    let is_open = has_room && stored.iter().all(|outcome| outcome.position > 0 || outcome.is_partial);
    let is_explained = |part: &u64, effect: &Option<Effect>| effect.is_some() || is_open || may_be_new(*part);
    let explained = parts
        .iter()
        .zip(&found)
        .all(|(part, effect)| is_explained(part, effect));
    match explained && !parts.is_empty() {
        true => ControlFlow::Continue(found),
        false => ControlFlow::Break(refused(ImageRefusal::RequestIdReused).encode_to_vec().into()),
    }
}

/// The effect that the `stored` outcomes have for each of the `parts`.
pub(in crate::images) fn known_effects(stored: &[StoredOutcome], parts: &[u64]) -> Vec<Option<Effect>> {
    let known: Vec<_> = stored.iter().filter_map(effects).collect();
    let effect = |part: &u64| {
        known
            .iter()
            .find_map(|(parts, effects)| effects.get(parts.iter().position(|p| p == part)?).copied())
    };
    parts.iter().map(effect).collect()
}

/// The copies that the `stored` outcomes tell of, and those of the images that are put only `now`.
pub(in crate::images) fn duplicates(stored: &[StoredOutcome], now: Option<&Command>) -> Vec<DuplicatesOfImage> {
    let records = if let Some(Command::Put(put)) = now {
        &put.records[..]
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
    let known = stored.iter().flat_map(|one| decode_outcome(&one.outcome).duplicates);

    let by_id: BTreeMap<_, _> = new.chain(known).map(|found| (found.id.clone(), found)).collect();
    by_id.into_values().collect()
}

/// The remarks of the `stored` outcomes, by the ids of their images.
pub(in crate::images) fn remarks(stored: &[StoredOutcome]) -> BTreeMap<String, RecordRemark> {
    stored
        .iter()
        .flat_map(|one| decode_outcome(&one.outcome).remarks)
        .collect()
}

/// If the request `is_known`: the images of which the outcome of this command may tell. It must not repeat all earlier ones.
pub(super) fn ids(command: &Command, is_known: bool) -> Option<HashSet<String>> {
    let records = if let Command::Put(put) = command {
        &put.records[..]
    } else {
        &[]
    };
    is_known.then(|| records.iter().map(|record| record.id.clone()).collect())
}

/// The parts of a request, and the effect on each.
fn effects(stored: &StoredOutcome) -> Option<(&[u64], Vec<Effect>)> {
    let outcome = ImageOutcome::decode(stored.outcome.clone()).ok()?;
    let existed = outcome.existed.iter().map(|e| Effect::from(*e));
    Some((
        stored.parts.as_slice(),
        outcome.effects.iter().copied().chain(existed).collect(),
    ))
}

/// The part of a command whose effects are not `known`; `None` if all are.
pub(super) fn remaining(command: Command, known: &[Option<Effect>]) -> Option<Command> {
    if !known.is_empty() && known.iter().all(Option::is_some) {
        return None;
    }
    let mut is_new = known.iter().map(Option::is_none);
    let mut keep = || is_new.next().unwrap_or(true);
    Some(match command {
        Command::Put(mut put) => {
            put.records.retain(|_| keep());
            Command::Put(put)
        }
        Command::Delete(mut delete) => {
            let kept: Vec<bool> = delete.ids.iter().map(|_| keep()).collect();
            let (mut ids, mut versions) = (kept.iter(), kept.iter());
            delete.ids.retain(|_| *ids.next().unwrap_or(&true));
            delete.versions.retain(|_| *versions.next().unwrap_or(&true));
            Command::Delete(delete)
        }
        other => other,
    })
}

/// Merges the known effects with the outcome of the remaining part.
pub(super) fn merge_outcomes(outcome: ImageOutcome, known: &[Option<Effect>], is_delete: bool) -> ImageOutcome {
    if outcome.refusal() != ImageRefusal::Unspecified || known.iter().all(Option::is_none) {
        return outcome;
    }
    let mut new = outcome
        .effects
        .into_iter()
        .chain(outcome.existed.into_iter().map(Effect::from));
    let all: Vec<Effect> = known
        .iter()
        .map(|k| k.or_else(|| new.next()).unwrap_or_default())
        .collect();
    match is_delete {
        true => delete_outcome(all.into_iter().map(|e| e != 0).collect()),
        false => ImageOutcome {
            effects: all,
            remarks: outcome.remarks,
            ..ImageOutcome::default()
        },
    }
}

/// The outcome of a delete.
pub(super) fn delete_outcome(existed: Vec<bool>) -> ImageOutcome {
    let deleted_count = existed.iter().filter(|e| **e).count() as u32;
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
    use omma_proto::v1::PutEffect;

    use super::*;

    /// The outcomes of one request. The first is this group's own.
    fn outcomes(all: &[(u8, &[u64], &[PutEffect])]) -> Vec<StoredOutcome> {
        let outcome = |(position, (fingerprint, parts, effects)): (u32, &(u8, &[u64], &[PutEffect]))| {
            let effects = effects.iter().map(|e| *e as i32).collect();
            let outcome = ImageOutcome {
                effects,
                ..ImageOutcome::default()
            }
            .encode_to_vec()
            .into();
            let (fingerprint, parts) = (vec![*fingerprint].into(), parts.to_vec());
            StoredOutcome {
                position,
                outcome,
                fingerprint,
                parts,
                ..StoredOutcome::default()
            }
        };
        (0..).zip(all).map(outcome).collect()
    }

    type Found = ControlFlow<Bytes, Vec<Option<Effect>>>;

    fn look(stored: &[StoredOutcome], fingerprint: u8, parts: &[u64]) -> Found {
        look_up(stored, &vec![fingerprint].into(), parts, |part| part >= 100)
    }

    fn id_reused() -> Found {
        Break(refused(ImageRefusal::RequestIdReused).encode_to_vec().into())
    }

    fn is_known(found: Found) -> bool {
        found.is_break() && found != id_reused()
    }

    #[test]
    fn parts_are_known_whichever_group_executed_them() {
        use PutEffect::{Created, Replaced};
        // One request to two groups, whose slots are now in one.
        let both = outcomes(&[(1, &[5, 6], &[Created, Replaced]), (2, &[101], &[Replaced])]);
        assert_eq!(look(&outcomes(&[]), 1, &[5]), Continue(vec![]));
        assert!(is_known(look(&both, 2, &[101])));
        let effects = |all: &[PutEffect]| Found::Continue(all.iter().map(|e| Some(*e as i32)).collect());
        assert_eq!(look(&both, 3, &[6]), effects(&[Replaced]));
        assert_eq!(look(&both, 3, &[101, 5, 6]), effects(&[Replaced, Created, Replaced]));
        assert_eq!(
            look(&both, 3, &[5, 102]),
            Continue(vec![Some(Created as i32), None]),
            "102 came later"
        );
        assert_eq!(look(&both, 3, &[5, 7]), id_reused(), "7 was always here");
        assert_eq!(look(&both, 3, &[7]), id_reused());
    }

    #[test]
    fn a_partial_request_does_not_grow_for_ever() {
        let partial = |parts: Vec<u64>| StoredOutcome {
            is_partial: true,
            parts,
            ..StoredOutcome::default()
        };
        assert_eq!(look(&[partial(vec![5])], 2, &[7]), Continue(vec![None]));
        assert_eq!(look(&vec![partial(vec![5]); MAX_OUTCOMES], 2, &[7]), id_reused());
        assert_eq!(look(&[partial(vec![5; MAX_PARTS + 1])], 2, &[7]), id_reused());
    }

    #[test]
    fn imported_outcomes_do_not_block_this_groups_own_part() {
        use PutEffect::{Created, Replaced};
        // Image 5 came here with its slot, before the part with image 7 was written.
        let came = outcomes(&[(1, &[5], &[Created])]).remove(0);
        let mut imported = vec![StoredOutcome {
            position: 1,
            ..came.clone()
        }];
        assert_eq!(look(&imported, 2, &[7]), Continue(vec![None]));
        assert_eq!(look(&imported, 2, &[5, 7]), Continue(vec![Some(Created as i32), None]));
        imported.push(StoredOutcome {
            fingerprint: vec![2].into(),
            parts: vec![7],
            ..came
        });
        assert!(is_known(look(&imported, 2, &[7])));
        assert_eq!(
            look(&imported, 3, &[9]),
            id_reused(),
            "this group has executed its part"
        );
        assert_eq!(look(&outcomes(&[(1, &[5], &[Replaced])]), 2, &[7]), id_reused());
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
        assert_eq!(ids(remaining(delete.clone(), &known).unwrap()), ["a", "c"]);
        assert!(remaining(delete, &[Some(1); 3]).is_none());
        let whole = merge_outcomes(delete_outcome(vec![false, true]), &known, true);
        assert_eq!((whole.deleted_count, whole.existed), (2, vec![false, true, true]));
        let refused = ImageOutcome {
            refusal: ImageRefusal::SlotsMoved.into(),
            ..ImageOutcome::default()
        };
        assert_eq!(merge_outcomes(refused.clone(), &known, true), refused);
    }
}
