//! Decides whether a query can still meet its deadline.

use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};

/// The time by which the work of a query must have begun. Without it, an overloaded encoder would begin each query just before its
/// deadline, and none would be answered.
#[derive(Clone, Copy)]
pub(crate) struct LatestStart(Deadline);

impl LatestStart {
    /// Refuses a query at once if its estimated `wait` is too long. The estimate may be a fifth too low. `work` is the usual
    /// time of its own encoding. That never refuses a query that need not wait, so that an outdated estimate is corrected.
    pub(crate) fn admit(deadline: Deadline, wait: Duration, work: Duration) -> Result<Self, ApiError> {
        let left = deadline.left();
        let longest_wait = (left * 9 / 10).saturating_sub(work * 2).max(left / 2);
        if wait > longest_wait * 5 / 6 {
            return Err(refused(&format!(
                "would wait {wait:.1?} for the encoder, and has {left:.1?}"
            )));
        }
        Ok(Self(Deadline::after(longest_wait)))
    }

    /// Refuses a query whose turn has come too late.
    pub(crate) fn check(self) -> Result<(), ApiError> {
        if self.0.passed() {
            Err(refused("has waited for the encoder, and has too little time"))
        } else {
            Ok(())
        }
    }
}

fn refused(problem: &str) -> ApiError {
    let advice = "send fewer at once, or allow more time (grpc-timeout, up to --max-request-seconds)";
    ApiError::new(
        Reason::Overloaded,
        format!("the query {problem} until its deadline: {advice}"),
    )
}
