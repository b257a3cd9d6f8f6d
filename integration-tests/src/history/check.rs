//! Checks whether the operations on one image are linearizable, with the algorithm of Wing and Gong and Lowe's cache of
//! configurations.
//!
//! A configuration is a set of linearized operations together with the resulting state. The search extends it with any
//! operation that started before all other remaining ones ended, provided that the model produces the recorded output.
//! An operation with an unknown outcome never ends, matches any output, and may be left out.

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
        /// The largest number of completed operations that could be linearized.
        explained: usize,
    },
    /// The check needs more configurations than allowed.
    Inconclusive,
}

type BitSet = Box<[u64]>;

fn contains(set: &BitSet, i: usize) -> bool {
    set[i / 64] >> (i % 64) & 1 == 1
}

fn with_bit(set: &BitSet, i: usize) -> BitSet {
    let mut set = set.clone();
    set[i / 64] |= 1 << (i % 64);
    set
}

/// Returns the latest time at which the operation can take effect.
fn end(operation: &Operation) -> u64 {
    match operation.outcome {
        Outcome::Done { end, .. } => end,
        Outcome::Failed | Outcome::Unknown => u64::MAX,
    }
}

/// Drops failed operations and reads without a response, which constrain nothing. Sorts the rest by start time.
fn relevant(operations: &[Operation]) -> Vec<Operation> {
    let is_relevant = |operation: &&Operation| match operation.outcome {
        Outcome::Done { .. } => true,
        Outcome::Failed => false,
        Outcome::Unknown => !operation.input.is_read(),
    };
    let mut relevant: Vec<Operation> = operations.iter().filter(is_relevant).copied().collect();
    relevant.sort_by_key(|operation| operation.start);
    relevant
}

/// Checks the operations on one image, which initially does not exist. Gives up after `max_configurations`.
pub fn check(operations: &[Operation], max_configurations: usize) -> Verdict {
    let operations = relevant(operations);
    let completed = operations.iter().filter(|operation| end(operation) != u64::MAX).count();
    let empty: BitSet = vec![0; operations.len().div_ceil(64)].into();
    let mut visited: HashSet<(BitSet, State)> = HashSet::new();
    let mut stack = vec![(empty, None, 0)];
    let mut explained = 0;
    while let Some((set, state, done)) = stack.pop() {
        if done == completed {
            return Verdict::Linearizable;
        }
        if visited.len() >= max_configurations {
            return Verdict::Inconclusive;
        }
        explained = explained.max(done);
        // Pushed in reverse order, so that the earliest operation is tried first.
        for i in candidates(&operations, &set).into_iter().rev() {
            let operation = &operations[i];
            let (next, expected) = step(state, operation.input);
            let (matches, increment) = match operation.outcome {
                Outcome::Done { output, .. } => (output == expected, 1),
                Outcome::Failed | Outcome::Unknown => (true, 0),
            };
            let set = with_bit(&set, i);
            if matches && visited.insert((set.clone(), next)) {
                stack.push((set, next, done + increment));
            }
        }
    }
    Verdict::Violation { explained }
}

/// Returns the remaining operations that may come next, because they started before any other remaining one ended.
fn candidates(operations: &[Operation], set: &BitSet) -> Vec<usize> {
    let mut first_end = u64::MAX;
    let mut indexes = Vec::new();
    for (i, operation) in operations.iter().enumerate() {
        if operation.start > first_end {
            break;
        }
        if !contains(set, i) {
            first_end = first_end.min(end(operation));
            indexes.push(i);
        }
    }
    indexes.retain(|&i| operations[i].start <= first_end);
    indexes
}

#[cfg(test)]
mod tests;
