//! Decides whether a query can still meet its deadline.

use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};

/// The latest time at which a query may start. Without this limit, an overloaded encoder would start each query just
/// before its deadline, and finish none in time.
#[derive(Clone, Copy)]
pub(crate) struct LatestStart(Deadline);

impl LatestStart {
    /// Computes the latest start of a query. Rejects the query immediately if its estimated `queue_time`, plus a 50 %
    /// margin, would end after that.
    pub(crate) fn admit(deadline: Deadline, queue_time: Duration, processing_time: Duration) -> Result<Self, ApiError> {
        let remaining = deadline.remaining();
        // The query may wait for 90 % of its remaining time, minus twice its estimated processing time. However, it may
        // always wait for half of its remaining time. The estimate is only updated by queries that run, so without this
        // minimum, an estimate that is too high could reject all queries forever.
        let max_wait = (remaining * 9 / 10)
            .saturating_sub(processing_time * 2)
            .max(remaining / 2);
        // The speed of a shared machine varies by tens of percent from one second to the next. A query that is admitted
        // with too little margin waits in vain, and is then rejected by `check`.
        if queue_time > max_wait * 2 / 3 {
            return Err(overloaded(&format!(
                "would wait {queue_time:.1?} for the encoder, but has only {remaining:.1?}"
            )));
        }
        Ok(Self(Deadline::after(max_wait)))
    }

    /// Rejects a query that has reached the front of the queue too late.
    pub(crate) fn check(self) -> Result<(), ApiError> {
        if self.0.has_passed() {
            Err(overloaded("has waited for the encoder, and has too little time left"))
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
