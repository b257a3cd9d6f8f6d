//! The growing segment: scalar-quantized vectors with an HNSW graph (Malkov and Yashunin, 2016).
//!
//! An insert only appends to the [`rows`]. In the background, the [`builder`] adds new rows to usearch's graph. From
//! time to time its edges are copied, the copy is checked and [repaired](repair), and the result is *published* as an
//! immutable [`graph`]. A [`search`] uses the published graph, and scans the rows that it does not cover yet.

mod beam_search;
mod builder;
mod format;
mod graph;
mod pursuit;
mod repair;
#[allow(unsafe_code)]
mod rows;
mod scalar;
pub(crate) mod search;

#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use omma_server::background::BackgroundBudget;
use parking_lot::{Mutex, RwLock};

use self::builder::Builder;
use self::graph::Graph;
use self::repair::GraphRepair;
use self::rows::{RowLayout, Rows};
use self::scalar::QuantizedVector;
use crate::segment::Segment;
use crate::{IndexConfig, IndexError};

/// The number of rows that are inserted into the graph between two pauses for throttling.
const INSERT_BATCH_SIZE: usize = 128;
/// Checking that this many rows are reachable takes about as long as inserting one row.
const CHECKS_PER_INSERT: usize = 16;
/// A bulk load publishes intermediate graphs only if the node has served a search within this period.
const RECENT_SEARCH_PERIOD: Duration = Duration::from_secs(120);

/// A segment that accepts new vectors while it is searched.
pub(crate) struct HnswSegment {
    rows: Arc<Rows>,
    published_graph: RwLock<Arc<Graph>>,
    /// The number of rows that the builder has processed. Changes only while `build_state` is locked.
    inserted_count: AtomicUsize,
    /// This lock is held for long periods. Searches, writes and statistics must not take it.
    build_state: Mutex<BuildState>,
}

struct BuildState {
    builder: Builder,
    /// The next graph to publish, while it is being checked.
    repair: Option<GraphRepair>,
}

impl HnswSegment {
    pub(crate) fn new(config: &IndexConfig) -> Self {
        Self::from_parts(Rows::new(config), Graph::default(), Builder::default(), 0)
    }

    fn from_parts(rows: Rows, graph: Graph, builder: Builder, inserted_count: usize) -> Self {
        Self {
            rows: Arc::new(rows),
            published_graph: RwLock::new(Arc::new(graph)),
            inserted_count: AtomicUsize::new(inserted_count),
            build_state: Mutex::new(BuildState { builder, repair: None }),
        }
    }

    /// Appends a vector. Panics if it has the wrong dimension, or if `key` is less than the last key.
    pub(crate) fn push(&self, key: u64, vector: &[f32]) {
        self.rows.push(key, QuantizedVector::new(vector).as_row());
    }

    /// Appends the rows in `range` of `source` that are not removed. Both segments must have the same configuration.
    pub(crate) fn copy_live_rows(&self, source: &Self, range: Range<usize>) {
        for row in range {
            if !source.is_removed(row) {
                self.rows.push(source.key(row), source.rows.get(row));
            }
        }
    }

    fn graph(&self) -> Arc<Graph> {
        self.published_graph.read().clone()
    }

    fn inserted_count(&self) -> usize {
        self.inserted_count.load(Ordering::Acquire)
    }

    /// The number of rows that the published graph covers.
    pub(crate) fn graph_len(&self) -> usize {
        self.published_graph.read().len()
    }

    /// The number of rows that wait for the builder. A segment below the full scan threshold needs no graph.
    pub(crate) fn graph_backlog(&self, config: &IndexConfig) -> usize {
        // This is read first, so that it cannot exceed the row count.
        let inserted_count = self.inserted_count();
        let row_count = self.len();
        if row_count < config.full_scan_threshold {
            return 0;
        }
        row_count - inserted_count
    }

    /// Inserts up to `max_inserts` rows into the builder, and spends up to as long again on publishing the next graph.
    ///
    /// Returns whether more work may be left. If it returns `false` outside a bulk load, the published graph covers at
    /// least 98 % of the rows, unless the segment is below the full scan threshold.
    ///
    /// # Errors
    /// Fails if usearch runs out of memory.
    pub(crate) fn extend_graph(
        &self,
        config: &IndexConfig,
        budget: &BackgroundBudget,
        max_inserts: usize,
        is_bulk_loading: bool,
    ) -> Result<bool, IndexError> {
        let mut state = self.build_state.lock();
        let start = self.inserted_count();
        let end = start + max_inserts.min(self.graph_backlog(config));
        for batch_start in (start..end).step_by(INSERT_BATCH_SIZE) {
            let batch = budget.start_batch(config.threads);
            let batch_end = end.min(batch_start + INSERT_BATCH_SIZE);
            state.builder.extend(config, &self.rows, batch_end, batch.threads())?;
            self.inserted_count.store(batch_end, Ordering::Release);
            budget.pause_after(batch);
        }

        let backlog = self.graph_backlog(config);
        let mut repair = match state.repair.take() {
            Some(repair) => repair,
            None if self.should_publish(config, budget, backlog, is_bulk_loading) => {
                // A restored builder may not have loaded its graph yet.
                state.builder.extend(config, &self.rows, end, 1)?;
                GraphRepair::new(state.builder.to_graph())
            }
            None => return Ok(backlog > 0),
        };

        let batch = budget.start_batch(config.threads);
        let max_checks = max_inserts.saturating_mul(CHECKS_PER_INSERT);
        repair.check_next(&self.rows, max_checks, batch.threads());
        if repair.is_complete() {
            let graph = Arc::new(repair.finish(&self.rows));
            *self.published_graph.write() = graph;
        } else {
            state.repair = Some(repair);
        }
        budget.pause_after(batch);
        Ok(true)
    }

    /// Whether the builder has enough new rows to publish a graph. Publishing checks every row, but until then, every
    /// search must scan the new rows.
    fn should_publish(
        &self,
        config: &IndexConfig,
        budget: &BackgroundBudget,
        backlog: usize,
        is_bulk_loading: bool,
    ) -> bool {
        let graph_len = self.graph_len();
        let min_new_rows = if backlog == 0 && !is_bulk_loading {
            graph_len / 50
        } else if !budget.has_searched_within(RECENT_SEARCH_PERIOD) {
            return false;
        } else if backlog == 0 {
            (graph_len / 4).max(config.full_scan_threshold)
        } else {
            graph_len.max(2 * backlog).max(config.full_scan_threshold)
        };
        self.inserted_count() - graph_len >= min_new_rows.max(1)
    }

    /// The approximate memory usage, in bytes.
    pub(crate) fn memory_bytes(&self, config: &IndexConfig) -> usize {
        let builder_bytes = self.inserted_count() * builder::bytes_per_row(config);
        self.rows.memory_bytes() + self.graph().memory_bytes() + builder_bytes
    }

    /// The approximate memory that [`HnswSegment::write`] needs for the serialized builder, in bytes.
    pub(crate) fn write_memory_bytes(&self, config: &IndexConfig) -> usize {
        self.inserted_count() * builder::bytes_per_row(config) / 4 * 3
    }

    /// The approximate peak memory usage of building a segment with `count` rows, in bytes.
    pub(crate) fn build_memory_bytes(config: &IndexConfig, count: usize) -> usize {
        // Publishing holds two copies of the edges, which together are about as large as the builder.
        count * (RowLayout::new(config).total_bytes() + 2 * builder::bytes_per_row(config))
    }
}

impl Segment for HnswSegment {
    fn len(&self) -> usize {
        self.rows.len()
    }

    fn key_count(&self) -> usize {
        self.rows.key_count()
    }

    fn key(&self, row: usize) -> u64 {
        self.rows.key(row)
    }

    fn decode(&self, row: usize) -> Vec<f32> {
        self.rows.get(row).decode()
    }

    fn is_removed(&self, row: usize) -> bool {
        self.rows.is_removed(row)
    }

    fn remove_row(&self, row: usize) {
        self.rows.remove(row);
    }

    fn removed_count(&self) -> usize {
        self.rows.removed_count()
    }

    fn rows_removed_since(&self, removed_count: usize) -> Vec<u32> {
        self.rows.removed_since(removed_count)
    }
}
