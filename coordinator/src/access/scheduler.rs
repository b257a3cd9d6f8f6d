//! Keeps the requests of one client from filling the run queues of the worker threads.
//!
//! Tokio runs tasks first in, first out. Without this module, a request would queue behind all requests of a client
//! that floods the server, each time that it is woken up.
//!
//! Each request takes permits of its client, as many as it costs, and holds them for one pass through the run queue.
//! A client can therefore start only a few requests in each pass. That delays nothing while the workers are idle, and
//! it does not limit the requests that wait for something else, such as the encoder, an election or an event.
//!
//! A large read holds its permits until it ends, because a few of them keep all threads of the shard nodes busy too.

use omma_server::fair::ClientSemaphores;
use tokio::sync::OwnedSemaphorePermit;

/// The cost of a request that reads few images or none.
pub(crate) const SMALL_REQUEST_COST: usize = 1;
/// A client's permits for each core. No request is charged more, so that large reads can use all cores.
const PERMITS_PER_CORE: usize = 8;
/// Even on one core, two large reads can run, so that one computes while the other waits for the network.
const MIN_CORES: usize = 2;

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
    /// Large requests have separate permits, so that small ones do not wait for them to end.
    large_requests: ClientSemaphores,
}

impl FairScheduler {
    pub(super) fn new(cores: usize) -> Self {
        let permits = (PERMITS_PER_CORE * cores.max(MIN_CORES)) as u32;
        Self {
            small_requests: [permits; 3].map(ClientSemaphores::new),
            large_requests: ClientSemaphores::new(permits),
        }
    }

    /// Waits until `client` may start a request of this `cost`. The caller must apply a timeout, and keep the returned
    /// permits until the request ends.
    pub(crate) async fn admit(&self, client: u64, kind: WorkKind, cost: usize) -> Option<OwnedSemaphorePermit> {
        if cost > SMALL_REQUEST_COST {
            let permits = self.large_requests.acquire(client, cost.min(PERMITS_PER_CORE)).await;
            tokio::task::yield_now().await;
            return permits;
        }
        self.wait_for_turn(client, kind).await;
        None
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
    use std::pin::pin;
    use std::sync::Arc;

    use futures::future::join_all;
    use futures::poll;
    use parking_lot::Mutex;

    use super::*;

    const CORES: usize = 2;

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

    #[tokio::test]
    async fn running_small_requests_hold_no_permits() {
        let scheduler = FairScheduler::new(CORES);
        for kind in [WorkKind::Read, WorkKind::Write] {
            assert!(scheduler.admit(1, kind, SMALL_REQUEST_COST).await.is_none());
        }
    }

    #[tokio::test]
    async fn large_reads_delay_only_the_large_reads_of_their_own_client() {
        let scheduler = FairScheduler::new(CORES);
        let large_read = |client| scheduler.admit(client, WorkKind::Read, usize::MAX);
        let mut running = join_all([1; CORES].map(large_read)).await;

        let mut queued = pin!(large_read(1));
        for _ in 0..3 {
            assert!(poll!(&mut queued).is_pending());
            assert!(large_read(2).await.is_some());
            scheduler.admit(1, WorkKind::Read, SMALL_REQUEST_COST).await;
        }

        running.pop();
        assert!(queued.await.is_some());
    }
}
