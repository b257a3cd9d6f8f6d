//! Records the operations of clients on images, and checks whether a single copy could have given the same answers.
//!
//! [`model`] defines the effect of one operation on one image. [`check`] searches for an order of the operations that fits
//! their answers and times.

pub mod check;
pub mod model;

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use anyhow::{Result, bail};

use check::Verdict;
use model::{Answer, Call};

/// Most configurations per image. They take minutes, and no valid history needs that many.
const MOST_CONFIGURATIONS: usize = 2_000_000;

/// Outcome of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The operation was answered.
    Done {
        /// Time of the answer, in microseconds since the beginning of the history.
        end: u64,
        /// The answer.
        answer: Answer,
    },
    /// The operation was refused, with the promise that it had no effect.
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
    pub call: Call,
    /// Start, in microseconds since the beginning of the history.
    pub start: u64,
    /// The outcome.
    pub outcome: Outcome,
}

/// Operations by image. Many clients record them concurrently.
#[derive(Debug)]
pub struct History {
    begin: Instant,
    by_image: Mutex<BTreeMap<String, Vec<Operation>>>,
}

/// Number of operations by outcome.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Tally {
    /// Number of images.
    pub images: usize,
    /// Answered operations.
    pub done: usize,
    /// Refused operations.
    pub failed: usize,
    /// Operations with an unknown outcome.
    pub unknown: usize,
}

impl Default for History {
    fn default() -> Self {
        Self {
            begin: Instant::now(),
            by_image: Mutex::default(),
        }
    }
}

impl History {
    /// Time since the beginning of the history, in microseconds.
    pub fn now(&self) -> u64 {
        u64::try_from(self.begin.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    /// Records an operation on `image`.
    pub fn add(&self, image: &str, operation: Operation) {
        let mut by_image = self.by_image.lock().unwrap_or_else(PoisonError::into_inner);
        by_image.entry(image.to_owned()).or_default().push(operation);
    }

    /// Ids of all images with operations.
    pub fn images(&self) -> Vec<String> {
        self.by_image
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .keys()
            .cloned()
            .collect()
    }

    /// Operations on `image`, ordered by their start.
    pub fn of(&self, image: &str) -> Vec<Operation> {
        let by_image = self.by_image.lock().unwrap_or_else(PoisonError::into_inner);
        let mut operations = by_image.get(image).cloned().unwrap_or_default();
        operations.sort_by_key(|o| o.start);
        operations
    }

    /// Number of operations by outcome.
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

    /// Checks each image separately. This is enough: if each object is linearizable, so is the whole.
    ///
    /// # Errors
    /// With the operations of the first image that has no valid order, or whose check takes too long.
    pub fn check(&self) -> Result<()> {
        for image in self.images() {
            let operations = self.of(&image);
            let why = match check::check(&operations, MOST_CONFIGURATIONS) {
                Verdict::Linearizable => continue,
                Verdict::Violation { explained } => {
                    format!("no order explains more than {explained} of its operations")
                }
                Verdict::TooHard => format!("undecided after {MOST_CONFIGURATIONS} configurations"),
            };
            let told: String = operations.iter().map(|o| format!("\n  {o}")).collect();
            bail!("image {image:?}: {why}:{told}");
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
            format!("{:?}", self.call)
        )?;
        match self.outcome {
            Outcome::Done { end, answer } => write!(f, " -> {answer:?} at {:.1} ms", millis(end)),
            other => write!(f, " -> {other:?}"),
        }
    }
}
