//! The CPU budget of a node's background work, which gives way to searches.
//!
//! | Work | On a node without searches | While the node serves searches |
//! |---|---|---|
//! | Indexing | All cores | A quarter of the cores, for all indexes together |
//! | Bulk loads | Any rate | A fixed rate for each collection |
//! | Jobs | One thread for each core, shared among tenants | The same. Their threads have a lower priority. |

mod write_pacer;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use omma_cluster::uid::CollectionUid;
use omma_common::cpu::core_count;
use omma_common::deadline::Deadline;

use self::write_pacer::WritePacer;
use crate::fair::{Budget, BudgetPermit};

/// Background work gives way for this long after the start of a search.
const SEARCH_PERIOD: Duration = Duration::from_millis(500);
/// The longest pause after a batch of indexing.
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// Decides how much CPU time the background work of one node may use. Clones share the same budget.
#[derive(Clone)]
pub struct BackgroundBudget(Arc<State>);

struct State {
    created_at: Instant,
    /// When the last search started, in milliseconds since `created_at` plus one. Zero if there has been none.
    last_search_millis: AtomicU64,
    /// The number of [`Batch`]es. Each shard group indexes independently.
    active_batches: AtomicUsize,
    job_cores: Budget,
    write_pacer: WritePacer,
}

impl Default for BackgroundBudget {
    /// Creates a budget that never delays writes.
    fn default() -> Self {
        Self::new(0)
    }
}

impl fmt::Debug for BackgroundBudget {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("BackgroundBudget").finish_non_exhaustive()
    }
}

impl BackgroundBudget {
    /// Creates a budget. While the node serves searches, each collection may write `writes_per_core` records per second
    /// and core. A rate of 0 means no limit.
    pub fn new(writes_per_core: u32) -> Self {
        Self(Arc::new(State {
            created_at: Instant::now(),
            last_search_millis: AtomicU64::new(0),
            active_batches: AtomicUsize::new(0),
            job_cores: Budget::single_pool(core_count() as u64),
            write_pacer: WritePacer::new(writes_per_core.saturating_mul(core_count() as u32)),
        }))
    }

    /// Records that a search is starting.
    pub fn record_search(&self) {
        self.0.last_search_millis.store(self.now_millis(), Ordering::Relaxed);
    }

    /// Whether the node has started a search within the last `period`.
    pub fn has_searched_within(&self, period: Duration) -> bool {
        let last_search = self.0.last_search_millis.load(Ordering::Relaxed);
        last_search > 0 && self.now_millis() < last_search + period.as_millis() as u64
    }

    fn now_millis(&self) -> u64 {
        self.0.created_at.elapsed().as_millis() as u64 + 1
    }

    /// Starts a batch of indexing that can use up to `max_threads` threads. Pass it to [`Self::pause_after`] when the
    /// work is done.
    pub fn start_batch(&self, max_threads: usize) -> Batch<'_> {
        let batches = self.0.active_batches.fetch_add(1, Ordering::Relaxed) + 1;
        let threads = if self.has_searched_within(SEARCH_PERIOD) {
            threads_per_batch(core_count(), batches)
        } else {
            core_count()
        };
        Batch {
            active_batches: &self.0.active_batches,
            threads: threads.min(max_threads),
            started_at: Instant::now(),
        }
    }

    /// Ends `batch`. While the node serves searches, this blocks the thread for up to two seconds, to keep indexing
    /// within its share of the CPU.
    pub fn pause_after(&self, batch: Batch<'_>) {
        if self.has_searched_within(SEARCH_PERIOD) {
            let batches = self.0.active_batches.load(Ordering::Relaxed);
            std::thread::sleep(pause(core_count(), batches, batch.started_at.elapsed()).min(MAX_PAUSE));
        }
    }

    /// Schedules a write of `count` records to `collection`, and returns how long the caller must delay it: at most
    /// `max_delay`.
    pub fn reserve_write(&self, collection: CollectionUid, count: usize, max_delay: Duration) -> Duration {
        if !self.has_searched_within(SEARCH_PERIOD) {
            return Duration::ZERO;
        }
        self.0.write_pacer.reserve(collection, count, Instant::now(), max_delay)
    }

    /// Blocks until a job of `tenant` may use `threads` cores. Returns `None` if `deadline` passes first.
    pub fn acquire_job_cores(&self, tenant: u64, threads: usize, deadline: Deadline) -> Option<BudgetPermit<'_>> {
        self.0.job_cores.acquire(tenant, threads as u64, deadline)
    }
}

/// A batch of indexing in progress. Dropping it ends the batch without a pause.
#[must_use]
pub struct Batch<'a> {
    active_batches: &'a AtomicUsize,
    threads: usize,
    started_at: Instant,
}

impl Batch<'_> {
    /// Returns the number of threads that the batch may use.
    pub fn threads(&self) -> usize {
        self.threads
    }
}

impl Drop for Batch<'_> {
    fn drop(&mut self) {
        self.active_batches.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The number of threads that each batch may use while the node serves searches.
fn threads_per_batch(cores: usize, batches: usize) -> usize {
    (cores / 4 / batches).max(1)
}

/// How long to pause after a batch while the node serves searches. It is zero unless its share is less than one core.
fn pause(cores: usize, batches: usize, work_time: Duration) -> Duration {
    work_time * (4 * batches).saturating_sub(cores) as u32 / cores as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttled_batches_together_use_a_quarter_of_the_cores() {
        let second = Duration::from_secs(1);
        for cores in [1, 2, 3, 4, 6, 16, 64] {
            for batches in 1..9 {
                let cycle = second + pause(cores, batches, second);
                let used_cores = (batches * threads_per_batch(cores, batches)) as f64 / cycle.as_secs_f64();
                let quarter = cores as f64 / 4.0;
                assert!(
                    used_cores > quarter / 2.0 && used_cores < quarter + 1e-6,
                    "{batches} batches use {used_cores} of {cores} cores"
                );
            }
        }
    }

    #[test]
    fn batches_are_counted_until_they_end() {
        let budget = BackgroundBudget::default();
        drop(budget.start_batch(1));
        budget.pause_after(budget.start_batch(1));
        let _batches = [budget.start_batch(1), budget.start_batch(1)];
        assert_eq!(budget.0.active_batches.load(Ordering::Relaxed), 2);
    }

    #[test]
    fn a_search_slows_down_only_its_own_node_and_only_for_a_while() {
        let [searched, other] = [1, 1].map(BackgroundBudget::new);
        let is_slowed = |budget: &BackgroundBudget| {
            let delays = [0; 2].map(|_| budget.reserve_write(CollectionUid(1), 1_000_000, MAX_PAUSE));
            delays[1] == MAX_PAUSE
        };

        searched.record_search();
        assert!(is_slowed(&searched));
        assert!(!is_slowed(&other));
        assert_eq!(other.start_batch(usize::MAX).threads(), core_count());

        while searched.has_searched_within(SEARCH_PERIOD) {
            std::thread::sleep(SEARCH_PERIOD / 10);
        }
        assert!(!is_slowed(&searched));
    }
}
