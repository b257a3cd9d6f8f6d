//! Throttles background indexing. It may use all cores while the process serves no searches. Otherwise, all indexing
//! tasks together use a quarter of the cores.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use omma_common::cpu::core_count;
use rayon::prelude::*;
use rayon::{ThreadPool, ThreadPoolBuilder};

/// How long indexing stays throttled after a search. It is zero in this crate's tests, which would slow each other.
const THROTTLE_PERIOD: Duration = Duration::from_millis(if cfg!(test) { 0 } else { 500 });
const MAX_SLEEP: Duration = Duration::from_secs(2);

/// The value of [`now_millis`] at the last search, or 0 if there has been none.
static LAST_SEARCH_MILLIS: AtomicU64 = AtomicU64::new(0);

/// The number of [`ThrottleGuard`]s in this process. Each shard group indexes independently.
static ACTIVE_TASKS: AtomicUsize = AtomicUsize::new(0);

/// A monotonic clock that starts at 1.
fn now_millis() -> u64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed().as_millis() as u64 + 1
}

/// Records that a search is starting.
pub(crate) fn record_search() {
    LAST_SEARCH_MILLIS.store(now_millis(), Ordering::Relaxed);
}

/// Whether this process has started a search within the last `period`.
pub(crate) fn has_searched_within(period: Duration) -> bool {
    let last_search = LAST_SEARCH_MILLIS.load(Ordering::Relaxed);
    last_search > 0 && now_millis() < last_search + period.as_millis() as u64
}

/// Held during a batch of indexing work. While the process serves searches, dropping the guard sleeps long enough to
/// keep the task within its share of the CPU.
pub(crate) struct ThrottleGuard {
    /// The number of threads that the batch may use.
    pub(crate) threads: usize,
    started_at: Instant,
}

impl ThrottleGuard {
    /// Begins a batch that can use up to `max_threads` threads.
    pub(crate) fn begin(max_threads: usize) -> Self {
        let tasks = ACTIVE_TASKS.fetch_add(1, Ordering::Relaxed) + 1;
        let threads = if has_searched_within(THROTTLE_PERIOD) {
            threads_per_task(core_count(), tasks)
        } else {
            core_count()
        };
        Self {
            threads: threads.min(max_threads),
            started_at: Instant::now(),
        }
    }
}

impl Drop for ThrottleGuard {
    fn drop(&mut self) {
        if has_searched_within(THROTTLE_PERIOD) {
            let tasks = ACTIVE_TASKS.load(Ordering::Relaxed);
            std::thread::sleep(sleep_time(core_count(), tasks, self.started_at.elapsed()).min(MAX_SLEEP));
        }
        ACTIVE_TASKS.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The threads that build graphs, one per core. `None` if they could not be started.
///
/// Rayon's global pool is not used, because it inherits the priority of whichever thread uses it first.
static POOL: LazyLock<Option<ThreadPool>> = LazyLock::new(|| {
    ThreadPoolBuilder::new()
        .num_threads(core_count())
        .thread_name(|index| format!("omma-graph-{index}"))
        .build()
        .inspect_err(
            |error| tracing::warn!(%error, "cannot start the thread pool, so each graph is built on one thread"),
        )
        .ok()
});

/// Splits `items` into at most `threads` chunks, runs `work` on them in parallel, and returns the results in order.
///
/// The number of chunks bounds the concurrency, which both throttling and usearch rely on. A single chunk runs on the
/// calling thread.
pub(crate) fn par_map_chunks<T: Sync, R: Send>(items: &[T], threads: usize, work: impl Fn(&[T]) -> R + Sync) -> Vec<R> {
    /// Smaller chunks are not worth sending to another thread.
    const MIN_CHUNK_LEN: usize = 4;

    let chunk_len = items.len().div_ceil(threads.max(1)).max(MIN_CHUNK_LEN);
    if items.len() > chunk_len
        && let Some(pool) = &*POOL
    {
        pool.install(|| items.par_chunks(chunk_len).map(&work).collect())
    } else {
        vec![work(items)]
    }
}

/// The number of threads that each task may use while it is throttled.
fn threads_per_task(cores: usize, tasks: usize) -> usize {
    (cores / 4 / tasks).max(1)
}

/// How long a throttled task sleeps after a batch. This is zero unless its share is less than one core.
fn sleep_time(cores: usize, tasks: usize, work_time: Duration) -> Duration {
    work_time * (4 * tasks).saturating_sub(cores) as u32 / cores as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttled_tasks_together_use_a_quarter_of_the_cores() {
        let second = Duration::from_secs(1);
        for cores in [1, 2, 3, 4, 6, 16, 64] {
            for tasks in 1..9 {
                let cycle = second + sleep_time(cores, tasks, second);
                let used_cores = (tasks * threads_per_task(cores, tasks)) as f64 / cycle.as_secs_f64();
                let quarter = cores as f64 / 4.0;
                assert!(
                    used_cores > quarter / 2.0 && used_cores < quarter + 1e-6,
                    "{tasks} tasks use {used_cores} of {cores} cores"
                );
            }
        }
    }

    #[test]
    fn tasks_are_counted_only_while_they_hold_a_guard() {
        for _ in 0..100 {
            drop(ThrottleGuard::begin(1));
        }
        let _guards = [ThrottleGuard::begin(1), ThrottleGuard::begin(1)];
        // Concurrent tests may hold guards too.
        let tasks = ACTIVE_TASKS.load(Ordering::Relaxed);
        assert!((2..100).contains(&tasks), "{tasks}");
    }
}
