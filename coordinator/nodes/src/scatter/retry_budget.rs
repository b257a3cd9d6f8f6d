//! Limits how long a read is retried while no replica of a shard group is available.

use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, pending};
use omma_common::deadline::Deadline;
use tokio::sync::watch;

/// How long to keep retrying, in case a replica is starting or catching up.
pub const MAX_RETRY_TIME: Duration = Duration::from_secs(5);
/// If partial results are allowed, how long unavailable groups are still retried after all others have responded.
const GRACE_PERIOD: Duration = Duration::from_millis(200);

/// The retry budget of one group.
pub struct RetryBudget {
    /// The deadline of each attempt.
    pub deadline: Deadline,
    /// No retry starts after this deadline.
    pub(super) retry_deadline: Deadline,
    /// While any group of a search holds its guard, the grace period cannot start. The guard is dropped when the group
    /// has responded or turned out to be unavailable. `None` in an independent budget, which has no grace period.
    pending_guard: Option<watch::Sender<()>>,
    /// Completes [`GRACE_PERIOD`] after all groups of the search have dropped their `pending_guard`.
    grace_period_end: BoxFuture<'static, ()>,
}

impl RetryBudget {
    /// Creates a budget that allows retries for [`MAX_RETRY_TIME`], regardless of other groups.
    pub fn independent(deadline: Deadline) -> Self {
        Self {
            deadline,
            retry_deadline: deadline.capped_at(MAX_RETRY_TIME),
            pending_guard: None,
            grace_period_end: pending().boxed(),
        }
    }

    /// Creates one budget for each group of a search that allows partial results. The budgets share one grace period,
    /// so that an unavailable group does not delay the results of the other groups for long.
    pub fn shared(deadline: Deadline, group_count: usize) -> Vec<Self> {
        let (pending_guard, receiver) = watch::channel(());
        let new_budget = |_| {
            let mut receiver = receiver.clone();
            let grace_period_end = async move {
                // Nothing is ever sent, so this returns when all senders have been dropped.
                let _ = receiver.changed().await;
                tokio::time::sleep(GRACE_PERIOD).await;
            };
            Self {
                pending_guard: Some(pending_guard.clone()),
                grace_period_end: grace_period_end.boxed(),
                ..Self::independent(deadline)
            }
        };
        (0..group_count).map(new_budget).collect()
    }

    /// Marks the group as unavailable, awaits `backoff`, and returns whether to retry. There is no retry if `backoff`
    /// returns `false`, or if the grace period ends first.
    pub(super) async fn wait_for_retry(&mut self, backoff: impl Future<Output = bool>) -> bool {
        drop(self.pending_guard.take());
        tokio::select! {
            should_retry = backoff => should_retry,
            () = &mut self.grace_period_end => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    /// Simulates a group that always fails, and returns how long its budget lasted.
    async fn fail_until_exhausted(mut budget: RetryBudget) -> Duration {
        let started = Instant::now();
        let retry_deadline = budget.retry_deadline;
        let backoff = || async move {
            tokio::time::sleep(Duration::from_millis(10)).await;
            !retry_deadline.has_passed()
        };
        while budget.wait_for_retry(backoff()).await {}
        started.elapsed()
    }

    async fn respond_after(budget: RetryBudget, delay: Duration) {
        tokio::time::sleep(delay).await;
        drop(budget);
    }

    const SHORT_DELAY: Duration = Duration::from_millis(300);
    const LONG_DELAY: Duration = Duration::from_secs(2);

    #[tokio::test(start_paused = true)]
    async fn unavailable_groups_are_retried_until_the_grace_period_ends() {
        let [one, two, three] = RetryBudget::shared(Deadline::after(MAX_RETRY_TIME), 3)
            .try_into()
            .ok()
            .unwrap();
        let (retry_time, other_retry_time, ()) = tokio::join!(
            fail_until_exhausted(one),
            fail_until_exhausted(two),
            respond_after(three, SHORT_DELAY)
        );
        assert_eq!([retry_time, other_retry_time], [SHORT_DELAY + GRACE_PERIOD; 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_deadline_limits_shared_retries() {
        let [one, two] = RetryBudget::shared(Deadline::after(SHORT_DELAY), 2)
            .try_into()
            .ok()
            .unwrap();
        let (retry_time, ()) = tokio::join!(fail_until_exhausted(one), respond_after(two, LONG_DELAY));
        assert_eq!(retry_time, SHORT_DELAY);
    }
}
