//! Keeps the requests of one client from filling the run queues of the worker threads.
//!
//! Tokio runs tasks first in, first out. Without this module, a request would queue behind all requests of a client
//! that floods the server, each time that it is woken up.
//!
//! A small request holds a permit of its client for one pass through the run queue. A client can therefore start only a
//! few requests in each pass. That delays nothing while the workers are idle, and it does not limit the requests that
//! wait for something else, such as the encoder, an election or an event.
//!
//! A large read does most of its work after it has started, also on the shard nodes. It takes as many permits as it
//! costs, and holds them while it runs, but for at most [`MAX_HOLD`].

use std::pin::pin;
use std::time::Duration;

use omma_server::fair::ClientSemaphores;

/// The cost of a request that reads few images or none.
pub(crate) const SMALL_REQUEST_COST: usize = 1;
/// A client's permits for each core. No request is charged more, so that large reads can use all cores.
const PERMITS_PER_CORE: usize = 8;
/// Even on one core, two large reads can run, so that one computes while the other waits for the network.
const MIN_CORES: usize = 2;
/// A large read computes for less than this. One that takes longer is waiting, and must not delay others.
const MAX_HOLD: Duration = Duration::from_millis(50);

/// The kind of work. Each kind has separate permits, so that reads do not wait for writes.
#[derive(Debug, Clone, Copy)]
pub(crate) enum WorkKind {
    Read,
    Write,
    Parsing,
}

#[derive(Debug)]
pub(crate) struct FairScheduler {
    /// The permits for small requests, indexed by the kind of work.
    small_requests: [ClientSemaphores; 3],
    /// Large reads have separate permits, so that small requests do not wait for them to end.
    large_reads: ClientSemaphores,
}

impl FairScheduler {
    pub(super) fn new(cores: usize) -> Self {
        let permits = (PERMITS_PER_CORE * cores.max(MIN_CORES)) as u32;
        Self {
            small_requests: [permits; 3].map(ClientSemaphores::new),
            large_reads: ClientSemaphores::new(permits),
        }
    }

    /// Runs `task` as soon as `client` may start a request of this `cost`. The caller must apply a timeout.
    pub(crate) async fn run<F: Future>(&self, client: u64, kind: WorkKind, cost: usize, task: F) -> F::Output {
        let mut task = pin!(task);
        if cost > SMALL_REQUEST_COST {
            let _permits = self.large_reads.acquire(client, cost.min(PERMITS_PER_CORE)).await;
            tokio::task::yield_now().await;
            if let Ok(output) = tokio::time::timeout(MAX_HOLD, &mut task).await {
                return output;
            }
        } else {
            self.wait_for_turn(client, kind).await;
        }
        task.await
    }

    /// Waits until `client` may start a small piece of work.
    pub(crate) async fn wait_for_turn(&self, client: u64, kind: WorkKind) {
        let semaphores = &self.small_requests[kind as usize];
        let _permit = semaphores.acquire(client, SMALL_REQUEST_COST).await;
        tokio::task::yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures::future::join_all;
    use parking_lot::Mutex;
    use tokio::time::{Instant, sleep};

    use super::*;

    const CORES: usize = 2;
    const LARGE: usize = usize::MAX;

    #[tokio::test]
    async fn another_client_overtakes_a_flood_of_tasks_that_never_await() {
        let scheduler = Arc::new(FairScheduler::new(CORES));
        let order = Arc::new(Mutex::new(Vec::new()));
        let spawn = |client| {
            let scheduler = Arc::clone(&scheduler);
            let order = Arc::clone(&order);
            tokio::spawn(async move {
                scheduler.wait_for_turn(client, WorkKind::Read).await;
                order.lock().push(client);
            })
        };

        join_all([1; 500].into_iter().chain([2]).map(spawn)).await;

        let position = order.lock().iter().position(|client| *client == 2).unwrap();
        assert!(position <= 3 * CORES * PERMITS_PER_CORE, "{position} tasks ran first");
    }

    /// Submits reads, given as a client and a cost, that each take `duration`. Returns when each has started.
    async fn start_times(reads: &[(u64, usize)], duration: Duration) -> Vec<Duration> {
        let scheduler = FairScheduler::new(CORES);
        let start = Instant::now();
        let read = async || {
            let start_time = start.elapsed();
            sleep(duration).await;
            start_time
        };
        let submit = |&(client, cost)| scheduler.run(client, WorkKind::Read, cost, read());
        join_all(reads.iter().map(submit)).await
    }

    #[tokio::test(start_paused = true)]
    async fn small_requests_that_wait_delay_nothing() {
        let times = start_times(&[(1, SMALL_REQUEST_COST); 100], Duration::from_secs(9)).await;
        assert_eq!(times, [Duration::ZERO; 100]);
    }

    #[tokio::test(start_paused = true)]
    async fn large_reads_delay_only_the_large_reads_of_their_own_client_and_only_briefly() {
        let reads = [(1, LARGE), (1, LARGE), (1, LARGE), (2, LARGE), (1, SMALL_REQUEST_COST)];
        for duration in [MAX_HOLD / 5, MAX_HOLD * 100] {
            let mut expected = [Duration::ZERO; 5];
            expected[CORES] = duration.min(MAX_HOLD);
            assert_eq!(start_times(&reads, duration).await, expected);
        }
    }
}
