//! Runs the work of building a graph on several threads.

use std::sync::LazyLock;

use omma_common::cpu::core_count;
use rayon::prelude::*;
use rayon::{ThreadPool, ThreadPoolBuilder};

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
