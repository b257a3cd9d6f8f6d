//! Indexes new vectors. A small index adds them to its HNSW graph. A large index *seals* them, which means that it
//! moves them from the growing segment into a new IVF segment.

use std::sync::Arc;

use super::segments::Segments;
use super::{LiveIndex, MaintenanceContext};
use crate::hnsw::HnswSegment;
use crate::ivf::IvfSegment;
use crate::ivf::source::BuildSource;
use crate::segment::Segment;
use crate::task::Task;
use crate::{IndexError, IndexKind, QuerySample};

impl LiveIndex {
    /// Seals the growing segment if it is full. Otherwise adds up to `max_graph_inserts` vectors to the HNSW graph.
    /// Returns whether more work may be left.
    ///
    /// # Errors
    /// Fails if the exact vectors cannot be read, or if usearch runs out of memory.
    pub fn index_pending<E: From<IndexError>>(
        &self,
        context: &MaintenanceContext<E>,
        max_graph_inserts: usize,
    ) -> Result<bool, E> {
        if self.seal_if_full(context)? {
            return Ok(true);
        }
        let segments = self.segments();
        if !segments.sealed.is_empty() {
            return Ok(false);
        }
        let growing = &segments.growing;
        Ok(growing.extend_graph(&self.config, context.budget, max_graph_inserts, context.is_bulk_loading)?)
    }

    /// Seals the growing segment if it is full, and returns whether it did. Takes about a second per 20,000 vectors.
    ///
    /// A caller that inserts many vectors without calling [`LiveIndex::index_pending`] uses this to bound memory.
    ///
    /// # Errors
    /// Fails if the exact vectors cannot be read.
    pub fn seal_if_full<E: From<IndexError>>(&self, context: &MaintenanceContext<E>) -> Result<bool, E> {
        // A graph rebuild holds the lock, and its `should_continue` callback may call this method.
        let Some(_replacement_guard) = self.growing_replacement_lock.try_lock() else {
            return Ok(false);
        };
        if !self.is_full(&self.segments(), context.is_memory_low) {
            return Ok(false);
        }
        context.run_task(self.config.dimension, &mut || true, |task| {
            self.seal(context.query_sample, task)
        })
    }

    /// Whether the growing segment should be sealed.
    fn is_full(&self, segments: &Segments, is_memory_low: bool) -> bool {
        let capacity = match self.config.kind {
            IndexKind::Hnsw => return false,
            IndexKind::Auto if segments.sealed.is_empty() && !is_memory_low => self.config.ivf_threshold,
            IndexKind::Auto => self.config.min_segment_size(),
        };
        segments.growing.live_count() >= capacity
    }

    /// See [`crate::IndexStats::unindexed`].
    pub(super) fn unindexed_count(&self, segments: &Segments) -> usize {
        let is_memory_low = false;
        if self.is_full(segments, is_memory_low) {
            segments.growing.len()
        } else if segments.sealed.is_empty() {
            segments.growing.graph_backlog(&self.config)
        } else {
            0
        }
    }

    fn seal(&self, query_sample: Option<&QuerySample>, task: &mut Task) -> Option<()> {
        let old_growing = self.segments().growing.clone();
        let write_guard = self.write_lock.lock();
        let sealed_row_count = old_growing.len();
        let source = BuildSource::new([&*old_growing as &dyn Segment]);
        drop(write_guard);

        let sealed = IvfSegment::build(&source, query_sample, task)?;

        // Catch up with the writes that arrived during the build.
        let _write_guard = self.write_lock.lock();
        source.replay_removals(&sealed);
        let new_growing = HnswSegment::new(&self.config);
        new_growing.copy_live_rows(&old_growing, sealed_row_count..old_growing.len());

        let mut segments = self.segments.write();
        let segments = Arc::make_mut(&mut segments);
        segments.growing = Arc::new(new_growing);
        if sealed.len() > 0 {
            segments.sealed.push(Arc::new(sealed));
        }
        Some(())
    }
}
