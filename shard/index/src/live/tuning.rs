//! What an index knows of its recall, and when it has that [measured](super::measurement) again.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use super::measurement::{Measurement, unit};
use super::{LiveIndex, Stored, rows_of};
use crate::IndexError;
use crate::search::effort::Efforts;

/// Queries of each kind for a measurement, which then has a standard error of about 0.004; and the fewest that are worth one.
pub(super) const QUERIES: usize = 400;
pub(super) const MIN_QUERIES: usize = 50;

/// What an index tunes itself for.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Goal {
    /// The share of the ten nearest that searches should find, 0 to 1.
    pub recall: f32,
    /// See [`SearchOptions::share`](crate::SearchOptions::share).
    pub share: f32,
}

/// The outcome of the last measurement.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Tuned {
    pub(crate) efforts: Efforts,
    /// See [`Goal::share`]; 0 if nothing was measured.
    pub(crate) share: f32,
    /// The recall of near queries, and that of far ones; 0 while only stand-ins for these were measured.
    pub(crate) recalls: [f32; 2],
}

impl Default for Tuned {
    fn default() -> Self {
        Self {
            efforts: Efforts { target: 0.97, near: 200.0, far: 200.0, far_below: -1.0, astray: 0.0 },
            share: 0.0,
            recalls: [0.0; 2],
        }
    }
}

/// What has happened since the last measurement.
#[derive(Default)]
pub(super) struct Tuner {
    tuned: Mutex<Tuned>,
    /// Rows that were inserted, removed or rebuilt, or that have entered a graph.
    pub(super) changes: AtomicUsize,
    traffic: Mutex<Traffic>,
}

#[derive(Default)]
struct Traffic {
    /// Numbers of near and far searches. They are halved now and then.
    counts: [u32; 2],
    /// Different far queries, the latest last, in one byte for each number.
    far: VecDeque<Vec<i8>>,
    /// How many of them were ever noted, and how many were at the last measurement.
    noted: usize,
    measured: usize,
}

impl Tuner {
    pub(super) fn new(tuned: Tuned, changes: usize) -> Self {
        Self { tuned: tuned.into(), changes: changes.into(), ..Self::default() }
    }

    pub(super) fn tuned(&self) -> Tuned {
        *self.tuned.lock()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.traffic.lock().far.iter().map(Vec::len).sum()
    }

    pub(super) fn note_changes(&self, rows: usize) {
        self.changes.fetch_add(rows, Ordering::Relaxed);
    }

    pub(super) fn note_search(&self, query: &[f32], is_far: bool) {
        let mut traffic = self.traffic.lock();
        traffic.counts[usize::from(is_far)] += 1;
        if traffic.counts.iter().sum::<u32>() > 1_000 {
            traffic.counts = traffic.counts.map(|count| count / 2);
        }
        let largest = || query.iter().fold(f32::MIN_POSITIVE, |most, x| x.abs().max(most));
        let bytes = is_far
            .then(largest)
            .map(|largest| Vec::from_iter(query.iter().map(|x| (x / largest * 127.0).round() as i8)));
        if let Some(new) = bytes.filter(|bytes| !traffic.far.contains(bytes)) {
            let full = traffic.far.len() / QUERIES;
            traffic.far.drain(..full);
            traffic.far.push_back(new);
            traffic.noted += 1;
        }
    }
}

impl LiveIndex {
    /// Its measured recall at the usual accuracy, for the kinds of queries that it has lately got. `None` until it is measured.
    pub fn recall(&self) -> Option<f32> {
        let (Tuned { share, recalls: [near, far], .. }, counts) =
            (self.tuner.tuned(), self.tuner.traffic.lock().counts);
        let of_far = if far > 0.0 { counts[1] as f32 / (counts[0] + counts[1]).max(1) as f32 } else { 0.0 };
        if self.misses_nothing() { Some(1.0) } else { (share > 0.0).then_some(near + (far - near) * of_far) }
    }

    /// Those that it has measured, and more for what has changed since: up to twice as much, once it has doubled.
    pub(crate) fn efforts(&self) -> Efforts {
        let (Tuned { efforts, share, .. }, changes) = (self.tuner.tuned(), self.tuner.changes.load(Ordering::Relaxed));
        let changed = if share > 0.0 { changes as f32 / rows_of(&self.segments()).max(1) as f32 } else { 0.0 };
        let [near, far, astray] = [efforts.near, efforts.far, efforts.astray].map(|own| own * (1.0 + changed.min(1.0)));
        Efforts { near, far, astray, ..efforts }
    }

    fn misses_nothing(&self) -> bool {
        self.segments().iter().all(|segment| !segment.rows.codec.is_codes() && segment.graph().rows() == 0)
    }

    /// Measures its recall and chooses its effort, if it has changed much, or the `goal` has, or if it has got many far queries. It
    /// does so sooner if it `is_idle`. That takes seconds for each million vectors. `may_continue`: see [`LiveIndex::rebuild`].
    /// Returns whether it measured.
    pub fn tune<E: From<IndexError>>(
        &self,
        goal: Goal,
        is_idle: bool,
        stored: Stored<E>,
        may_continue: impl FnMut() -> bool,
    ) -> Result<bool, E> {
        let (mut tuned, changes) = (self.tuner.tuned(), self.tuner.changes.load(Ordering::Relaxed));
        let has_goal = tuned.efforts.target == goal.recall && (0.8..1.25).contains(&(tuned.share / goal.share));
        let rows = rows_of(&self.segments());
        let is_stale = !has_goal || changes > if is_idle && self.is_quiet() { rows / 16 } else { rows };
        let traffic = self.tuner.traffic.lock();
        let (noted, new) = (traffic.noted, traffic.noted - traffic.measured);
        // While many rows wait for their links, a measurement would mostly be one of scans.
        if self.misses_nothing()
            || self.unindexed() > rows / 8
            || !(is_stale || new >= (3 * traffic.measured).clamp(MIN_QUERIES, 100_000))
        {
            return Ok(false);
        }
        let far = Vec::from_iter(traffic.far.iter().map(|bytes| unit(bytes.iter().map(|x| f32::from(*x)).collect())));
        drop(traffic);
        let mut measurement = Measurement { index: self, goal, stored, may_continue, efforts: tuned.efforts };
        measurement.efforts.target = goal.recall;
        let Some(recalls) = measurement.run(tuned.recalls, is_stale, far, changes)? else { return Ok(false) };
        tuned = Tuned { efforts: measurement.efforts, share: goal.share, recalls };
        tracing::debug!(?tuned, rows, "an index has measured its recall");
        if is_stale && recalls[0] < goal.recall - 0.01 {
            tracing::warn!(
                recall = recalls[0],
                rows,
                "an index cannot reach its target: many embeddings may be nearly equal"
            );
        }
        *self.tuner.tuned.lock() = tuned;
        self.tuner.traffic.lock().measured = noted;
        self.tuner.changes.fetch_sub(usize::from(is_stale) * changes, Ordering::Relaxed);
        Ok(true)
    }
}
