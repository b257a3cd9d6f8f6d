//! Creates all semaphores, fair queues and quotas that limit concurrent work on a shard node. The Raft, encoder and
//! OCR crates manage their own queues.
//!
//! A [`FairSemaphore`] shares one pool of permits among all clients, whereas [`ClientSemaphores`] gives each client a
//! separate pool. A *client* is the unit of fair queuing: a tenant, or otherwise an API key or a network address.

use std::sync::Arc;

use omma_common::cpu::core_count;
use omma_server::fair::{ClientSemaphores, FairQuota, FairSemaphore};
use tokio::sync::Semaphore;

/// The maximum number of queued reads. Further reads are rejected.
const MAX_WAITING_READS: usize = 1024;
/// The maximum number of queued metadata changes. Further changes are rejected.
const MAX_WAITING_METADATA_CHANGES: usize = 1024;
/// The maximum number of tenants whose expired images are deleted concurrently.
const MAX_CONCURRENT_EXPIRY_SWEEPS: usize = 4;
/// The maximum number of remote encoders (nodes that only run models) that can connect to one node.
pub(crate) const MAX_REMOTE_ENCODERS: usize = 512;

/// The limiters that apply to the whole node.
pub(crate) struct NodeLimiters {
    /// Concurrent reads. More than two per core would only compete for CPU time.
    pub(crate) reads: FairSemaphore,
    /// The memory of read responses that have not been sent yet, in bytes.
    pub(crate) response_memory: Arc<FairQuota>,
    /// The blocking threads that each client can use for short computations.
    pub(crate) computations: ClientSemaphores,
    /// The blocking threads for collection statistics. These must not queue behind `computations`, because the
    /// coordinator waits only briefly for them.
    pub(crate) collection_stats: ClientSemaphores,
    /// Serializes the metadata changes of clients.
    pub(crate) metadata_changes: FairSemaphore,
    /// Concurrent sweeps for expired images.
    pub(crate) expiry_sweeps: Semaphore,
    /// Connected remote encoders.
    pub(crate) remote_encoders: Arc<Semaphore>,
}

impl NodeLimiters {
    pub(crate) fn new(response_memory_bytes: usize) -> Self {
        Self {
            reads: FairSemaphore::new(core_count() * 2, MAX_WAITING_READS),
            response_memory: FairQuota::new(response_memory_bytes),
            computations: ClientSemaphores::new(core_count() as u32),
            collection_stats: ClientSemaphores::new(1),
            metadata_changes: FairSemaphore::new(1, MAX_WAITING_METADATA_CHANGES),
            expiry_sweeps: Semaphore::new(MAX_CONCURRENT_EXPIRY_SWEEPS),
            remote_encoders: Arc::new(Semaphore::new(MAX_REMOTE_ENCODERS)),
        }
    }
}

/// The per-tenant limiters for writes to one shard group.
pub(crate) struct WriteLimiters {
    /// Limits a tenant's Raft commands in flight. Each command takes permits according to its estimated cost.
    pub(crate) cost: ClientSemaphores,
    /// The blocking threads that read stored images to estimate the size of a tenant's writes.
    pub(crate) size_estimates: ClientSemaphores,
}

impl WriteLimiters {
    pub(crate) fn new(cost_budget: u32) -> Self {
        Self {
            cost: ClientSemaphores::new(cost_budget),
            size_estimates: ClientSemaphores::new(1),
        }
    }
}

/// The limiters for concurrent job steps, by kind of job. A step is one batch of a background job's work. One tenant
/// can hold at most half of a [`FairSemaphore`]'s permits.
pub(crate) struct JobLimiters {
    /// Backfills. A tenant gets two permits, so that one step keeps the encoders busy while another reads the store.
    pub(crate) backfills: FairSemaphore,
    /// Updates and deletions by filter.
    pub(crate) filter_jobs: FairSemaphore,
    /// Locks that serialize the steps of `filter_jobs`. Here the key is not a client, but a collection and shard group.
    pub(crate) filter_steps: ClientSemaphores,
    /// Searches for duplicates. A tenant gets only one permit, because these searches compete with client requests.
    pub(crate) duplicate_searches: FairSemaphore,
    /// Steps that form groups of duplicates.
    pub(crate) duplicate_groupings: FairSemaphore,
}

impl JobLimiters {
    pub(crate) fn new() -> Self {
        // The queues need no limit, because the number of jobs is limited by a quota.
        let semaphore = |permits| FairSemaphore::new(permits, usize::MAX);
        Self {
            backfills: semaphore(4),
            filter_jobs: semaphore(8),
            filter_steps: ClientSemaphores::new(1),
            duplicate_searches: semaphore(2),
            duplicate_groupings: semaphore(2),
        }
    }
}
