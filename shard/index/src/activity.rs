//! Adapts the building of graphs to the load: on all processors while nobody searches in this process, otherwise on a quarter of them,
//! which all builders share.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use rayon::prelude::*;
use rayon::{ThreadPool, ThreadPoolBuilder};

/// The process counts as searched for this long after a search. This crate's tests would slow each other down.
const PAUSE: Duration = Duration::from_millis(if cfg!(test) { 0 } else { 500 });

/// Time of the last search, in milliseconds from the first call of [`now`], plus one; 0: none yet.
static LAST: AtomicU64 = AtomicU64::new(0);

/// Builders at work in this process. Each shard group has one.
static BUILDERS: AtomicUsize = AtomicUsize::new(0);

fn now() -> u64 {
    static BEGUN: std::sync::OnceLock<Instant> = std::sync::OnceLock::new();
    BEGUN.get_or_init(Instant::now).elapsed().as_millis() as u64 + 1
}

/// Notes that a search begins.
pub(super) fn note_search() {
    LAST.store(now(), Ordering::Relaxed);
}

/// Whether a search has begun in this process `within` so long.
pub(super) fn is_searched(within: Duration) -> bool {
    matches!(LAST.load(Ordering::Relaxed), last @ 1.. if now() < last + within.as_millis() as u64)
}

/// A builder's piece of work. Dropping it sleeps if anybody searches, so that the builder keeps to its share of the processors.
pub(super) struct ThrottleGuard {
    /// Number of threads to build with.
    pub(super) threads: usize,
    begun: Instant,
}

impl ThrottleGuard {
    /// Begins a piece of work on at most `most` threads.
    pub(super) fn begin(most: usize) -> Self {
        let builders = BUILDERS.fetch_add(1, Ordering::Relaxed) + 1;
        let threads = if is_searched(PAUSE) {
            share(cores(), builders)
        } else {
            cores()
        };
        Self {
            threads: threads.min(most),
            begun: Instant::now(),
        }
    }
}

impl Drop for ThrottleGuard {
    fn drop(&mut self) {
        const MAX_REST: Duration = Duration::from_secs(2);
        if is_searched(PAUSE) {
            let builders = BUILDERS.load(Ordering::Relaxed);
            std::thread::sleep(rest(cores(), builders, self.begun.elapsed()).min(MAX_REST));
        }
        BUILDERS.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The threads that build graphs, one per core. `None` if they could not be started.
///
/// Rayon's global pool is not used, because it inherits the priority of whichever thread uses it first.
static POOL: LazyLock<Option<ThreadPool>> = LazyLock::new(|| {
    ThreadPoolBuilder::new()
        .num_threads(cores())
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
pub(super) fn par_map_chunks<T: Sync, R: Send>(items: &[T], threads: usize, work: impl Fn(&[T]) -> R + Sync) -> Vec<R> {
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

/// Asked once, because the answer takes several files to read.
pub(super) fn cores() -> usize {
    static CORES: LazyLock<usize> = LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
    *CORES
}

/// Threads of each builder while people search.
fn share(cores: usize, builders: usize) -> usize {
    (cores / 4 / builders).max(1)
}

/// How long each builder rests after a piece of work, if even one thread is more than its share.
fn rest(cores: usize, builders: usize, worked: Duration) -> Duration {
    worked * (4 * builders).saturating_sub(cores) as u32 / cores as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_builders_together_use_a_quarter_of_the_processors() {
        let second = Duration::from_secs(1);
        for (cores, builders) in [1, 2, 3, 4, 6, 16, 64]
            .into_iter()
            .flat_map(|cores| (1..9).map(move |n| (cores, n)))
        {
            let each = share(cores, builders) as f64 / (second + rest(cores, builders, second)).as_secs_f64();
            let all = each * builders as f64;
            let quarter = cores as f64 / 4.0;
            assert!(
                all > quarter / 2.0 && all < quarter + 1e-6,
                "{builders} builders on {cores} cores use {all}"
            );
        }
    }

    #[test]
    fn builders_count_while_they_work() {
        (0..100).for_each(|_| drop(ThrottleGuard::begin(1)));
        let _two = [ThrottleGuard::begin(1), ThrottleGuard::begin(1)];
        // Other tests build graphs, too.
        let builders = BUILDERS.load(Ordering::Relaxed);
        assert!((2..100).contains(&builders), "{builders}");
    }
}
