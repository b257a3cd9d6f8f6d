//! Tests idempotency: a retried request takes effect only once, until a command makes the group forget its outcome.
//!
//! The *table* is the keyspace of the node's key-value store in which a replica keeps its image records.

use omma_proto_internal::v1::ForgetOutcomes;
use omma_raft::LogIndex;

use super::*;

/// Applies `(request id, command)` pairs as one batch, starting at log index `first`.
fn apply_all(state: &ImageState, first: u64, requests: &[(&str, Command)]) -> Vec<ImageOutcome> {
    let entry = |(index, (id, command)): (u64, &(&str, Command))| CommittedEntry {
        index: LogIndex(index),
        command: Some(encode(id, UID, command.clone())),
    };
    let outcomes = state
        .apply((first..).zip(requests).map(entry).collect(), Bytes::new())
        .unwrap();
    outcomes.iter().map(decode_outcome).collect()
}

/// Sets the image `x` to the unit vector of `axis`.
fn set_x(axis: usize) -> Command {
    upsert(&[("x".to_owned(), (0..DIMENSION).map(|i| f32::from(i == axis)).collect())])
}

/// The axis that [`set_x`] last gave the image `x`.
fn axis_of_x(state: &ImageState) -> Option<usize> {
    state.embedding_of("x")?.iter().position(|value| *value == 1.0)
}

#[test]
fn a_retry_takes_effect_once_after_any_number_of_other_requests() {
    let dir = tempfile::tempdir().unwrap();
    let state = open(&dir);
    let first = apply_all(&state, 1, &[("r", set_x(1)), ("s", set_x(2))]);
    // Send more than 65,536 other requests, to show that outcomes are not evicted by count.
    let ids: Vec<String> = (0..66_000).map(|i| i.to_string()).collect();
    let others: Vec<_> = ids
        .iter()
        .map(|id| (&**id, Command::Delete(DeleteRecords::default())))
        .collect();
    apply_all(&state, 3, &others);
    assert_eq!(apply_all(&state, 66_003, &[("r", set_x(1))]), first[..1]);
    assert_eq!(axis_of_x(&state), Some(2));
}

fn forget(until_index: u64) -> (&'static str, Command) {
    ("", Command::ForgetOutcomes(ForgetOutcomes { until_index }))
}

/// Whether the table has any outcome or request ID entry.
fn stores_outcomes(state: &ImageState) -> bool {
    [b"q", b"u"]
        .iter()
        .any(|prefix| state.data().table.scan_prefix(*prefix).next().is_some())
}

/// The result must not depend on batch sizes, restarts, or whether a replica started from a snapshot.
#[test]
fn all_replicas_forget_a_request_at_the_same_index() {
    let first = ("r", set_x(1));
    let second = ("s", set_x(2));
    let log = [
        first.clone(),
        second.clone(),
        first.clone(),
        forget(1),
        second.clone(),
        first.clone(),
        second.clone(),
        forget(5),
        first,
        second,
    ];
    let [created, replaced] = [WriteEffect::Created, WriteEffect::Updated].map(|effect| vec![effect as i32]);
    let effects = [
        &created,
        &replaced,
        &created,
        &vec![],
        &replaced,
        &replaced,
        &replaced,
        &vec![],
        &replaced,
        &replaced,
    ];
    // The expected axis of `x` after each entry.
    let axes = [1, 2, 2, 2, 2, 1, 1, 1, 1, 2];
    for (split, by_snapshot) in (1..log.len()).flat_map(|split| [(split, false), (split, true)]) {
        let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let before = open(&dirs[0]);
        let mut outcomes = apply_all(&before, 1, &log[..split]);
        let snapshot = by_snapshot.then(|| before.snapshot().unwrap());
        drop(before);
        let state = open(&dirs[usize::from(by_snapshot)]);
        if let Some((raft, chunks)) = snapshot {
            state.install(raft, chunks).unwrap();
        }

        for position in split..log.len() {
            outcomes.extend(apply_all(&state, position as u64 + 1, &log[position..=position]));
            assert_eq!(
                axis_of_x(&state),
                Some(axes[position]),
                "entry {position}, split at {split}, snapshot: {by_snapshot}"
            );
        }
        assert_eq!(
            outcomes.iter().map(|outcome| &outcome.effects).collect::<Vec<_>>(),
            effects
        );
    }
}

#[test]
fn forgotten_outcomes_are_removed_from_the_table() {
    let dir = tempfile::tempdir().unwrap();
    let state = open(&dir);
    let ids: Vec<String> = (0..1_000).map(|i| i.to_string()).collect();
    apply_all(&state, 1, &ids.iter().map(|id| (&**id, set_x(1))).collect::<Vec<_>>());
    // The first request ID is used again, before its old outcome is removed.
    apply_all(&state, 1_001, &[forget(1_000), ("0", set_x(2)), ("", set_x(3))]);
    assert!(!state.has_outcomes_up_to(LogIndex(1_001)).unwrap() && state.has_outcomes_up_to(LogIndex(1_002)).unwrap());
    until("one outcome is left", || {
        state.data().table.scan_prefix(b"q").count() == 1
    });
    apply_all(&state, 1_004, &[("0", set_x(2)), forget(1_004)]);
    assert_eq!(axis_of_x(&state), Some(3));
    until("no outcome is left", || !stores_outcomes(&state));
}
