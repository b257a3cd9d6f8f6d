//! Records client operations on images, and checks that they are linearizable.
//!
//! [`model`] is the sequential specification of one image. [`check`] searches for an order of the operations that is
//! consistent with their outputs and timing.

pub mod check;
pub mod model;

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use anyhow::{Result, bail};

use check::Verdict;
use model::{Input, Output};

/// The search limit per image. Reaching it takes minutes, and no valid history comes close.
const MAX_CONFIGURATIONS: usize = 2_000_000;

/// Outcome of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The operation completed.
    Done {
        /// Time of the response, in microseconds since the beginning of the history.
        end: u64,
        /// The response.
        output: Output,
    },
    /// The operation failed, and is guaranteed to have had no effect.
    Failed,
    /// The operation may have taken effect, may do so later, or never.
    Unknown,
}

/// An operation on one image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Operation {
    /// Number of the client.
    pub client: usize,
    /// The request.
    pub input: Input,
    /// Start, in microseconds since the beginning of the history.
    pub start: u64,
    /// The outcome.
    pub outcome: Outcome,
}

/// Operations by image. Many clients record them concurrently.
#[derive(Debug)]
pub struct History {
    started_at: Instant,
    by_image: Mutex<BTreeMap<String, Vec<Operation>>>,
}

/// Number of operations by outcome.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Tally {
    /// Number of images.
    pub images: usize,
    /// Completed operations.
    pub done: usize,
    /// Rejected operations.
    pub failed: usize,
    /// Operations with an unknown outcome.
    pub unknown: usize,
}

impl Default for History {
    fn default() -> Self {
        Self {
            started_at: Instant::now(),
            by_image: Mutex::default(),
        }
    }
}

impl History {
    /// Returns the time since the start of the history, in microseconds.
    pub fn now(&self) -> u64 {
        u64::try_from(self.started_at.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    /// Records an operation on `image`.
    pub fn add(&self, image: &str, operation: Operation) {
        let mut by_image = self.by_image.lock().unwrap_or_else(PoisonError::into_inner);
        by_image.entry(image.to_owned()).or_default().push(operation);
    }

    /// Returns the IDs of all images in the history.
    pub fn images(&self) -> Vec<String> {
        self.by_image
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .keys()
            .cloned()
            .collect()
    }

    /// Returns the operations on `image`, in order of start time.
    pub fn operations(&self, image: &str) -> Vec<Operation> {
        let by_image = self.by_image.lock().unwrap_or_else(PoisonError::into_inner);
        let mut operations = by_image.get(image).cloned().unwrap_or_default();
        operations.sort_by_key(|operation| operation.start);
        operations
    }

    /// Counts the operations by outcome.
    pub fn tally(&self) -> Tally {
        let by_image = self.by_image.lock().unwrap_or_else(PoisonError::into_inner);
        let mut tally = Tally {
            images: by_image.len(),
            ..Tally::default()
        };
        for operation in by_image.values().flatten() {
            match operation.outcome {
                Outcome::Done { .. } => tally.done += 1,
                Outcome::Failed => tally.failed += 1,
                Outcome::Unknown => tally.unknown += 1,
            }
        }
        tally
    }

    /// Checks that the history is linearizable. Linearizability is compositional, so each image is checked separately.
    /// An error lists the operations on the first image that fails.
    pub fn check(&self) -> Result<()> {
        for image in self.images() {
            let operations = self.operations(&image);
            let reason = match check::check(&operations, MAX_CONFIGURATIONS) {
                Verdict::Linearizable => continue,
                Verdict::Violation { explained } => {
                    format!("no order explains more than {explained} of its operations")
                }
                Verdict::Inconclusive => format!("undecided after {MAX_CONFIGURATIONS} configurations"),
            };
            let listing: String = operations.iter().map(|operation| format!("\n  {operation}")).collect();
            bail!("image {image:?}: {reason}:{listing}");
        }
        Ok(())
    }
}

impl std::fmt::Display for Operation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let millis = |micros: u64| micros as f64 / 1000.0;
        write!(
            f,
            "{:>10.1} ms  client {:<3} {:<22}",
            millis(self.start),
            self.client,
            format!("{:?}", self.input)
        )?;
        match self.outcome {
            Outcome::Done { end, output } => write!(f, " -> {output:?} at {:.1} ms", millis(end)),
            other => write!(f, " -> {other:?}"),
        }
    }
}
