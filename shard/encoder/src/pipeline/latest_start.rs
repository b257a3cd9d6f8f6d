//! Decides whether a query can still meet its deadline.

use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};

/// The latest time at which a query may start. Without this limit, an overloaded encoder would start each query just
/// before its deadline, and finish none in time.
#[derive(Clone, Copy)]
pub(crate) struct LatestStart(Deadline);

impl LatestStart {
    /// Rejects a query immediately if its estimated queue time `wait`, plus a 20 % margin, is too long.
    ///
    /// `work` is the query's estimated processing time. It never causes the rejection of a query that need not wait, so
    /// that an outdated estimate can still be corrected.
    pub(crate) fn admit(deadline: Deadline, wait: Duration, work: Duration) -> Result<Self, ApiError> {
        let remaining = deadline.remaining();
        let max_wait = (remaining * 9 / 10).saturating_sub(work * 2).max(remaining / 2);
        if wait > max_wait * 5 / 6 {
            return Err(overloaded(&format!(
                "would wait {wait:.1?} for the encoder, but has only {remaining:.1?}"
            )));
        }
        Ok(Self(Deadline::after(max_wait)))
    }

    /// Rejects a query that has reached the front of the queue too late.
    pub(crate) fn check(self) -> Result<(), ApiError> {
        if self.0.has_passed() {
            Err(overloaded("has waited for the encoder, and has too little time"))
        } else {
            Ok(())
        }
    }
}

fn overloaded(cause: &str) -> ApiError {
    let advice = "send fewer queries at once, or increase the timeout (grpc-timeout, up to --max-request-seconds)";
    ApiError::new(
        Reason::Overloaded,
        format!("the query {cause} until its deadline: {advice}"),
    )
}
