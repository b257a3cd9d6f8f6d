//! Enforces the time limit for decoding. A decoding thread cannot be stopped, so when it exceeds the limit, its picture
//! is answered with an error and another thread takes its place. The old thread keeps its share of the memory until it
//! finishes, and then ends. The number of replaced threads is bounded; beyond it, a thread that finishes late goes on
//! with the next picture.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use crate::os::Clock;

/// Most replaced threads that are still decoding.
const MAX_REPLACED: usize = 8;

/// What a decoding thread does. `T` is the ticket through which the caller is answered.
pub(crate) struct Worker<T>(Mutex<State<T>>, Clock);

struct State<T> {
    /// The picture, and the start of its decoding; `None` while the thread waits for memory.
    picture: Option<(T, Option<Duration>)>,
    /// Whether another thread has taken this one's place.
    replaced: bool,
}

impl<T> Worker<T> {
    /// The thread starts to decode a picture.
    pub(crate) fn begin(&self, ticket: T) {
        self.0.lock().picture = Some((ticket, Some(self.1.now())));
    }

    /// Runs `wait` outside the time limit, which starts again afterwards.
    pub(crate) fn pause<R>(&self, wait: impl FnOnce() -> R) -> R {
        self.set_start(None);
        let waited = wait();
        self.set_start(Some(self.1.now()));
        waited
    }

    fn set_start(&self, time: Option<Duration>) {
        if let Some((_, start)) = &mut self.0.lock().picture {
            *start = time;
        }
    }

    /// The thread has finished its picture. `None` if it took too long, so that its caller has been answered.
    pub(crate) fn end(&self) -> Option<T> {
        self.0.lock().picture.take().map(|(ticket, _)| ticket)
    }

    pub(crate) fn is_replaced(&self) -> bool {
        self.0.lock().replaced
    }
}

/// Watches all decoding threads.
pub(crate) struct Watchdog<T> {
    /// Time limit for one decode.
    pub limit: Duration,
    workers: Mutex<Vec<Weak<Worker<T>>>>,
}

impl<T> Watchdog<T> {
    pub(crate) fn new(limit: Duration) -> Self {
        Self { limit, workers: Mutex::default() }
    }

    /// Registers a thread until its worker is dropped. `clock` measures its decodes.
    pub(crate) fn worker(&self, clock: Clock) -> Arc<Worker<T>> {
        let worker = Arc::new(Worker(Mutex::new(State { picture: None, replaced: false }), clock));
        self.workers.lock().push(Arc::downgrade(&worker));
        worker
    }

    /// Returns the tickets of the pictures that exceed the time limit, each once, and whether to start a new thread in
    /// place of the old one.
    pub(crate) fn take_overdue(&self) -> Vec<(T, bool)> {
        let mut workers = self.workers.lock();
        workers.retain(|worker| worker.strong_count() > 0);
        let all: Vec<_> = workers.iter().filter_map(Weak::upgrade).collect();
        let mut replaced = all.iter().filter(|worker| worker.is_replaced()).count();
        let check = |worker: &Arc<Worker<T>>| {
            let mut state = worker.0.lock();
            let is_overdue = |start: Option<Duration>| start.is_some_and(|start| worker.1.now() > start + self.limit);
            let (ticket, _) = state.picture.take_if(|(_, start)| is_overdue(*start))?;
            state.replaced = replaced < MAX_REPLACED;
            replaced += usize::from(state.replaced);
            Some((ticket, state.replaced))
        };
        all.iter().filter_map(check).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_millis(20);

    #[test]
    fn only_slow_decodes_time_out() {
        let watch = Watchdog::new(LIMIT);
        let (slow, quick, waits) =
            (watch.worker(Clock::wall()), watch.worker(Clock::wall()), watch.worker(Clock::wall()));
        slow.begin("slow");
        waits.begin("waits");
        waits.pause(|| {
            std::thread::sleep(LIMIT * 2);
            quick.begin("quick");
            assert_eq!(watch.take_overdue(), [("slow", true)]);
        });
        assert!(watch.take_overdue().is_empty(), "once");
        assert_eq!((slow.end(), slow.is_replaced()), (None, true));
        assert_eq!((quick.end(), waits.end()), (Some("quick"), Some("waits")));
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn by_a_threads_own_clock_only_work_counts() {
        let watch = Watchdog::new(LIMIT);
        let worker = watch.worker(Clock::of_this_thread());
        worker.begin(());
        std::thread::sleep(LIMIT * 2);
        assert!(watch.take_overdue().is_empty());
        let begun = std::time::Instant::now();
        while watch.take_overdue().is_empty() {
            assert!(begun.elapsed() < Duration::from_secs(60));
        }
    }

    #[test]
    fn the_number_of_replaced_threads_is_bounded() {
        let watch = Watchdog::new(LIMIT);
        let mut workers: Vec<_> = (0..MAX_REPLACED + 2).map(|_| watch.worker(Clock::wall())).collect();
        workers.iter().for_each(|worker| worker.begin(()));
        std::thread::sleep(LIMIT * 2);
        assert_eq!(watch.take_overdue().iter().filter(|(_, replace)| *replace).count(), MAX_REPLACED);
        assert!(workers.iter().all(|worker| worker.end().is_none()));
        // Two were not replaced, so they go on; the threads that were replaced end.
        workers.retain(|worker| !worker.is_replaced());
        assert_eq!(workers.len(), 2);
        workers[0].begin(());
        std::thread::sleep(LIMIT * 2);
        assert_eq!(watch.take_overdue(), [((), true)]);
        drop(workers);
        assert!(watch.take_overdue().is_empty() && watch.workers.lock().is_empty());
    }
}
