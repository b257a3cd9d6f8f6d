//! Shares the cores among the inferences that run at the same time.
//!
//! A transformer runs in steps of a few milliseconds. Before each, it asks how many threads it may use: several on an
//! idle node, and one on a busy node, where spreading would only add overhead. An inference for a write or a job also
//! pauses there while queries need its core.

use std::cell::Cell;
use std::marker::PhantomData;
use std::time::{Duration, Instant};

use omma_common::cpu::core_count;
use parking_lot::{Condvar, Mutex};
use rustix::time::{ClockId, clock_gettime};

/// The most threads that share one inference. More would mostly wait for memory.
pub(crate) const MAX_THREADS: usize = 8;
/// An inference stops pausing once it has taken this multiple of its CPU time, so queries cannot stall writes.
const MAX_SLOWDOWN: u32 = 4;

static USAGE: Mutex<Usage> = Mutex::new(Usage {
    queries: 0,
    wanted_by_queries: 0,
    other_tasks: 0,
});
/// Signaled when [`USAGE`] falls.
static FREED: Condvar = Condvar::new();

thread_local! {
    static CURRENT_TASK: Cell<Option<Task>> = const { Cell::new(None) };
}

/// What a thread computes for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A query that has a [`PendingQuery`].
    Query,
    /// The inference for a write, or the decoding for any request.
    Write,
    /// Background work. It uses only its own thread, because other threads would not have its low priority.
    Background,
}

#[derive(Debug, Clone, Copy)]
struct Usage {
    /// The queries that are queued or running.
    queries: usize,
    /// The threads that those queries could use together.
    wanted_by_queries: usize,
    /// The other tasks that are running, and not pausing.
    other_tasks: usize,
}

impl Usage {
    /// Whether another task that is not a query can run without slowing one down.
    fn has_room(self, cores: usize) -> bool {
        self.queries == 0 || self.wanted_by_queries + self.other_tasks < cores
    }

    /// Returns the number of threads for a task that is already counted.
    fn threads(self, purpose: Purpose, cores: usize) -> usize {
        let share = match purpose {
            Purpose::Query => cores.saturating_sub(self.other_tasks) / self.queries.max(1),
            Purpose::Write => cores.saturating_sub(self.wanted_by_queries) / self.other_tasks.max(1),
            Purpose::Background => 1,
        };
        share.clamp(1, MAX_THREADS)
    }
}

#[derive(Clone, Copy)]
struct Task {
    purpose: Purpose,
    started_at: Instant,
    cpu_time_at_start: Duration,
    steps: usize,
    /// The sum of the steps' numbers of threads.
    threads: usize,
}

/// Claims cores for a query until it is dropped. The claim begins when the query is queued for inference, so that a core
/// is free by the time that its thread wakes up.
pub(crate) struct PendingQuery {
    threads: usize,
}

impl PendingQuery {
    /// Claims the `threads` that the query's model can use.
    pub(crate) fn new(threads: usize) -> Self {
        let mut usage = USAGE.lock();
        usage.queries += 1;
        usage.wanted_by_queries += threads;
        Self { threads }
    }
}

impl Drop for PendingQuery {
    fn drop(&mut self) {
        let mut usage = USAGE.lock();
        usage.queries -= 1;
        usage.wanted_by_queries -= self.threads;
        FREED.notify_all();
    }
}

/// Marks the calling thread as busy until it is dropped.
pub(crate) struct RunningTask(PhantomData<*const ()>);

impl RunningTask {
    pub(crate) fn new(purpose: Purpose) -> Self {
        let task = Task {
            purpose,
            started_at: Instant::now(),
            cpu_time_at_start: thread_cpu_time(),
            steps: 0,
            threads: 0,
        };
        assert!(CURRENT_TASK.replace(Some(task)).is_none(), "tasks cannot be nested");
        if purpose != Purpose::Query {
            USAGE.lock().other_tasks += 1;
        }
        Self(PhantomData)
    }

    /// Ends the task, and returns the mean number of threads of its steps.
    pub(crate) fn finish(self) -> f64 {
        let task = CURRENT_TASK.get().filter(|task| task.steps > 0);
        task.map_or(1.0, |task| task.threads as f64 / task.steps as f64)
    }
}

impl Drop for RunningTask {
    fn drop(&mut self) {
        if CURRENT_TASK.take().is_some_and(|task| task.purpose != Purpose::Query) {
            USAGE.lock().other_tasks -= 1;
            FREED.notify_all();
        }
    }
}

/// Blocks while the calling thread's [`RunningTask`] should give way to queries. Returns the number of threads for its
/// next step.
pub(crate) fn wait_for_turn() -> usize {
    let Some(task) = CURRENT_TASK.get() else { return 1 };
    let cores = core_count();
    let pause_until = task.started_at + (thread_cpu_time() - task.cpu_time_at_start) * MAX_SLOWDOWN;

    let mut usage = USAGE.lock();
    if task.purpose != Purpose::Query {
        usage.other_tasks -= 1;
        FREED.wait_while_until(&mut usage, |usage| !usage.has_room(cores), pause_until);
        usage.other_tasks += 1;
    }
    let threads = usage.threads(task.purpose, cores);
    CURRENT_TASK.set(Some(Task {
        steps: task.steps + 1,
        threads: task.threads + threads,
        ..task
    }));
    threads
}

fn thread_cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(queries: usize, other_tasks: usize) -> Usage {
        Usage {
            queries,
            wanted_by_queries: queries * MAX_THREADS,
            other_tasks,
        }
    }

    #[test]
    fn a_task_spreads_only_over_idle_cores() {
        assert_eq!(usage(1, 0).threads(Purpose::Query, 2), 2);
        assert_eq!(usage(0, 1).threads(Purpose::Write, 64), MAX_THREADS);
        assert_eq!(usage(0, 1).threads(Purpose::Background, 64), 1);
        for cores in 1..40 {
            for (queries, writes) in (0..144).map(|case| (case / 12, case % 12)) {
                let [query_threads, write_threads] =
                    [Purpose::Query, Purpose::Write].map(|purpose| usage(queries, writes).threads(purpose, cores));
                let total = queries * query_threads + writes * write_threads;
                assert!(total <= cores.max(queries + writes), "{cores}, {queries}, {writes}");
            }
        }
    }

    #[test]
    fn only_the_tasks_whose_cores_queries_need_give_way() {
        assert!(usage(0, 9).has_room(2));
        assert!(!usage(1, 0).has_room(2));
        assert!(usage(1, 7).has_room(16));
        assert!(!usage(1, 8).has_room(16));
    }

    #[test]
    fn a_write_pauses_for_a_query_but_is_not_stalled_by_it() {
        const WORK: Duration = Duration::from_millis(5);
        let started_at = Instant::now();
        let _write = RunningTask::new(Purpose::Write);
        let cpu_time = thread_cpu_time();
        while thread_cpu_time() - cpu_time < WORK {}

        let _query = PendingQuery::new(core_count());
        assert_eq!(wait_for_turn(), 1);
        assert!(started_at.elapsed() >= WORK * MAX_SLOWDOWN);
    }
}
