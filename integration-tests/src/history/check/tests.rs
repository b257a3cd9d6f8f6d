//! Tests that the checker accepts linearizable histories and rejects subtly invalid ones.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::history::model::{Effect, Input, Output};

const MAX_CONFIGURATIONS: usize = 100_000;

fn done(start: u64, end: u64, input: Input, output: Output) -> Operation {
    Operation {
        client: 0,
        input,
        start,
        outcome: Outcome::Done { end, output },
    }
}

fn upsert(start: u64, end: u64, value: u64, effect: Effect) -> Operation {
    done(start, end, Input::Upsert(value), Output::Upsert(effect))
}

fn get(start: u64, end: u64, state: State) -> Operation {
    done(start, end, Input::Get, Output::Read(state))
}

fn delete(start: u64, end: u64, existed: bool) -> Operation {
    done(start, end, Input::Delete, Output::Deleted(existed))
}

fn find(start: u64, end: u64, value: u64, found: bool) -> Operation {
    done(start, end, Input::Find(value), Output::Found(found))
}

fn unknown(start: u64, input: Input) -> Operation {
    Operation {
        client: 0,
        input,
        start,
        outcome: Outcome::Unknown,
    }
}

fn failed(start: u64, input: Input) -> Operation {
    Operation {
        client: 0,
        input,
        start,
        outcome: Outcome::Failed,
    }
}

fn is_linearizable(operations: &[Operation]) -> bool {
    match check(operations, MAX_CONFIGURATIONS) {
        Verdict::Linearizable => true,
        Verdict::Violation { .. } => false,
        Verdict::Inconclusive => panic!("too hard: {operations:?}"),
    }
}

use Effect::{Created, Unchanged, Updated};

#[test]
fn an_empty_history_and_an_absent_image_are_fine() {
    assert!(is_linearizable(&[]));
    assert!(is_linearizable(&[
        get(0, 1, None),
        find(2, 3, 7, false),
        delete(4, 5, false)
    ]));
}

#[test]
fn a_lost_write_is_rejected() {
    assert!(!is_linearizable(&[upsert(0, 1, 7, Created), get(2, 3, None)]));
    assert!(!is_linearizable(&[upsert(0, 1, 7, Created), find(2, 3, 7, false)]));
    assert!(is_linearizable(&[
        upsert(0, 1, 7, Created),
        get(2, 3, Some(7)),
        find(4, 5, 7, true)
    ]));
}

#[test]
fn a_stale_read_is_rejected_but_a_concurrent_one_is_not() {
    let history = |read| {
        [
            upsert(0, 1, 7, Created),
            upsert(2, 5, 8, Updated),
            get(read, read + 1, Some(7)),
        ]
    };
    assert!(is_linearizable(&history(3)));
    assert!(
        is_linearizable(&history(5)),
        "intervals that share an endpoint are concurrent"
    );
    assert!(!is_linearizable(&history(6)));
}

#[test]
fn reads_are_monotonic() {
    let history = [
        upsert(0, 1, 7, Created),
        upsert(2, 9, 8, Updated),
        get(3, 4, Some(8)),
        get(5, 6, Some(7)),
    ];
    assert!(!is_linearizable(&history));
}

#[test]
fn a_deleted_image_never_returns() {
    assert!(is_linearizable(&[
        upsert(0, 1, 7, Created),
        delete(2, 3, true),
        find(4, 5, 7, false)
    ]));
    assert!(!is_linearizable(&[
        upsert(0, 1, 7, Created),
        delete(2, 3, true),
        find(4, 5, 7, true)
    ]));
    assert!(!is_linearizable(&[
        upsert(0, 1, 7, Created),
        delete(2, 3, true),
        get(4, 5, Some(7))
    ]));
}

#[test]
fn write_applied_twice_is_rejected() {
    let once = [upsert(0, 1, 7, Created), upsert(2, 3, 8, Updated)];
    assert!(
        !is_linearizable(&[once[0], once[1], get(4, 5, Some(7))]),
        "a retry applied again"
    );
    assert!(
        !is_linearizable(&[upsert(0, 1, 7, Created), delete(2, 3, true), upsert(4, 5, 8, Updated)]),
        "the deleted image reappeared"
    );
    assert!(!is_linearizable(&[
        upsert(0, 1, 7, Created),
        delete(2, 3, true),
        delete(4, 5, true)
    ]));
}

#[test]
fn effects_must_match_the_state() {
    assert!(!is_linearizable(&[upsert(0, 1, 7, Updated)]));
    assert!(!is_linearizable(&[upsert(0, 1, 7, Created), upsert(2, 3, 8, Created)]));
    assert!(is_linearizable(&[upsert(0, 1, 7, Created), upsert(2, 3, 7, Unchanged)]));
    assert!(!is_linearizable(&[upsert(0, 1, 7, Created), upsert(2, 3, 7, Updated)]));
}

#[test]
fn unknown_operations_may_happen_once_at_any_later_time_or_never() {
    let base = [upsert(0, 1, 7, Created), unknown(2, Input::Upsert(8))];
    let is_valid_with = |reads: &[Operation]| is_linearizable(&[&base[..], reads].concat());
    assert!(is_valid_with(&[get(3, 4, Some(7))]));
    assert!(is_valid_with(&[get(3, 4, Some(8))]));
    assert!(is_valid_with(&[get(3, 4, Some(7)), get(100, 101, Some(8))]));
    assert!(!is_valid_with(&[get(3, 4, Some(8)), get(5, 6, Some(7))]));
    assert!(!is_valid_with(&[
        upsert(3, 4, 9, Updated),
        get(5, 6, Some(8)),
        get(7, 8, Some(9))
    ]));
    assert!(
        !is_linearizable(&[get(0, 1, Some(8)), unknown(2, Input::Upsert(8))]),
        "a write took effect before it started"
    );
}

#[test]
fn failed_operations_have_no_effect() {
    let base = [
        upsert(0, 1, 7, Created),
        failed(2, Input::Upsert(8)),
        failed(3, Input::Delete),
    ];
    assert!(is_linearizable(&[&base[..], &[get(4, 5, Some(7))]].concat()));
    assert!(!is_linearizable(&[&base[..], &[get(4, 5, Some(8))]].concat()));
    assert!(!is_linearizable(&[&base[..], &[get(4, 5, None)]].concat()));
}

#[test]
fn gives_up_after_too_many_configurations() {
    let mut operations: Vec<_> = (0..20).map(|v| unknown(0, Input::Upsert(v))).collect();
    operations.push(get(1, 2, Some(99)));
    assert_eq!(check(&operations, 1000), Verdict::Inconclusive);
}

/// Generates a linearizable history, in which each operation takes effect between its start and its end.
fn random_valid_history(rng: &mut StdRng) -> Vec<Operation> {
    let n = rng.random_range(1..40);
    let mut moments: Vec<u64> = (0..n).map(|_| rng.random_range(0..2000)).collect();
    moments.sort_unstable();
    let mut state = None;
    let mut history = Vec::new();
    for (i, at) in moments.into_iter().enumerate() {
        let start = at.saturating_sub(rng.random_range(0..200));
        let end = at + rng.random_range(0..200);
        let input = match rng.random_range(0..5) {
            0 | 1 => Input::Upsert(i as u64),
            2 => Input::Delete,
            3 => Input::Get,
            _ => Input::Find(rng.random_range(0..=i as u64)),
        };
        let lost = rng.random_bool(0.1);
        let happens = !lost || rng.random_bool(0.5);
        let (next, output) = step(state, input);
        if happens {
            state = next;
        }
        let outcome = if lost {
            Outcome::Unknown
        } else {
            Outcome::Done { end, output }
        };
        history.push(Operation {
            client: i,
            input,
            start,
            outcome,
        });
    }
    history
}

#[test]
fn accepts_valid_histories_and_rejects_reads_of_unwritten_values() {
    for seed in 0..2000 {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut history = random_valid_history(&mut rng);
        assert!(is_linearizable(&history), "seed {seed}: {history:?}");
        // Add a read of a value that was never stored.
        let at = rng.random_range(0..2000);
        history.push(get(at, at + 1, Some(12_345)));
        assert!(!is_linearizable(&history), "seed {seed}");
    }
}

/// Checks linearizability by trying all orders.
fn by_brute_force(operations: &[Operation], remaining: &mut Vec<usize>, state: State) -> bool {
    if remaining.iter().all(|&i| operations[i].outcome == Outcome::Unknown) {
        return true;
    }
    for position in 0..remaining.len() {
        let i = remaining[position];
        if remaining
            .iter()
            .any(|&other| end(&operations[other]) < operations[i].start)
        {
            continue;
        }
        let (next, expected) = step(state, operations[i].input);
        let matches = match operations[i].outcome {
            Outcome::Done { output, .. } => output == expected,
            _ => true,
        };
        remaining.remove(position);
        let found = matches && by_brute_force(operations, remaining, next);
        remaining.insert(position, i);
        if found {
            return true;
        }
    }
    false
}

#[test]
fn agrees_with_brute_force_on_random_histories() {
    let mut valid_count = 0;
    let mut invalid_count = 0;
    for seed in 0..3000 {
        let mut rng = StdRng::seed_from_u64(seed);
        let n = rng.random_range(1..7);
        let random = |_| {
            let start = rng.random_range(0..20);
            let input = [
                Input::Upsert(1),
                Input::Upsert(2),
                Input::Delete,
                Input::Get,
                Input::Find(1),
            ][rng.random_range(0..5)];
            let assumed = [None, Some(1), Some(2)][rng.random_range(0..3)];
            let (_, output) = step(assumed, input);
            let end = start + rng.random_range(0..15);
            let outcome = if rng.random_bool(0.2) {
                Outcome::Unknown
            } else {
                Outcome::Done { end, output }
            };
            Operation {
                client: 0,
                input,
                start,
                outcome,
            }
        };
        let history: Vec<_> = (0..n).map(random).collect();
        let expected = by_brute_force(&history, &mut (0..history.len()).collect(), None);
        assert_eq!(is_linearizable(&history), expected, "seed {seed}: {history:?}");
        if expected {
            valid_count += 1;
        } else {
            invalid_count += 1;
        }
    }
    assert!(
        valid_count > 300 && invalid_count > 300,
        "{valid_count} and {invalid_count}"
    );
}
