//! A segment of an index: the rows of a range of keys, and the graph over them. Searches scan the rows that the graph lacks.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::{Mutex, RwLock};

use crate::activity::ThrottleGuard;
use crate::graph::Graph;
use crate::graph::builder::{self, Builder};
use crate::graph::draft::Draft;
use crate::rows::Rows;
use crate::{IndexConfig, IndexError};

/// Rows that are linked at once, between two rests.
const BATCH: usize = 128;
/// So many rows are checked in the time that one takes to be linked.
const CHECKS_PER_LINK: usize = 16;

pub(crate) struct Segment {
    pub(crate) rows: Arc<Rows>,
    graph: RwLock<Arc<Graph>>,
    /// The builder has the rows before this one.
    linked: AtomicUsize,
    /// Locked for long.
    pub(crate) work: Mutex<(Builder, Option<Draft>)>,
}

impl Segment {
    /// One with these rows, of which none is linked yet.
    pub(crate) fn new(rows: Rows) -> Self {
        Self::of(rows, Graph::default(), 0, Builder::default())
    }

    /// One with these rows, their graph, and a builder that has the first `linked` ones.
    pub(crate) fn of(rows: Rows, graph: Graph, linked: usize, builder: Builder) -> Self {
        Self {
            rows: Arc::new(rows),
            graph: Arc::new(graph).into(),
            linked: linked.into(),
            work: (builder, None).into(),
        }
    }

    /// Takes over the links of a segment that has the same rows in another form.
    pub(crate) fn take_links(&self, old: &Self) {
        self.work.lock().0 = std::mem::take(&mut old.work.lock().0);
        *self.graph.write() = Arc::new(Graph::clone(&old.graph()).sorted_for(&self.rows));
        self.linked.store(old.linked(), Ordering::Release);
    }

    pub(crate) fn graph(&self) -> Arc<Graph> {
        self.graph.read().clone()
    }

    pub(crate) fn linked(&self) -> usize {
        self.linked.load(Ordering::Acquire)
    }

    /// Number of rows that wait for the builder. A segment that is always scanned needs none.
    pub(crate) fn unlinked(&self, config: &IndexConfig) -> usize {
        let linked = self.linked();
        let rows = self.rows.len();
        if rows < config.exact_below { 0 } else { rows - linked }
    }

    /// Gives the builder up to `max` more rows, and returns how many.
    pub(crate) fn link(&self, config: &IndexConfig, max: usize) -> Result<usize, IndexError> {
        let (builder, _) = &mut *self.work.lock();
        let from = self.linked();
        let count = max.min(self.unlinked(config));
        for first in (from..from + count).step_by(BATCH) {
            let work = ThrottleGuard::begin(config.threads);
            let end = (first + BATCH).min(from + count);
            builder.extend(config, &self.rows, end, work.threads)?;
            self.linked.store(end, Ordering::Release);
        }
        Ok(count)
    }

    /// Works on the next graph, if one is begun or the present one lacks at least `least` linked rows. That takes about as long as
    /// linking `max` rows. Returns whether there was work.
    pub(crate) fn publish(&self, config: &IndexConfig, least: usize, max: usize) -> Result<bool, IndexError> {
        let (builder, draft) = &mut *self.work.lock();
        if draft.is_none() && self.linked() - self.graph().rows() >= least.max(1) {
            // Loads a restored builder.
            builder.extend(config, &self.rows, self.linked(), 1)?;
            *draft = Some(Draft::new(builder.graph()));
        }
        let Some(begun) = draft else { return Ok(false) };
        let work = ThrottleGuard::begin(config.threads);
        if begun.check(&self.rows, max.saturating_mul(CHECKS_PER_LINK), work.threads) {
            let graph = draft.take().map(|checked| Arc::new(checked.finish(&self.rows)));
            graph.into_iter().for_each(|graph| *self.graph.write() = graph);
        }
        Ok(true)
    }

    /// Frees the builder once the graph has all rows. No more may come.
    pub(crate) fn seal(&self) {
        if self.graph().rows() == self.rows.len() {
            self.work.lock().0 = Builder::default();
        }
    }

    /// Whether it still has its builder, if it ever had one.
    pub(crate) fn can_grow(&self) -> bool {
        self.linked() == 0 || !self.work.lock().0.is_empty()
    }

    /// The graph, the number of linked rows, the number of all rows, and [`Builder::save`] for these.
    pub(crate) fn save(&self) -> Result<(Arc<Graph>, usize, usize, Vec<u8>), IndexError> {
        let (work, rows) = (self.work.lock(), self.rows.len());
        Ok((self.graph(), self.linked(), rows, work.0.save(rows)?))
    }

    /// Approximate memory, in bytes. One that `is_last` keeps its builder.
    pub(crate) fn memory_bytes(&self, config: &IndexConfig, is_last: bool) -> usize {
        let graph = self.graph();
        let has_builder = is_last || graph.rows() < self.rows.len();
        let builder = usize::from(has_builder) * self.linked() * builder::bytes_per_row(config);
        self.rows.memory_bytes() + graph.memory_bytes() + builder
    }
}
