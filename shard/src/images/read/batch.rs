//! Does many reads of the store as one batch, so that their waits for the disk overlap.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use tokio::runtime::Handle;

/// A read that takes longer has waited for the disk.
const SLOW: Duration = Duration::from_micros(60);
/// Other threads help after so many slow reads. While all is in memory, they would only cost.
const SLOW_READS: usize = 2;
/// Most reads at the same time, and the fewest that are worth a thread.
const MAX_THREADS: usize = 8;
const READS_PER_THREAD: usize = 4;

struct Reads<F> {
    keys: Vec<u64>,
    read: F,
    /// Position of the first key that no thread has taken.
    next: AtomicUsize,
}

impl<R, F: Fn(u64) -> R> Reads<F> {
    /// Reads keys, each once among all threads, and returns their positions and results.
    fn take(&self) -> impl Iterator<Item = (usize, R)> {
        std::iter::from_fn(|| {
            let position = self.next.fetch_add(1, Ordering::Relaxed);
            Some((position, (self.read)(*self.keys.get(position)?)))
        })
    }
}

/// The results of `read` for all `keys`, in their order. The helpers are the runtime's blocking threads: a new thread would cost as much
/// as a read. It never waits for a helper that has not begun.
pub(super) fn read_all<R: Send + 'static>(keys: &[u64], read: impl Fn(u64) -> R + Send + Sync + 'static) -> Vec<R> {
    let reads = Arc::new(Reads {
        keys: keys.to_vec(),
        read,
        next: AtomicUsize::new(0),
    });
    let (sender, helped) = mpsc::channel();
    let (mut done, mut slow, mut begun) = (Vec::from_iter(keys.iter().map(|_| None)), 0, Instant::now());
    for (position, result) in reads.take() {
        done[position] = Some(result);
        if std::mem::replace(&mut begun, Instant::now()).elapsed() <= SLOW {
            continue;
        }
        slow += 1;
        let Some(runtime) = (slow == SLOW_READS).then(|| Handle::try_current().ok()).flatten() else {
            continue;
        };
        for _ in 1..((keys.len() - position) / READS_PER_THREAD).min(MAX_THREADS) {
            let (reads, sender) = (reads.clone(), sender.clone());
            runtime.spawn_blocking(move || reads.take().try_for_each(|one| sender.send(one)).is_ok());
        }
    }
    drop(sender);
    let missing = done.iter().filter(|result| result.is_none()).count();
    helped
        .iter()
        .take(missing)
        .for_each(|(position, result)| done[position] = Some(result));
    // A result is only missing now if its helper has panicked.
    done.into_iter()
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

    /// The number of threads that took part.
    fn read_slowly(count: u64, is_broken: impl Fn(ThreadId) -> bool + Send + Sync + 'static) -> usize {
        let slowly = move |key| {
            sleep(Duration::from_millis(5));
            assert!(!is_broken(current().id()));
            (key, current().id())
        };
        let (keys, threads): (Vec<_>, HashSet<_>) = read_all(&Vec::from_iter(0..count), slowly).into_iter().unzip();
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
    fn all_is_read_if_helpers_are_missing_or_busy_or_panic() {
        assert_eq!(read_slowly(20, |_| false), 1);
        let runtime = Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
        let (_entered, own) = (runtime.enter(), current().id());
        assert_eq!(read_slowly(20, move |thread| thread != own), 1);
        let (_until_the_end, busy) = mpsc::channel::<()>();
        runtime.spawn_blocking(move || busy.recv());
        assert_eq!(read_slowly(20, |_| false), 1);
    }
}
