//! Replaces segments with new ones, to merge them or to drop their removed vectors.
//!
//! Searches and writes continue on the old segments while the replacement is built. The writes that arrive meanwhile
//! are applied to the replacement just before it is published.

use std::ops::Range;
use std::sync::Arc;

use super::merge_policy::{MergePolicy, SegmentInfo, has_many_removed};
use super::segments::Segments;
use super::{LiveIndex, MaintenanceContext};
use crate::hnsw::HnswSegment;
use crate::ivf::IvfSegment;
use crate::ivf::source::BuildSource;
use crate::segment::Segment;
use crate::task::Task;
use crate::{IndexError, QuerySample};

/// The number of vectors that a graph rebuild inserts between two checks for cancellation.
const GRAPH_BATCH_SIZE: usize = 1_024;

/// The segments that a rebuild replaces.
enum RebuildPlan {
    /// The segment that receives new vectors, with its HNSW graph if it has one.
    Growing,
    /// A range of the IVF segments.
    Sealed(Range<usize>),
}

impl LiveIndex {
    /// If a rebuild is due, returns the approximate additional memory that it needs, in bytes.
    pub fn rebuild_memory_bytes<E>(&self, context: &MaintenanceContext<E>) -> Option<usize> {
        let segments = self.segments();
        Some(match self.plan_rebuild(&segments, context)? {
            RebuildPlan::Growing => HnswSegment::build_memory_bytes(&self.config, segments.growing.live_count()),
            RebuildPlan::Sealed(inputs) => {
                let count = segments.sealed[inputs].iter().map(|input| input.live_count()).sum();
                IvfSegment::build_memory_bytes(self.config.dimension, count)
            }
        })
    }

    /// Runs the next merge or rebuild that is due, if any. Returns `false` if it was canceled.
    ///
    /// `should_continue` is called frequently, and cancels the rebuild by returning `false`. It may do other work, such
    /// as calling [`LiveIndex::index_pending`].
    ///
    /// # Errors
    /// Fails if the exact vectors cannot be read, or if usearch runs out of memory.
    pub fn rebuild<E: From<IndexError>>(
        &self,
        context: &MaintenanceContext<E>,
        mut should_continue: impl FnMut() -> bool,
    ) -> Result<bool, E> {
        // While this lock is held, IVF segments are only appended, so the range in the plan stays valid.
        let _rebuild_guard = self.rebuild_lock.lock();
        let plan = self.plan_rebuild(&self.segments(), context);
        match plan {
            None => Ok(true),
            Some(RebuildPlan::Growing) => Ok(self.rebuild_growing(&mut should_continue)?),
            Some(RebuildPlan::Sealed(inputs)) => {
                context.run_task(self.config.dimension, &mut should_continue, |task| {
                    self.merge(inputs, context.query_sample, task)
                })
            }
        }
    }

    fn plan_rebuild<E>(&self, segments: &Segments, context: &MaintenanceContext<E>) -> Option<RebuildPlan> {
        if has_many_removed(segments.growing.live_count(), segments.growing.removed_count()) {
            return Some(RebuildPlan::Growing);
        }
        let describe = |segment: &Arc<IvfSegment>| SegmentInfo {
            live_count: segment.live_count(),
            removed_count: segment.removed_count(),
            has_outdated_sample: context.replaces_sample(segment.sample_digest),
        };
        let sealed: Vec<SegmentInfo> = segments.sealed.iter().map(describe).collect();
        let policy = MergePolicy {
            max_segment_size: self.config.max_segment_size.min(context.max_merge_size),
            is_bulk_loading: context.is_bulk_loading,
        };
        policy.select(&sealed).map(RebuildPlan::Sealed)
    }

    fn merge(&self, range: Range<usize>, query_sample: Option<&QuerySample>, task: &mut Task) -> Option<()> {
        let inputs = self.segments().sealed[range.clone()].to_vec();
        let source = BuildSource::new(inputs.iter().map(|input| &**input as &dyn Segment));
        let merged = IvfSegment::build(&source, query_sample, task)?;

        let _write_guard = self.write_lock.lock();
        source.replay_removals(&merged);
        let replacement = (merged.len() > 0).then(|| Arc::new(merged));
        Arc::make_mut(&mut self.segments.write())
            .sealed
            .splice(range, replacement);
        Some(())
    }

    fn rebuild_growing(&self, should_continue: &mut dyn FnMut() -> bool) -> Result<bool, IndexError> {
        let _replacement_guard = self.growing_replacement_lock.lock();
        let old_segment = self.segments().growing.clone();
        let removed_count = old_segment.removed_count();
        let copied_row_count = old_segment.len();
        let new_segment = HnswSegment::new(&self.config);
        new_segment.copy_live_rows(&old_segment, 0..copied_row_count);

        // Only an index without IVF segments has a graph.
        let mut has_more_work = !self.has_sealed_segments();
        while has_more_work {
            if !should_continue() {
                return Ok(false);
            }
            let is_bulk_loading = false;
            has_more_work = new_segment.extend_graph(&self.config, GRAPH_BATCH_SIZE, is_bulk_loading)?;
        }

        let _write_guard = self.write_lock.lock();
        for row in old_segment.rows_removed_since(removed_count) {
            new_segment.remove(old_segment.key(row as usize));
        }
        new_segment.copy_live_rows(&old_segment, copied_row_count..old_segment.len());
        Arc::make_mut(&mut self.segments.write()).growing = Arc::new(new_segment);
        Ok(true)
    }
}
