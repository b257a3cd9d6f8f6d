//! A fair queue between threads. The entries of each client form flows of their own, and the client with the fewest
//! entries in progress is served next.
//!
//! So a client with a thousand pictures waits for its own thousand, and a client with one waits for a free thread. The
//! number of entries in progress is limited for each client, to one fewer while other clients are served: a client that
//! returns within a second finds a free core.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

/// How long a client counts as active after it was served.
const ACTIVE_TIME: Duration = Duration::from_secs(1);

/// A flow, as in fair queueing: the pictures of one client's queries, or of its writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Flow {
    /// Any number that identifies the client.
    pub client: u64,
    /// Whether these are queries, whose callers wait for the answer, and not writes.
    pub urgent: bool,
}

impl Flow {
    /// The flow for callers that do not distinguish clients.
    pub const COMMON: Self = Self { client: 0, urgent: false };

    /// The part of this flow that is for one set of models, which `lane` identifies. It counts as a client of its own, so
    /// pictures that wait for a slow model take no turns from those for a quick one.
    pub(super) fn in_lane(self, lane: u64) -> Self {
        Self { client: self.client ^ lane, ..self }
    }
}

pub(crate) struct FairQueue<T> {
    state: Mutex<State<T>>,
    /// Signals new entries, finished entries and the end of the queue.
    changed: Condvar,
    /// Most entries of one client in progress at once.
    max_per_client: usize,
}

struct State<T> {
    /// The flows with entries. Among clients with equally many entries in progress, the first is served next.
    flows: VecDeque<FlowEntries<T>>,
    /// Entries of each client that were taken and are not done; never zero.
    in_progress: HashMap<u64, usize>,
    served: LastServed,
    closed: bool,
}

/// When clients were served last.
#[derive(Debug, Default)]
struct LastServed {
    /// The last client.
    last: Option<(u64, Instant)>,
    /// Any other client.
    last_other: Option<Instant>,
}

impl LastServed {
    fn mark(&mut self, client: u64, now: Instant) {
        if let Some((other, at)) = self.last
            && other != client
        {
            self.last_other = Some(at);
        }
        self.last = Some((client, now));
    }

    /// Whether a client other than `client` was served within [`ACTIVE_TIME`].
    fn others_active(&self, client: u64, now: Instant) -> bool {
        let last = match self.last {
            Some((other, at)) if other != client => Some(at),
            _ => self.last_other,
        };
        last.is_some_and(|at| now.saturating_duration_since(at) < ACTIVE_TIME)
    }
}

/// The waiting entries of a flow.
struct FlowEntries<T> {
    flow: Flow,
    /// Never empty.
    entries: VecDeque<T>,
    /// Arrival of the first entry after the flow was last empty.
    since: Instant,
}

impl<T> State<T> {
    /// Takes the next entry, if one may be taken. At most `max_per_client` entries of one client are in progress; one
    /// fewer, but at least one, if other clients are active.
    fn take(&mut self, max_per_client: usize, now: Instant, is_ready: &impl Fn(&T) -> bool) -> Option<(Flow, T)> {
        let candidate = |(at, waiting): (usize, &FlowEntries<T>)| {
            let limit = match self.served.others_active(waiting.flow.client, now) {
                true => max_per_client.saturating_sub(1).max(1),
                false => max_per_client,
            };
            let busy = self.busy(waiting.flow);
            (busy < limit && waiting.entries.front().is_some_and(is_ready)).then_some((busy, at))
        };
        let (_, at) = self.flows.iter().enumerate().filter_map(candidate).min()?;
        let mut waiting = self.flows.remove(at)?;
        let (flow, entry) = (waiting.flow, waiting.entries.pop_front()?);
        if !waiting.entries.is_empty() {
            self.flows.push_back(waiting);
        }
        *self.in_progress.entry(flow.client).or_default() += 1;
        self.served.mark(flow.client, now);
        Some((flow, entry))
    }

    /// Entries of the flow's client that are in progress.
    fn busy(&self, flow: Flow) -> usize {
        self.in_progress.get(&flow.client).copied().unwrap_or(0)
    }

    fn waiting(&self, flow: Flow) -> usize {
        self.flows.iter().find(|waiting| waiting.flow == flow).map_or(0, |waiting| waiting.entries.len())
    }

    fn all_waiting(&self) -> usize {
        self.flows.iter().map(|waiting| waiting.entries.len()).sum()
    }
}

impl<T> FairQueue<T> {
    /// At most `max_per_client` entries of one client are in progress at once.
    pub(crate) fn new(max_per_client: usize) -> Self {
        let (flows, in_progress, served) = (VecDeque::new(), HashMap::new(), LastServed::default());
        let state = Mutex::new(State { flows, in_progress, served, closed: false });
        Self { state, changed: Condvar::new(), max_per_client }
    }

    /// Adds `entry` at the end of `flow`. Drops it if the queue is closed.
    pub(crate) fn push(&self, flow: Flow, entry: T) {
        let mut state = self.state.lock();
        if state.closed {
            return;
        }
        if let Some(waiting) = state.flows.iter_mut().find(|waiting| waiting.flow == flow) {
            waiting.entries.push_back(entry);
        } else {
            state.flows.push_back(FlowEntries { flow, entries: VecDeque::from([entry]), since: Instant::now() });
        }
        self.changed.notify_one();
    }

    /// Whether fewer than `max_waiting` entries wait, or none of `flow`.
    pub(crate) fn has_room(&self, flow: Flow, max_waiting: usize) -> bool {
        let state = self.state.lock();
        state.all_waiting() < max_waiting || state.waiting(flow) == 0
    }

    /// Waits for an entry and takes up to `most`; if there are fewer, waits up to `batch_wait` for more. Each entry is
    /// in progress until [`FairQueue::done`]. `None` once the queue is closed.
    pub(crate) fn pop(&self, most: usize, batch_wait: Duration) -> Option<Vec<(Flow, T)>> {
        self.pop_ready(most, batch_wait, |_| true)
    }

    /// Like [`FairQueue::pop`], but passes over a flow while its first entry is not ready. [`FairQueue::wake`] says that this
    /// may have changed.
    pub(crate) fn pop_ready(
        &self,
        most: usize,
        batch_wait: Duration,
        is_ready: impl Fn(&T) -> bool,
    ) -> Option<Vec<(Flow, T)>> {
        self.pop_locked(self.state.lock(), most, batch_wait, is_ready)
    }

    fn pop_locked(
        &self,
        mut state: MutexGuard<'_, State<T>>,
        most: usize,
        batch_wait: Duration,
        is_ready: impl Fn(&T) -> bool,
    ) -> Option<Vec<(Flow, T)>> {
        let first = loop {
            if state.closed {
                return None;
            }
            match state.take(self.max_per_client, Instant::now(), &is_ready) {
                Some(first) => break first,
                None if state.flows.is_empty() => self.changed.wait(&mut state),
                // A client's limit rises when the others are no longer active.
                None => drop(self.changed.wait_for(&mut state, ACTIVE_TIME)),
            }
        };
        let (mut batch, end) = (vec![first], Instant::now() + batch_wait);
        while batch.len() < most && !state.closed {
            match state.take(self.max_per_client, Instant::now(), &is_ready) {
                Some(next) => batch.push(next),
                None if batch_wait.is_zero() || self.changed.wait_until(&mut state, end).timed_out() => break,
                None => {}
            }
        }
        // This thread may have consumed wake-ups for others while it waited for a full batch.
        if !state.flows.is_empty() {
            self.changed.notify_one();
        }
        Some(batch)
    }

    /// Like [`FairQueue::pop`] for a queue without a limit per client, but returns no entries if none comes within `time`.
    pub(crate) fn pop_within(&self, time: Duration, most: usize, batch_wait: Duration) -> Option<Vec<(Flow, T)>> {
        let mut state = self.state.lock();
        self.changed.wait_while_for(&mut state, |state| state.flows.is_empty() && !state.closed, time);
        match state.flows.is_empty() && !state.closed {
            true => Some(Vec::new()),
            false => self.pop_locked(state, most, batch_wait, |_| true),
        }
    }

    /// Lets a waiting [`FairQueue::pop_ready`] look again.
    pub(crate) fn wake(&self) {
        if !self.state.lock().flows.is_empty() {
            self.changed.notify_one();
        }
    }

    /// Marks a taken entry of `flow` as done.
    pub(crate) fn done(&self, flow: Flow) {
        let mut state = self.state.lock();
        if let Some(busy) = state.in_progress.get_mut(&flow.client) {
            *busy -= 1;
            if *busy == 0 {
                state.in_progress.remove(&flow.client);
            }
        }
        state.served.mark(flow.client, Instant::now());
        // Its client may have been at its limit.
        self.changed.notify_one();
    }

    /// What a new entry of `flow` finds: most entries that would be served before it, and how long its flow has not
    /// been empty (zero if it is). Other flows only count if their first entry `competes` with it.
    pub(crate) fn forecast(&self, flow: Flow, competes: impl Fn(&T) -> bool) -> (usize, Duration) {
        let state = self.state.lock();
        let backlog = state.flows.iter().find(|waiting| waiting.flow == flow);
        let (own, age) =
            backlog.map_or((0, Duration::ZERO), |waiting| (waiting.entries.len(), waiting.since.elapsed()));
        let position = own + state.busy(flow) + 1;
        let ahead_in = |waiting: &FlowEntries<T>| match waiting.flow == flow {
            true => own,
            false if !waiting.entries.front().is_some_and(&competes) => 0,
            false => waiting.entries.len().min(position.saturating_sub(state.busy(waiting.flow))),
        };
        (state.flows.iter().map(ahead_in).sum(), age)
    }

    /// The sum of `cost` over all flows. It gets a flow's first entry and its length.
    pub(crate) fn sum<S: std::iter::Sum>(&self, cost: impl Fn(&T, usize) -> S) -> S {
        let of_flow = |waiting: &FlowEntries<T>| Some(cost(waiting.entries.front()?, waiting.entries.len()));
        self.state.lock().flows.iter().filter_map(of_flow).sum()
    }

    /// Takes the newest entry of the longest flow if that has at least two entries more than `flow`: makes room for
    /// `flow`.
    pub(crate) fn evict_from_longest(&self, flow: Flow) -> Option<T> {
        let mut state = self.state.lock();
        let own = state.waiting(flow);
        let longest = state.flows.iter_mut().max_by_key(|waiting| waiting.entries.len())?;
        // So the longest flow has at least two entries, and does not become empty.
        if longest.entries.len() > own + 1 { longest.entries.pop_back() } else { None }
    }

    /// Drops all waiting entries and makes every `pop` return `None`.
    pub(crate) fn close(&self) {
        let dropped = {
            let mut state = self.state.lock();
            state.closed = true;
            std::mem::take(&mut state.flows)
        };
        self.changed.notify_all();
        drop(dropped);
    }
}

#[cfg(test)]
mod tests;
