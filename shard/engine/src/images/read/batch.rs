//! Runs a batch of store reads, in parallel if they turn out to be waiting for the disk.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use tokio::runtime::Handle;

/// A read that takes longer than this is assumed to have waited for the disk.
const SLOW_READ_THRESHOLD: Duration = Duration::from_micros(60);
/// Number of slow reads after which worker threads are started. While all data is in memory, workers only add overhead.
const SLOW_READS_BEFORE_PARALLEL: usize = 2;
/// Maximum number of concurrent reads, including the calling thread.
const MAX_THREADS: usize = 8;
/// Minimum number of reads that justifies another thread.
const READS_PER_THREAD: usize = 4;

/// A queue of keys to read, shared by the calling thread and its workers.
struct ReadQueue<F> {
    keys: Vec<u64>,
    read: F,
    /// Position of the first key that no thread has taken.
    next_position: AtomicUsize,
}

impl<R, F: Fn(u64) -> R> ReadQueue<F> {
    /// Claims and reads keys until none is left, and yields the position and result of each. No key is claimed twice.
    fn claim_and_read(&self) -> impl Iterator<Item = (usize, R)> {
        std::iter::from_fn(|| {
            let position = self.next_position.fetch_add(1, Ordering::Relaxed);
            Some((position, (self.read)(*self.keys.get(position)?)))
        })
    }
}

/// Calls `read` for each of `keys`, and returns the results in the same order.
///
/// The calling thread reads alone until it sees slow reads. It then adds workers from the runtime's blocking pool,
/// since creating a thread would cost as much as a read. It never waits for a worker that has not started.
pub(super) fn read_all<R: Send + 'static>(keys: &[u64], read: impl Fn(u64) -> R + Send + Sync + 'static) -> Vec<R> {
    let reads = Arc::new(ReadQueue {
        keys: keys.to_vec(),
        read,
        next_position: AtomicUsize::new(0),
    });
    let (sender, worker_results) = mpsc::channel();
    let mut results: Vec<Option<R>> = keys.iter().map(|_| None).collect();

    let mut slow_reads = 0;
    let mut read_started = Instant::now();
    for (position, result) in reads.claim_and_read() {
        results[position] = Some(result);
        let is_slow = read_started.elapsed() > SLOW_READ_THRESHOLD;
        read_started = Instant::now();
        if !is_slow {
            continue;
        }

        slow_reads += 1;
        if slow_reads == SLOW_READS_BEFORE_PARALLEL
            && let Ok(runtime) = Handle::try_current()
        {
            let threads = ((keys.len() - position) / READS_PER_THREAD).min(MAX_THREADS);
            // The calling thread counts as the first thread.
            for _ in 1..threads {
                let reads = reads.clone();
                let sender = sender.clone();
                runtime.spawn_blocking(move || {
                    reads
                        .claim_and_read()
                        .try_for_each(|result| sender.send(result))
                        .is_ok()
                });
            }
        }
    }
    drop(sender);

    let claimed_by_workers = results.iter().filter(|result| result.is_none()).count();
    for (position, result) in worker_results.iter().take(claimed_by_workers) {
        results[position] = Some(result);
    }

    // A result can only be missing now if its worker panicked. Such a key is read again on this thread.
    results
        .into_iter()
        .zip(keys)
        .map(|(result, key)| result.unwrap_or_else(|| (reads.read)(*key)))
        .collect()
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::thread::{ThreadId, current, sleep};

    use tokio::runtime::Builder;

    use super::*;

    /// Runs `count` slow reads, which panic on threads for which `should_panic_on` is true. Returns the number of
    /// threads used.
    fn read_slowly(count: u64, should_panic_on: impl Fn(ThreadId) -> bool + Send + Sync + 'static) -> usize {
        let slow_read = move |key| {
            sleep(Duration::from_millis(5));
            assert!(!should_panic_on(current().id()));
            (key, current().id())
        };
        let requested: Vec<u64> = (0..count).collect();
        let (keys, threads): (Vec<_>, HashSet<_>) = read_all(&requested, slow_read).into_iter().unzip();
        assert!(keys.into_iter().eq(0..count));
        threads.len()
    }

    #[test]
    fn slow_reads_overlap_and_keep_their_order() {
        let runtime = Builder::new_current_thread().build().unwrap();
        let _entered = runtime.enter();
        for count in [0, 1, 2, 3, 100] {
            let threads = read_slowly(count, |_| false);
            assert!(threads <= MAX_THREADS && (threads > 1) == (count == 100), "{count}");
        }
    }

    #[test]
    fn all_keys_are_read_if_workers_are_unavailable_or_panic() {
        assert_eq!(read_slowly(20, |_| false), 1);
        let runtime = Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
        let _entered = runtime.enter();
        let caller = current().id();
        assert_eq!(read_slowly(20, move |thread| thread != caller), 1);
        let (_keep_pool_busy, busy) = mpsc::channel::<()>();
        runtime.spawn_blocking(move || busy.recv());
        assert_eq!(read_slowly(20, |_| false), 1);
    }
}
