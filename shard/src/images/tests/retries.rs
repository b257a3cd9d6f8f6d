//! A retry takes effect once, until a command lets the group forget its request.

use omma_proto::internal::v1::ForgetOutcomes;

use super::*;

/// Applies commands with request ids from log index `first` on, all at once.
fn apply_all(state: &ImageState, first: u64, requests: &[(&str, Command)]) -> Vec<ImageOutcome> {
    let entry = |(index, (id, command)): (u64, &(&str, Command))| CommittedEntry {
        index,
        command: Some(encode(id, UID, command.clone())),
    };
    let outcomes = state
        .apply((first..).zip(requests).map(entry).collect(), Bytes::new())
        .unwrap();
    outcomes.iter().map(decode_outcome).collect()
}

/// Sets the image `x` to the unit vector of `axis`.
fn set_x(axis: usize) -> Command {
    put(&[("x".to_owned(), (0..DIMENSION).map(|i| f32::from(i == axis)).collect())])
}

fn axis_of_x(state: &ImageState) -> Option<usize> {
    state.embedding_of("x")?.iter().position(|value| *value == 1.0)
}

#[test]
fn a_retry_takes_effect_once_after_any_number_of_other_requests() {
    let dir = tempfile::tempdir().unwrap();
    let state = open(&dir);
    let first = apply_all(&state, 1, &[("r", set_x(1)), ("s", set_x(2))]);
    // More than the 65,536 that a group once kept.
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
    ("", Command::Forget(ForgetOutcomes { until_index }))
}

/// Whether the table has anything of outcomes.
fn stores_outcomes(state: &ImageState) -> bool {
    [b"q", b"u"]
        .iter()
        .any(|prefix| state.data().table.prefix(*prefix).next().is_some())
}

/// Replicas apply entries in chunks of different sizes, restart, and begin with snapshots.
#[test]
fn all_replicas_forget_a_request_at_the_same_index() {
    let (r, s) = (("r", set_x(1)), ("s", set_x(2)));
    let log = [
        r.clone(),
        s.clone(),
        r.clone(),
        forget(1),
        s.clone(),
        r.clone(),
        s.clone(),
        forget(5),
        r,
        s,
    ];
    let [created, replaced] = [PutEffect::Created, PutEffect::Replaced].map(|effect| vec![effect as i32]);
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
    let axes = [1, 2, 2, 2, 2, 1, 1, 1, 1, 2];
    for (split, by_snapshot) in (1..log.len()).flat_map(|split| [(split, false), (split, true)]) {
        let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let before = open(&dirs[0]);
        let mut outcomes = apply_all(&before, 1, &log[..split]);
        let snapshot = by_snapshot.then(|| before.snapshot().unwrap());
        drop(before);
        let state = open(&dirs[usize::from(by_snapshot)]);
        snapshot
            .into_iter()
            .for_each(|(raft, chunks)| state.install(raft, chunks).unwrap());
        for at in split..log.len() {
            outcomes.extend(apply_all(&state, at as u64 + 1, &log[at..=at]));
            assert_eq!(
                axis_of_x(&state),
                Some(axes[at]),
                "entry {at}, split at {split}, snapshot: {by_snapshot}"
            );
        }
        assert_eq!(
            outcomes.iter().map(|outcome| &outcome.effects).collect::<Vec<_>>(),
            effects
        );
    }
}

#[test]
fn forgotten_outcomes_leave_the_table() {
    let dir = tempfile::tempdir().unwrap();
    let state = open(&dir);
    let ids: Vec<String> = (0..1_000).map(|i| i.to_string()).collect();
    apply_all(&state, 1, &ids.iter().map(|id| (&**id, set_x(1))).collect::<Vec<_>>());
    // The first request id is used again, before its old outcome is removed.
    apply_all(&state, 1_001, &[forget(1_000), ("0", set_x(2)), ("", set_x(3))]);
    assert!(!state.remembers_outcomes(1_001).unwrap() && state.remembers_outcomes(1_002).unwrap());
    until("one outcome is left", || state.data().table.prefix(b"q").count() == 1);
    apply_all(&state, 1_004, &[("0", set_x(2)), forget(1_004)]);
    assert_eq!(axis_of_x(&state), Some(3));
    until("no outcome is left", || !stores_outcomes(&state));
}
