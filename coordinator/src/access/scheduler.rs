//! Keeps the requests of one client from filling the run queues of the worker threads.
//!
//! Tokio runs tasks first in, first out. Without this module, a request would queue behind all requests of a client
//! that floods the server, each time that it is woken up.
//!
//! Each request takes permits of its client, as many as it costs, and holds them for one pass through the run queue.
//! A client can therefore start only a few requests in each pass. That delays nothing while the workers are idle, and
//! it does not limit the requests that wait for something else, such as the encoder, an election or an event.

use omma_server::fair::ClientSemaphores;

/// The cost of a request that reads few images or none.
pub(crate) const SMALL_REQUEST_COST: usize = 1;
/// A client's permits for each core.
const PERMITS_PER_CORE: usize = 8;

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
}

impl FairScheduler {
    pub(super) fn new(cores: usize) -> Self {
        Self {
            semaphores: [(PERMITS_PER_CORE * cores) as u32; 3].map(ClientSemaphores::new),
        }
    }

    /// Waits until `client` may start work of this `cost`. Work that costs more than the client has takes all of its
    /// permits. The caller must apply a timeout.
    pub(crate) async fn wait_for_turn(&self, client: u64, kind: WorkKind, cost: usize) {
        let _permits = self.semaphores[kind as usize].acquire(client, cost).await;
        tokio::task::yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use futures::future::{join_all, pending};
    use parking_lot::Mutex;

    use super::*;

    const CORES: usize = 2;

    /// Starts 500 tasks of one client that never await, and returns how many run before another client's task.
    async fn tasks_before_the_neighbor(cost: usize) -> usize {
        let scheduler = Arc::new(FairScheduler::new(CORES));
        let order = Arc::new(Mutex::new(Vec::new()));
        let spawn = |client| {
            let scheduler = Arc::clone(&scheduler);
            let order = Arc::clone(&order);
            tokio::spawn(async move {
                scheduler.wait_for_turn(client, WorkKind::Read, cost).await;
                order.lock().push(client);
            })
        };

        join_all([1; 500].into_iter().chain([2]).map(spawn)).await;
        order.lock().iter().position(|client| *client == 2).unwrap()
    }

    #[tokio::test]
    async fn another_client_overtakes_a_flood_of_tasks_that_never_await() {
        let position = tasks_before_the_neighbor(SMALL_REQUEST_COST).await;
        assert!(position <= 3 * CORES * PERMITS_PER_CORE, "{position} tasks ran first");
    }

    #[tokio::test]
    async fn fewer_expensive_tasks_run_before_another_client() {
        let position = tasks_before_the_neighbor(usize::MAX).await;
        assert!(position <= 3, "{position} tasks ran first");
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_that_waits_for_something_else_delays_no_other_task() {
        let scheduler = FairScheduler::new(CORES);
        let start = tokio::time::Instant::now();
        let starts = Mutex::new(Vec::new());
        let run = async |cost| {
            scheduler.wait_for_turn(1, WorkKind::Read, cost).await;
            starts.lock().push(start.elapsed());
            pending::<()>().await;
        };
        let tasks = [run(usize::MAX), run(usize::MAX), run(SMALL_REQUEST_COST), run(2)];

        let timeout = Duration::from_secs(1);
        assert!(tokio::time::timeout(timeout, join_all(tasks)).await.is_err());
        assert_eq!(*starts.lock(), [Duration::ZERO; 4]);
    }
}
