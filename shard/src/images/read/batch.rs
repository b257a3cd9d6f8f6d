//! Does many reads of the store as one batch, so that their waits for the disk overlap.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// A read that takes longer has waited for the disk.
const SLOW: Duration = Duration::from_micros(60);
/// Threads begin after so many slow reads. While all is in memory, they would only cost.
const SLOW_READS: usize = 2;
/// Most reads at the same time, and the fewest that are worth a thread.
const MAX_THREADS: usize = 8;
const READS_PER_THREAD: usize = 4;

/// The results of `read` for all `items`, in their order.
pub(super) fn read_all<T: Sync, R: Send>(items: &[T], read: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let (next, done) = (AtomicUsize::new(0), Mutex::new(Vec::with_capacity(items.len())));
    let read_next = || {
        let (position, begun) = (next.fetch_add(1, Ordering::Relaxed), Instant::now());
        let result = read(items.get(position)?);
        done.lock().push((position, result));
        Some(begun.elapsed())
    };
    let read_rest = || std::iter::from_fn(&read_next).for_each(drop);
    if std::iter::from_fn(&read_next).filter(|took| *took > SLOW).nth(SLOW_READS - 1).is_some() {
        let threads = (items.len() - next.load(Ordering::Relaxed)) / READS_PER_THREAD;
        std::thread::scope(|scope| {
            // This thread does the work of those that cannot start.
            (1..threads.min(MAX_THREADS))
                .for_each(|_| drop(std::thread::Builder::new().spawn_scoped(scope, read_rest)));
            read_rest();
        });
    }
    let mut done = done.into_inner();
    done.sort_unstable_by_key(|(position, _)| *position);
    done.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn slow_reads_overlap_and_keep_their_order() {
        for count in [0, 1, 2, 3, 100] {
            let slowly = |item: &usize| {
                std::thread::sleep(Duration::from_millis(5));
                (*item, std::thread::current().id())
            };
            let (items, threads): (Vec<_>, HashSet<_>) =
                read_all(&Vec::from_iter(0..count), slowly).into_iter().unzip();
            assert!(items.into_iter().eq(0..count));
            assert!(threads.len() <= MAX_THREADS && (threads.len() > 1) == (count == 100), "{count}");
        }
    }
}
