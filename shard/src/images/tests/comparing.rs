//! Comparing replicas by their digests, and measuring the recall of searches.

use bytes::Bytes;
use omma_proto::internal::v1::DeleteRecords;
use omma_proto::internal::v1::image_command::Command;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;

use super::{History, UID, apply, open, put, seed, unit};
use crate::group::state_machine::{CommittedEntry, StateMachine};
use crate::images::ImageState;
use crate::images::apply::command::encode;
use crate::images::apply::digest_history::compare;
use crate::images::read::recall::{AnsweredQuery, Recall};

/// Applies a log in chunks of random lengths, as replicas do.
fn apply_in_chunks(state: &ImageState, log: &[(u64, Command)], rng: &mut StdRng) {
    let mut rest = log;
    while !rest.is_empty() {
        let (chunk, after) = rest.split_at(rng.random_range(1..=rest.len().min(40)));
        let entry = |(index, command): &(u64, Command)| CommittedEntry {
            index: *index,
            command: Some(encode("", UID, command.clone())),
        };
        state.apply(chunk.iter().map(entry).collect(), Bytes::from_static(b"raft")).unwrap();
        rest = after;
    }
}

#[test]
fn replicas_are_compared_at_equal_indexes() {
    let mut rng = StdRng::seed_from_u64(seed());
    let dirs: Vec<TempDir> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let states: Vec<ImageState> = dirs.iter().map(open).collect();
    let mut history = History::new(rng.random());
    let log: Vec<_> = (0..300).map(|_| history.next()).collect();
    apply_in_chunks(&states[0], &log, &mut rng);
    // It is behind, and is compared at the newest index that both have reached.
    apply_in_chunks(&states[1], &log[..200], &mut rng);
    assert_eq!(compare(&states[0].digest_history(), &states[1].digest_history()), Some((192, true)));
    apply_in_chunks(&states[1], &log[200..], &mut rng);
    assert_eq!(compare(&states[0].digest_history(), &states[1].digest_history()), Some((300, true)));

    // One image gets another embedding.
    let mut other = log.clone();
    let changed = other.iter().position(|(index, command)| *index > 130 && matches!(command, Command::Put(_))).unwrap();
    other[changed].1 = put(&[("odd".to_owned(), unit(&mut rng))]);
    apply_in_chunks(&states[2], &other[..250], &mut rng);
    assert_eq!(compare(&states[0].digest_history(), &states[2].digest_history()), Some((192, false)));
}

#[test]
fn recall_counts_missed_images_but_not_later_changes() {
    let mut rng = StdRng::seed_from_u64(seed());
    let dir = tempfile::tempdir().unwrap();
    let state = open(&dir);
    let items: Vec<_> = (0..200).map(|i| (format!("i{i}"), unit(&mut rng))).collect();
    apply(&state, 1, put(&items));
    let query = unit(&mut rng);
    let hits = state.search(UID, &query, 10, false).unwrap();
    let answered = AnsweredQuery { uid: UID, vector: 1, query, k: 10, hits, applied: 1 };
    let measured = |answered: &AnsweredQuery| state.recall(answered, || true).unwrap().unwrap();
    assert_eq!(measured(&answered), Recall { expected: 10, found: 10 });
    let mut worse = answered.clone();
    worse.hits.remove(3);
    assert_eq!(measured(&worse), Recall { expected: 10, found: 9 });
    assert_eq!(state.recall(&answered, || false).unwrap(), None);

    let ids = vec![answered.hits[0].id.clone()];
    apply(&state, 2, Command::Delete(DeleteRecords { ids, ..Default::default() }));
    apply(&state, 3, put(&[("new".to_owned(), answered.query.clone())]));
    assert_eq!(measured(&answered), Recall { expected: 9, found: 9 });
}
