//! Checks whether the operations on one image are linearizable, with the algorithm of Wing and Gong and Lowe's cache of
//! configurations.
//!
//! A configuration is a set of operations that are already ordered, and the resulting state. The search continues with any
//! operation that began before every other remaining one was answered, if the state explains its answer. Operations with an
//! unknown outcome have no end and fit any answer. The order may omit them.

use std::collections::HashSet;

use super::model::{State, step};
use super::{Operation, Outcome};

/// Result of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// There is a valid order.
    Linearizable,
    /// There is no valid order.
    Violation {
        /// Most answered operations that could be ordered.
        explained: usize,
    },
    /// The check needs more configurations than allowed.
    TooHard,
}

type Set = Box<[u64]>;

fn contains(set: &Set, i: usize) -> bool {
    set[i / 64] >> (i % 64) & 1 == 1
}

fn with(set: &Set, i: usize) -> Set {
    let mut set = set.clone();
    set[i / 64] |= 1 << (i % 64);
    set
}

/// Latest possible end of the operation.
fn end(operation: &Operation) -> u64 {
    match operation.outcome {
        Outcome::Done { end, .. } => end,
        Outcome::Failed | Outcome::Unknown => u64::MAX,
    }
}

/// Removes operations that say nothing: failed ones have no effect, and a read without an answer gives no information.
fn relevant(operations: &[Operation]) -> Vec<Operation> {
    let matters = |o: &&Operation| match o.outcome {
        Outcome::Done { .. } => true,
        Outcome::Failed => false,
        Outcome::Unknown => !o.call.is_read(),
    };
    let mut kept: Vec<Operation> = operations.iter().filter(matters).copied().collect();
    kept.sort_by_key(|o| o.start);
    kept
}

/// Checks the operations on one image, which does not exist at first. Examines at most `most` configurations.
pub fn check(operations: &[Operation], most: usize) -> Verdict {
    let operations = relevant(operations);
    let answered = operations.iter().filter(|o| end(o) != u64::MAX).count();
    let empty: Set = vec![0; operations.len().div_ceil(64)].into();
    let mut seen: HashSet<(Set, State)> = HashSet::new();
    let mut open = vec![(empty, None, 0)];
    let mut explained = 0;
    while let Some((set, state, done)) = open.pop() {
        if done == answered {
            return Verdict::Linearizable;
        }
        if seen.len() >= most {
            return Verdict::TooHard;
        }
        explained = explained.max(done);
        // Pushed in reverse order, so that the earliest operation is tried first.
        for i in candidates(&operations, &set).into_iter().rev() {
            let operation = &operations[i];
            let (next, given) = step(state, operation.call);
            let (fits, more) = match operation.outcome {
                Outcome::Done { answer, .. } => (answer == given, 1),
                Outcome::Failed | Outcome::Unknown => (true, 0),
            };
            let set = with(&set, i);
            if fits && seen.insert((set.clone(), next)) {
                open.push((set, next, done + more));
            }
        }
    }
    Verdict::Violation { explained }
}

/// Operations that may come next: not ordered yet, and begun before the end of any other remaining one.
fn candidates(operations: &[Operation], set: &Set) -> Vec<usize> {
    let mut first_end = u64::MAX;
    let mut found = Vec::new();
    for (i, operation) in operations.iter().enumerate() {
        if operation.start > first_end {
            break;
        }
        if !contains(set, i) {
            first_end = first_end.min(end(operation));
            found.push(i);
        }
    }
    found.retain(|&i| operations[i].start <= first_end);
    found
}

#[cfg(test)]
mod tests;
