//! Collects the history and the mismatches of a run.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Result, ensure};

use super::coverage::{self, Goal};
use super::step::Step;

pub(super) struct Report {
    started_at: Instant,
    /// One line for each step and each mismatch.
    history: Vec<String>,
    failed_checks: BTreeSet<String>,
    pub(super) reached_goals: BTreeSet<Goal>,
}

impl Report {
    pub(super) fn new() -> Self {
        Self {
            started_at: Instant::now(),
            history: Vec::new(),
            failed_checks: BTreeSet::new(),
            reached_goals: BTreeSet::new(),
        }
    }

    pub(super) fn record_step(&mut self, step: Step) {
        let seconds = self.started_at.elapsed().as_secs_f32();
        let kill = step.kill.map(|kill| format!(" with {kill:?}")).unwrap_or_default();
        self.history
            .push(format!("{seconds:6.1} s  {:?}{kill}", step.operation));
    }

    /// Records the error of a check, if any. The run continues, so that one mismatch does not hide others.
    pub(super) fn record<T>(&mut self, check: &str, result: Result<T>) -> Option<T> {
        if let Err(error) = &result {
            self.history.push(format!("MISMATCH  {check}: {error:#}"));
            self.failed_checks.insert(check.to_owned());
        }
        result.ok()
    }

    /// Fails with the seed and the history if there was a mismatch, or if a feature was not exercised.
    pub(super) fn finish(mut self, seed: u64) -> Result<()> {
        self.record("coverage", coverage::check(&self.reached_goals));
        ensure!(
            self.failed_checks.is_empty(),
            "{:?} failed with OMMA_TEST_SEED={seed}:\n{}",
            self.failed_checks,
            self.history.join("\n")
        );
        Ok(())
    }
}
