//! How long to retry a group while none of its replicas can answer.

use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, pending};
use omma_common::deadline::Deadline;
use tokio::sync::watch;

/// Longest time of retries: a replica may be starting or catching up.
pub(crate) const MAX_RETRY_TIME: Duration = Duration::from_secs(5);
/// With partial answers allowed, how much longer unavailable groups are retried after all others have answered.
const GRACE: Duration = Duration::from_millis(200);

/// The retry budget of one group.
pub(crate) struct RetryBudget {
    /// When a call has to end.
    pub(crate) deadline: Deadline,
    /// When retries have to end.
    pub(super) until: Deadline,
    /// Dropped when the group has answered or turned out to be unavailable.
    open: Option<watch::Sender<()>>,
    /// Completes [`GRACE`] after that has happened in every group of the search.
    end_of_grace: BoxFuture<'static, ()>,
}

impl RetryBudget {
    /// Calls may last until `deadline`; the replicas are retried for [`MAX_RETRY_TIME`].
    pub(crate) fn independent(deadline: Deadline) -> Self {
        Self {
            deadline,
            until: deadline.within(MAX_RETRY_TIME),
            open: None,
            end_of_grace: pending().boxed(),
        }
    }

    /// One budget for each of `groups` that are searched together.
    pub(crate) fn shared(deadline: Deadline, groups: usize) -> Vec<Self> {
        let (open, settled) = watch::channel(());
        let one = |_| {
            let mut settled = settled.clone();
            let end_of_grace = async move {
                // Fails when no group is open any more.
                let _ = settled.changed().await;
                tokio::time::sleep(GRACE).await;
            };
            Self {
                open: Some(open.clone()),
                end_of_grace: end_of_grace.boxed(),
                ..Self::independent(deadline)
            }
        };
        (0..groups).map(one).collect()
    }

    /// Call this when no replica could answer. Returns whether to retry: what `pause` returns, or false once the budget
    /// is used.
    pub(super) async fn after_failure(&mut self, pause: impl Future<Output = bool>) -> bool {
        drop(self.open.take());
        tokio::select! {
            again = pause => again,
            () = &mut self.end_of_grace => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    /// Fails repeatedly; returns after what time the budget was used.
    async fn fails(mut budget: RetryBudget) -> Duration {
        let begun = Instant::now();
        let until = budget.until;
        let pause = || async move {
            tokio::time::sleep(Duration::from_millis(10)).await;
            !until.passed()
        };
        while budget.after_failure(pause()).await {}
        begun.elapsed()
    }

    async fn answers(budget: RetryBudget, after: Duration) {
        tokio::time::sleep(after).await;
        drop(budget);
    }

    const A_LITTLE: Duration = Duration::from_millis(300);
    const LATE: Duration = Duration::from_secs(2);

    #[tokio::test(start_paused = true)]
    async fn a_group_that_nobody_serves_is_asked_while_others_are_slow_and_a_little_longer() {
        let [one, two, three] = RetryBudget::shared(Deadline::after(MAX_RETRY_TIME), 3)
            .try_into()
            .ok()
            .unwrap();
        let (dead, also_dead, ()) = tokio::join!(fails(one), fails(two), answers(three, A_LITTLE));
        assert_eq!([dead, also_dead], [A_LITTLE + GRACE; 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_deadline_limits_shared_retries() {
        let [one, two] = RetryBudget::shared(Deadline::after(A_LITTLE), 2)
            .try_into()
            .ok()
            .unwrap();
        let (dead, ()) = tokio::join!(fails(one), answers(two, LATE));
        assert_eq!(dead, A_LITTLE);
    }
}
