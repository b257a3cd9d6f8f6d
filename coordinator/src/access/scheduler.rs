//! Limits how many requests of one client compete for the CPU at the same time.
//!
//! Tokio's worker threads run tasks first in, first out, both on the coordinator and on the shard nodes. Without this
//! limit, a request would queue behind all requests of a client that floods the server, each time that it is woken up.
//! An expensive request takes several permits, so that a few of them cannot keep all threads of the servers busy.

use std::time::Duration;

use omma_server::fair::ClientSemaphores;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

/// A request that is still running after this time releases its permits. It is probably not using the CPU, but waiting
/// for the image encoder or for a leader election.
const TIME_SLICE: Duration = Duration::from_millis(25);
/// If the time slice's timer fires at least this late, the worker threads are saturated. The request is then probably
/// slow because it is waiting for the CPU, so it keeps its permits for another time slice.
const SATURATION_LAG: Duration = Duration::from_millis(5);

/// A client needs no permits once it has been the only client for this long.
const SOLE_CLIENT_PERIOD: Duration = Duration::from_hours(1);

/// The kind of work. Each kind has separate permits, so that reads do not wait for writes.
#[derive(Debug, Clone, Copy)]
pub(crate) enum WorkKind {
    Read,
    Write,
    Parsing,
}

#[derive(Debug)]
pub(crate) struct FairScheduler {
    /// Indexed by the kind of work.
    semaphores: [ClientSemaphores; 3],
    activity: Mutex<Activity>,
}

#[derive(Debug, Default)]
struct Activity {
    last_client: Option<u64>,
    /// The time of the most recent request whose client differed from that of the preceding request.
    last_client_change: Option<Instant>,
}

impl FairScheduler {
    pub(super) fn new(permits_per_client: u32) -> Self {
        Self {
            semaphores: [permits_per_client; 3].map(ClientSemaphores::new),
            activity: Mutex::default(),
        }
    }

    /// Records a request from `client`, and returns whether no other client has been active recently.
    fn is_sole_client(&self, client: u64) -> bool {
        let mut activity = self.activity.lock();
        let previous_client = activity.last_client.replace(client);
        if previous_client.is_some_and(|previous| previous != client) {
            activity.last_client_change = Some(Instant::now());
        }
        activity
            .last_client_change
            .is_none_or(|time| time.elapsed() > SOLE_CLIENT_PERIOD)
    }

    /// Runs `task` as soon as `client` has a free permit. The caller must apply a timeout.
    pub(crate) async fn run<F: Future>(&self, client: u64, kind: WorkKind, task: impl FnOnce() -> F) -> F::Output {
        self.run_with_permits(client, kind, 1, task).await
    }

    /// Runs `task` as soon as `client` has `permit_count` free permits. A task that asks for more permits than a client
    /// has takes all of them. The caller must apply a timeout.
    pub(crate) async fn run_with_permits<F: Future>(
        &self,
        client: u64,
        kind: WorkKind,
        permit_count: usize,
        task: impl FnOnce() -> F,
    ) -> F::Output {
        if self.is_sole_client(client) {
            return task().await;
        }

        let permits = self.semaphores[kind as usize].acquire(client, permit_count).await;
        // Yield once while holding the permits. A task that never awaits would otherwise release them before the
        // next task asks for one, so the permits would never run out, and the client would not be limited.
        tokio::task::yield_now().await;
        let mut task = std::pin::pin!(task());
        loop {
            let slice_end = Instant::now() + TIME_SLICE;
            match timeout_at(slice_end, &mut task).await {
                Ok(output) => return output,
                // The timer fired on time, so the CPU is not the bottleneck. Continue without the permits.
                Err(_) if slice_end.elapsed() < SATURATION_LAG => break,
                // The timer fired late, so the CPU is saturated. Keep the permits.
                Err(_) => {}
            }
        }
        drop(permits);
        task.await
    }
}

#[cfg(test)]
mod tests {
    use futures::future::{join_all, pending, ready};
    use futures::poll;

    use super::*;

    fn scheduler_with_two_clients() -> FairScheduler {
        let scheduler = FairScheduler::new(2);
        assert!(
            scheduler.is_sole_client(1)
                && scheduler.is_sole_client(1)
                && !scheduler.is_sole_client(2)
                && !scheduler.is_sole_client(2)
        );
        scheduler
    }

    #[tokio::test]
    async fn slow_tasks_block_only_their_own_client_and_only_while_workers_are_saturated() {
        let scheduler = scheduler_with_two_clients();
        let quick_task = |client, work| Box::pin(scheduler.run(client, work, || ready(())));
        let mut stuck_tasks = join_all((0..2).map(|_| scheduler.run(1, WorkKind::Read, pending::<()>)));
        let mut queued_task = quick_task(1, WorkKind::Read);
        for _ in 0..3 {
            assert!(poll!(&mut stuck_tasks).is_pending() && poll!(&mut queued_task).is_pending());
            tokio::join!(quick_task(2, WorkKind::Read), quick_task(1, WorkKind::Write));
            // Simulate saturation by polling the stuck tasks well after the end of their time slice.
            tokio::time::sleep(TIME_SLICE + 2 * SATURATION_LAG).await;
        }
        tokio::select! {
            () = queued_task => {}
            _ = stuck_tasks => unreachable!(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_expensive_task_delays_only_its_own_client_and_only_for_one_time_slice() {
        for permit_count in [2, usize::MAX] {
            let scheduler = scheduler_with_two_clients();
            let start = Instant::now();
            let waiting_time = |client| scheduler.run(client, WorkKind::Read, move || ready(start.elapsed()));
            let expensive_task = scheduler.run_with_permits(1, WorkKind::Read, permit_count, pending::<()>);

            tokio::select! {
                biased;
                () = expensive_task => unreachable!(),
                times = join_all([1, 2].map(waiting_time)) => assert_eq!(times, [TIME_SLICE, Duration::ZERO]),
            }
        }
    }

    #[tokio::test]
    async fn tasks_that_never_await_are_limited_too() {
        let scheduler = scheduler_with_two_clients();
        let order = &std::cell::RefCell::new(Vec::new());
        let task = |client| {
            scheduler.run(client, WorkKind::Read, move || async move {
                order.borrow_mut().push(client)
            })
        };
        join_all([1; 20].into_iter().chain([2]).map(task)).await;
        assert!(order.borrow()[..10].contains(&2), "{order:?}");
    }
}
