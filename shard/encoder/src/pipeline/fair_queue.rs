//! A fair queue between threads. Tenants get equal time of the threads, whatever their entries cost. A tenant's queries are
//! served by their deadlines, the earliest first, and take turns with its writes, which keep their order.
//!
//! So a tenant with a thousand pictures waits for its own thousand, and a tenant with one waits for a free thread. The
//! number of entries in progress is limited for each tenant, to one fewer while other tenants are served: a tenant that
//! returns within a second finds a free core.

mod state;

use std::time::{Duration, Instant};

use omma_common::deadline::Deadline;
use parking_lot::{Condvar, Mutex, MutexGuard};

use self::state::{ACTIVE_TIME, State};

/// A flow, as in fair queueing: the pictures of one tenant's queries, or of its writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Flow {
    /// Any number that identifies the tenant.
    pub client: u64,
    /// Whether these are queries, whose callers wait for the answer, and not writes.
    pub urgent: bool,
}

impl Flow {
    /// The flow for callers that do not distinguish tenants.
    pub const COMMON: Self = Self {
        client: 0,
        urgent: false,
    };
}

/// The part of a flow that is for one set of models, so that pictures for a quick model pass those that wait for a slow one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Lane {
    pub(crate) flow: Flow,
    /// Any number that identifies the models.
    pub(crate) models: u64,
}

impl From<Flow> for Lane {
    fn from(flow: Flow) -> Self {
        Self { flow, models: 0 }
    }
}

pub(crate) struct FairQueue<T> {
    state: Mutex<State<T>>,
    /// Signals new entries, finished entries and the end of the queue.
    changed: Condvar,
    /// Most entries of one tenant in progress at once.
    max_per_tenant: usize,
}

impl<T> FairQueue<T> {
    /// At most `max_per_tenant` entries of one tenant are in progress at once.
    pub(crate) fn new(max_per_tenant: usize) -> Self {
        Self {
            state: Mutex::new(State::new()),
            changed: Condvar::new(),
            max_per_tenant,
        }
    }

    /// Adds `entry` to `lane`. Drops it if the queue is closed.
    pub(crate) fn push(&self, lane: Lane, deadline: Deadline, entry: T) {
        let mut state = self.state.lock();
        if !state.closed {
            state.push(lane, deadline, entry);
            self.changed.notify_one();
        }
    }

    /// Whether fewer than `max_waiting` entries wait, or none of `lane`.
    pub(crate) fn has_room(&self, lane: Lane, max_waiting: usize) -> bool {
        let lanes = &self.state.lock().lanes;
        lanes.iter().map(|(_, entries)| entries.len()).sum::<usize>() < max_waiting
            || lanes.iter().all(|(other, _)| *other != lane)
    }

    /// Gives each entry to `work`, until the queue is closed.
    pub(crate) fn serve(&self, mut work: impl FnMut(Flow, T)) {
        while let Some((lane, entry)) = self.pop(1, Duration::ZERO).and_then(|mut one| one.pop()) {
            let begun = Instant::now();
            work(lane.flow, entry);
            self.done(lane, begun.elapsed());
        }
    }

    /// Waits for an entry and takes up to `most`; if there are fewer, waits up to `batch_wait` for more. Each entry is
    /// in progress until [`FairQueue::done`]. `None` once the queue is closed.
    pub(crate) fn pop(&self, most: usize, batch_wait: Duration) -> Option<Vec<(Lane, T)>> {
        self.pop_ready(most, batch_wait, |_| true)
    }

    /// Like [`FairQueue::pop`], but passes over a lane while its first entry is not ready. [`FairQueue::wake`] says that this
    /// may have changed.
    pub(crate) fn pop_ready(
        &self,
        most: usize,
        batch_wait: Duration,
        is_ready: impl Fn(&T) -> bool,
    ) -> Option<Vec<(Lane, T)>> {
        self.pop_locked(self.state.lock(), most, batch_wait, is_ready)
    }

    fn pop_locked(
        &self,
        mut state: MutexGuard<'_, State<T>>,
        most: usize,
        batch_wait: Duration,
        is_ready: impl Fn(&T) -> bool,
    ) -> Option<Vec<(Lane, T)>> {
        let first = loop {
            if state.closed {
                return None;
            }
            match state.take(self.max_per_tenant, Instant::now(), &is_ready) {
                Some(first) => break first,
                None if state.lanes.is_empty() => self.changed.wait(&mut state),
                // A tenant's limit rises when the others are no longer active.
                None => drop(self.changed.wait_for(&mut state, ACTIVE_TIME)),
            }
        };
        let mut batch = vec![first];
        let end = Instant::now() + batch_wait;
        while batch.len() < most && !state.closed {
            match state.take(self.max_per_tenant, Instant::now(), &is_ready) {
                Some(next) => batch.push(next),
                None if batch_wait.is_zero() || self.changed.wait_until(&mut state, end).timed_out() => break,
                None => {}
            }
        }
        // This thread may have consumed wake-ups for others while it waited for a full batch.
        if !state.lanes.is_empty() {
            self.changed.notify_one();
        }
        Some(batch)
    }

    /// Like [`FairQueue::pop`] for a queue without a limit per tenant, but returns no entries if none comes within `time`.
    pub(crate) fn pop_within(&self, time: Duration, most: usize, batch_wait: Duration) -> Option<Vec<(Lane, T)>> {
        let mut state = self.state.lock();
        self.changed
            .wait_while_for(&mut state, |state| state.lanes.is_empty() && !state.closed, time);
        match state.lanes.is_empty() && !state.closed {
            true => Some(Vec::new()),
            false => self.pop_locked(state, most, batch_wait, |_| true),
        }
    }

    /// Lets a waiting [`FairQueue::pop_ready`] look again.
    pub(crate) fn wake(&self) {
        if !self.state.lock().lanes.is_empty() {
            self.changed.notify_one();
        }
    }

    /// A thread has finished an entry of `lane`, which `took` this much of its time.
    pub(crate) fn done(&self, lane: Lane, took: Duration) {
        self.state.lock().done(lane, took, Instant::now());
        // Its tenant may have been at its limit.
        self.changed.notify_one();
    }

    /// Counts an entry of `lane` as in progress until [`FairQueue::release`], though it has no thread of this queue.
    pub(crate) fn hold(&self, lane: Lane) {
        self.state.lock().held.push(lane);
    }

    pub(crate) fn release(&self, lane: Lane) {
        self.state.lock().release(lane, Instant::now());
        self.changed.notify_one();
    }

    /// How many entries of `lane` would be served before a new one.
    pub(crate) fn ahead(&self, lane: Lane, deadline: Deadline) -> usize {
        self.state.lock().ahead(lane, deadline)
    }

    /// The sum of `cost` over all lanes. It gets a lane's first entry and its length.
    pub(crate) fn sum<S: std::iter::Sum>(&self, cost: impl Fn(&T, usize) -> S) -> S {
        self.state
            .lock()
            .lanes
            .iter()
            .filter_map(|(_, entries)| Some(cost(&entries.front()?.1, entries.len())))
            .sum()
    }

    /// Drops the entries whose callers have gone, so that they take no room.
    pub(crate) fn forget(&self, is_gone: impl Fn(&T) -> bool) {
        self.state.lock().lanes.retain_mut(|(_, entries)| {
            entries.retain(|(_, entry)| !is_gone(entry));
            !entries.is_empty()
        });
    }

    /// Drops all waiting entries and makes every `pop` return `None`.
    pub(crate) fn close(&self) {
        let dropped = {
            let mut state = self.state.lock();
            state.closed = true;
            std::mem::take(&mut state.lanes)
        };
        self.changed.notify_all();
        drop(dropped);
    }
}

#[cfg(test)]
mod tests;
