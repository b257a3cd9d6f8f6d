//! What an index knows of its recall, and when it has that [measured](super::measurement) again.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use parking_lot::Mutex;

use super::measurement::Measurement;
use super::{LiveIndex, QUIET, Stored, rows_of};
use crate::IndexError;
use crate::dot::unit;
use crate::search::effort::Efforts;
use crate::search::familiar::Familiar;

/// Queries of each kind for a measurement, which then has a standard error of about 0.004; and the fewest that are worth one.
pub(super) const QUERIES: usize = 400;
pub(super) const MIN_QUERIES: usize = 50;
/// It tries the queries that it gets after so many new ones at the latest: in a pause between them, and without one.
const MAX_UNTRIED: [usize; 2] = [20_000, 100_000];
/// With so many changes for each row, as after a load to twice its size, an index counts as unmeasured, and takes this effort.
const OUTGROWN: f32 = 1.0;
const UNMEASURED: f32 = 200.0;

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
        let [far, fringe, familiar, astray] = [0.0; 4];
        let [far_below, unrelated] = [-1.0; 2];
        let efforts = Efforts {
            target: 0.97,
            near: UNMEASURED,
            far,
            fringe,
            familiar,
            far_below,
            unrelated,
            astray,
        };
        Self {
            efforts,
            share: 0.0,
            recalls: [0.0; 2],
        }
    }
}

/// What has happened since the last measurement.
#[derive(Default)]
pub(super) struct Tuner {
    tuned: Mutex<Tuned>,
    familiar: Mutex<Arc<Familiar>>,
    /// Rows that were inserted, removed or rebuilt, or that have entered a graph.
    pub(super) changes: AtomicUsize,
    /// Of near queries, and of far ones.
    traffic: Mutex<[Traffic; 2]>,
}

#[derive(Default)]
struct Traffic {
    /// Number of searches. It is halved now and then.
    count: u32,
    last: Option<Instant>,
    /// Different queries, the latest last, in one byte for each number. The sum of these tells most of them apart at once.
    queries: VecDeque<(i32, Vec<i8>)>,
    /// How many of them were ever noted, and how many were at their last measurement.
    noted: usize,
    measured: usize,
}

impl Traffic {
    /// Its queries, if enough are new or the index `is_stale`. Near ones seldom need more effort, and wait for a pause. The latest comes
    /// first, because a measurement may not try all.
    fn due(&self, is_stale: bool, are_far: bool) -> Vec<Vec<f32>> {
        let is_pause = self.last.is_none_or(|last| last.elapsed() >= QUIET);
        let most = MAX_UNTRIED[usize::from(!is_pause)];
        let enough = if is_pause || are_far {
            (3 * self.measured).clamp(MIN_QUERIES, most)
        } else {
            most
        };
        let is_due = self.queries.len() >= MIN_QUERIES && (is_stale || self.noted - self.measured >= enough);
        let numbers = |(_, bytes): &(i32, Vec<i8>)| unit(bytes.iter().map(|x| f32::from(*x)).collect());
        self.queries.iter().rev().filter(|_| is_due).map(numbers).collect()
    }
}

impl Tuner {
    pub(super) fn new(tuned: Tuned, changes: usize) -> Self {
        Self {
            tuned: tuned.into(),
            changes: changes.into(),
            ..Self::default()
        }
    }

    pub(super) fn tuned(&self) -> Tuned {
        *self.tuned.lock()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let familiar: usize = self
            .familiar
            .lock()
            .queries
            .iter()
            .map(|query| size_of_val(&query[..]))
            .sum();
        familiar
            + self
                .traffic
                .lock()
                .iter()
                .flat_map(|own| &own.queries)
                .map(|(_, bytes)| bytes.len())
                .sum::<usize>()
    }

    pub(super) fn note_changes(&self, rows: usize) {
        self.changes.fetch_add(rows, Ordering::Relaxed);
    }

    pub(super) fn note_search(&self, query: &[f32], is_far: bool) {
        // An index that is always scanned is never measured, and needs no queries.
        if self.tuned().share == 0.0 {
            return;
        }
        let scale = 127.0 / query.iter().fold(1e-20, |most, x| x.abs().max(most));
        let bytes = Vec::from_iter(query.iter().map(|x| (x * scale + 0.5f32.copysign(*x)) as i8));
        let (new, mut both) = ((bytes.iter().map(|x| i32::from(*x)).sum(), bytes), self.traffic.lock());
        if both[0].count + both[1].count >= 1_000 {
            both.iter_mut().for_each(|traffic| traffic.count /= 2);
        }
        let traffic = &mut both[usize::from(is_far)];
        (traffic.count, traffic.last) = (traffic.count + 1, Some(Instant::now()));
        if !traffic.queries.contains(&new) {
            traffic.queries.drain(..traffic.queries.len() / QUERIES);
            traffic.queries.push_back(new);
            traffic.noted += 1;
        }
    }
}

impl LiveIndex {
    /// Its measured recall at the usual accuracy, for the kinds of queries that it has lately got. `None` until it is measured, or after a large load.
    pub fn recall(&self) -> Option<f32> {
        let (
            Tuned {
                share,
                recalls: [near, far],
                ..
            },
            counts,
        ) = (
            self.tuner.tuned(),
            self.tuner.traffic.lock().each_ref().map(|traffic| traffic.count),
        );
        let of_far = if far > 0.0 {
            counts[1] as f32 / (counts[0] + counts[1]).max(1) as f32
        } else {
            0.0
        };
        let is_known = share > 0.0 && self.changed() < OUTGROWN;
        if self.misses_nothing() {
            Some(1.0)
        } else {
            is_known.then_some(near + (far - near) * of_far)
        }
    }

    /// Those that it has measured, and more for what has changed since: up to twice as much, once it has doubled.
    pub(crate) fn efforts(&self) -> Efforts {
        let Tuned { efforts, share, .. } = self.tuner.tuned();
        let changed = if share > 0.0 { self.changed() } else { 0.0 };
        let Efforts {
            near,
            far,
            fringe,
            familiar,
            astray,
            ..
        } = efforts;
        let [near, far, fringe, familiar, astray] =
            [near, far, fringe, familiar, astray].map(|own| own * (1.0 + changed.min(1.0)));
        let near = if changed < OUTGROWN { near } else { near.max(UNMEASURED) };
        Efforts {
            near,
            far,
            fringe,
            familiar,
            astray,
            ..efforts
        }
    }

    pub(crate) fn familiar(&self) -> Arc<Familiar> {
        self.tuner.familiar.lock().clone()
    }

    /// The changes since its last measurement, for each row.
    fn changed(&self) -> f32 {
        self.tuner.changes.load(Ordering::Relaxed) as f32 / rows_of(&self.segments()).max(1) as f32
    }

    fn misses_nothing(&self) -> bool {
        self.segments()
            .iter()
            .all(|segment| !segment.rows.codec.is_codes() && segment.graph().rows() == 0)
    }

    /// Measures its recall and chooses its effort, if it has changed much, or the `goal` has, or if it has got many queries. It
    /// does so sooner if it `is_idle`. That takes seconds for each million vectors. `may_continue`: see [`LiveIndex::rebuild`].
    /// Returns whether it measured.
    ///
    /// # Errors
    /// Fails if `stored` cannot read the embeddings, or if a calibration search fails.
    pub fn tune<E: From<IndexError>>(
        &self,
        goal: Goal,
        is_idle: bool,
        stored: Stored<E>,
        may_continue: impl FnMut() -> bool,
    ) -> Result<bool, E> {
        let tuned = self.tuner.tuned();
        let changes = self.tuner.changes.load(Ordering::Relaxed);
        let has_goal = tuned.efforts.target == goal.recall && (0.8..1.25).contains(&(tuned.share / goal.share));
        let rows = rows_of(&self.segments());
        let is_stale = !has_goal || changes > if is_idle && self.is_quiet() { rows / 16 } else { rows };
        // While many rows wait for their links or for a graph, a measurement would mostly be one of scans.
        let lacking: usize = self
            .segments()
            .iter()
            .map(|own| own.linked().saturating_sub(own.graph().rows()))
            .sum();
        if self.misses_nothing() || self.unindexed() > rows / 8 || lacking > (rows / 2).max(self.config.exact_below) {
            return Ok(false);
        }
        let asked = [false, true].map(|are_far| {
            let traffic = &self.tuner.traffic.lock()[usize::from(are_far)];
            (are_far, traffic.noted, traffic.due(is_stale, are_far))
        });
        // What was measured on other rows is forgotten.
        let familiar = if is_stale { Arc::default() } else { self.familiar() };
        let mut measurement = Measurement {
            index: self,
            goal,
            stored,
            may_continue,
            tuned,
            familiar,
        };
        (measurement.tuned.efforts.target, measurement.tuned.share) = (goal.recall, goal.share);
        let mut tried = Vec::new();
        if is_stale && measurement.try_own(changes, asked[1].2.is_empty())?.is_none() {
            return Ok(false);
        }
        for (are_far, noted, queries) in asked.into_iter().filter(|(_, _, queries)| !queries.is_empty()) {
            let Some(()) = measurement.try_real(queries, are_far)? else {
                return Ok(false);
            };
            tried.push((usize::from(are_far), noted));
        }
        if !is_stale && tried.is_empty() {
            return Ok(false);
        }
        let tuned @ Tuned { recalls, .. } = measurement.tuned;
        tracing::debug!(?tuned, rows, "an index has measured its recall");
        if is_stale && recalls[0] < goal.recall - 0.01 {
            tracing::warn!(
                recall = recalls[0],
                rows,
                "an index cannot reach its target: many embeddings may be nearly equal"
            );
        }
        *self.tuner.tuned.lock() = tuned;
        *self.tuner.familiar.lock() = measurement.familiar;
        tried
            .into_iter()
            .for_each(|(kind, noted)| self.tuner.traffic.lock()[kind].measured = noted);
        self.tuner
            .changes
            .fetch_sub(usize::from(is_stale) * changes, Ordering::Relaxed);
        Ok(true)
    }
}
