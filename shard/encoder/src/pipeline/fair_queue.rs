//! A blocking fair queue. Tenants get equal thread time, regardless of what their entries cost. Within a tenant,
//! queries (earliest deadline first) alternate with writes (first in, first out).
//!
//! A tenant that submits a thousand images thus only delays itself, and a tenant with one image only waits for a free
//! thread. Each tenant has a limit on its entries in progress. That limit is reduced by one if any other tenant was
//! served within the last second, which keeps a core free for the other tenant's next request.

mod state;

use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_common::deadline::Deadline;
use omma_server::fair::{FairQuota, QuotaGuard};
use parking_lot::{Condvar, Mutex, MutexGuard};

use self::state::{ACTIVITY_WINDOW, State};

/// The unit of fair queuing: either the queries or the writes of one tenant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Flow {
    /// Any number that identifies the tenant.
    pub tenant: u64,
    /// Whether the flow consists of latency-sensitive queries rather than writes.
    pub is_urgent: bool,
}

impl Flow {
    /// The flow for callers that do not distinguish tenants.
    pub const DEFAULT: Self = Self {
        tenant: 0,
        is_urgent: false,
    };

    /// Reserves `size` of a queue's `capacity`. Writes are rejected before queries, which leaves room for the latter.
    pub(crate) fn try_reserve(self, capacity: &Arc<FairQuota>, size: usize) -> Option<QuotaGuard> {
        if self.is_urgent {
            capacity.try_reserve(self.tenant, size)
        } else {
            capacity.try_reserve_low_priority(self.tenant, size)
        }
    }
}

/// Identifies a sub-queue: the entries of a flow that need the same set of embedding models. Separate lanes let images
/// for a fast model overtake images that wait for a slow model.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Lane {
    pub(crate) flow: Flow,
    /// Any number that identifies the models.
    pub(crate) model_set_id: u64,
}

impl From<Flow> for Lane {
    fn from(flow: Flow) -> Self {
        Self { flow, model_set_id: 0 }
    }
}

pub(crate) struct FairQueue<T> {
    state: Mutex<State<T>>,
    /// Signaled when an entry is added or finished, and when the queue is closed.
    changed: Condvar,
    /// The maximum number of entries that one tenant may have in progress.
    max_per_tenant: usize,
}

impl<T> FairQueue<T> {
    /// Creates a queue that allows each tenant `max_per_tenant` entries in progress.
    pub(crate) fn new(max_per_tenant: usize) -> Self {
        Self {
            state: Mutex::new(State::new()),
            changed: Condvar::new(),
            max_per_tenant,
        }
    }

    /// Lets at most `limit` queries and `limit` other entries run at once. With threads for both, a query never waits
    /// for the thread of an entry that is pausing for it (see `cores`).
    pub(crate) fn with_limit_per_urgency(mut self, limit: usize) -> Self {
        self.state.get_mut().max_per_urgency = limit;
        self
    }

    /// Adds `entry` to `lane`. Drops it if the queue is closed.
    pub(crate) fn push(&self, lane: Lane, deadline: Deadline, entry: T) {
        let mut state = self.state.lock();
        if !state.is_closed {
            state.push(lane, deadline, entry);
            self.changed.notify_one();
        }
    }

    /// Whether fewer than `max_waiting` entries are queued in total, or `lane` is empty. An empty lane always has room,
    /// so that other lanes cannot lock it out by filling the queue.
    pub(crate) fn has_room(&self, lane: Lane, max_waiting: usize) -> bool {
        let lanes = &self.state.lock().lanes;
        lanes.iter().map(|(_, entries)| entries.len()).sum::<usize>() < max_waiting
            || lanes.iter().all(|(other, _)| *other != lane)
    }

    /// Calls `work` for each entry, until the queue is closed.
    pub(crate) fn serve(&self, mut work: impl FnMut(Flow, T)) {
        while let Some((lane, entry)) = self.pop(1, Duration::ZERO).and_then(|mut batch| batch.pop()) {
            let start = Instant::now();
            work(lane.flow, entry);
            self.finish(lane, start.elapsed());
        }
    }

    /// Blocks until an entry is available, and takes up to `max_entries`, waiting up to `batch_wait` for the batch to
    /// fill. Each entry counts as in progress until [`FairQueue::finish`] is called. Returns `None` once the queue is
    /// closed.
    pub(crate) fn pop(&self, max_entries: usize, batch_wait: Duration) -> Option<Vec<(Lane, T)>> {
        self.pop_ready(max_entries, batch_wait, |_| true)
    }

    /// Like [`FairQueue::pop`], but skips lanes whose first entry is not ready. Call [`FairQueue::wake`] when an entry
    /// may have become ready.
    pub(crate) fn pop_ready(
        &self,
        max_entries: usize,
        batch_wait: Duration,
        is_ready: impl Fn(&T) -> bool,
    ) -> Option<Vec<(Lane, T)>> {
        let mut state = self.state.lock();
        let first_entry = loop {
            if state.is_closed {
                return None;
            }
            match state.take(self.max_per_tenant, Instant::now(), &is_ready) {
                Some(first_entry) => break first_entry,
                None if state.lanes.is_empty() => self.changed.wait(&mut state),
                // Entries are queued, but none may start yet. A tenant's limit rises once the other tenants have been
                // idle for `ACTIVITY_WINDOW`. Nothing signals that, so check again after this time.
                None => drop(self.changed.wait_for(&mut state, ACTIVITY_WINDOW)),
            }
        };
        Some(self.fill_batch(state, first_entry, max_entries, batch_wait, &is_ready))
    }

    /// Blocks until an entry is queued, without taking it. Returns `false` once the queue is closed.
    pub(crate) fn wait_for_entry(&self) -> bool {
        let mut state = self.state.lock();
        self.changed
            .wait_while(&mut state, |state| state.lanes.is_empty() && !state.is_closed);
        !state.is_closed
    }

    /// Like [`FairQueue::pop`], but returns `None` instead of waiting for the first entry.
    pub(crate) fn try_pop(&self, max_entries: usize, batch_wait: Duration) -> Option<Vec<(Lane, T)>> {
        let mut state = self.state.lock();
        let first_entry = state.take(self.max_per_tenant, Instant::now(), &|_| true)?;
        Some(self.fill_batch(state, first_entry, max_entries, batch_wait, &|_| true))
    }

    fn fill_batch(
        &self,
        mut state: MutexGuard<'_, State<T>>,
        first_entry: (Lane, T),
        max_entries: usize,
        batch_wait: Duration,
        is_ready: &impl Fn(&T) -> bool,
    ) -> Vec<(Lane, T)> {
        let mut batch = vec![first_entry];
        let batch_deadline = Instant::now() + batch_wait;
        while batch.len() < max_entries && !state.is_closed {
            match state.take(self.max_per_tenant, Instant::now(), is_ready) {
                Some(next) => batch.push(next),
                None if batch_wait.is_zero() || self.changed.wait_until(&mut state, batch_deadline).timed_out() => {
                    break;
                }
                None => {}
            }
        }

        // While this thread waited for a full batch, it may have consumed notifications meant for other threads.
        if !state.lanes.is_empty() {
            self.changed.notify_one();
        }
        batch
    }

    /// Wakes a blocked [`FairQueue::pop_ready`], so that it checks the lanes again.
    pub(crate) fn wake(&self) {
        if !self.state.lock().lanes.is_empty() {
            self.changed.notify_one();
        }
    }

    /// Marks an entry of `lane` as finished, and charges `elapsed` to its tenant.
    pub(crate) fn finish(&self, lane: Lane, elapsed: Duration) {
        self.state.lock().finish(lane, elapsed, Instant::now());
        // The entry's tenant may have been at its concurrency limit, and can now start another entry.
        self.changed.notify_one();
    }

    /// Counts an entry of `lane` toward its tenant's limit until [`FairQueue::release`], although the entry occupies
    /// none of this queue's threads. An example is a decoded image that has moved on to inference.
    pub(crate) fn hold(&self, lane: Lane) {
        self.state.lock().running_elsewhere.push(lane);
    }

    /// Undoes one call of [`FairQueue::hold`].
    pub(crate) fn release(&self, lane: Lane) {
        self.state.lock().release(lane, Instant::now());
        self.changed.notify_one();
    }

    /// Returns how many entries of `lane` would be served before a new entry with `deadline`.
    pub(crate) fn entries_ahead(&self, lane: Lane, deadline: Deadline) -> usize {
        self.state.lock().entries_ahead(lane, deadline)
    }

    /// Sums `cost` over all lanes. `cost` receives a lane's first entry and the lane's length.
    pub(crate) fn sum_over_lanes<S: std::iter::Sum>(&self, cost: impl Fn(&T, usize) -> S) -> S {
        self.state
            .lock()
            .lanes
            .iter()
            .filter_map(|(_, entries)| {
                let (_deadline, first_entry) = entries.front()?;
                Some(cost(first_entry, entries.len()))
            })
            .sum()
    }

    /// Removes the entries whose callers no longer wait, to free their capacity.
    pub(crate) fn remove_cancelled(&self, is_cancelled: impl Fn(&T) -> bool) {
        self.state.lock().lanes.retain_mut(|(_, entries)| {
            entries.retain(|(_, entry)| !is_cancelled(entry));
            !entries.is_empty()
        });
    }

    /// Drops all waiting entries and makes every `pop` return `None`.
    pub(crate) fn close(&self) {
        let dropped_lanes = {
            let mut state = self.state.lock();
            state.is_closed = true;
            std::mem::take(&mut state.lanes)
        };
        self.changed.notify_all();
        drop(dropped_lanes);
    }
}

#[cfg(test)]
mod tests;
