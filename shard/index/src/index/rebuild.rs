//! Replaces segments with new ones, to merge them or to drop their removed vectors.
//!
//! Searches and writes continue on the old segments while the replacement is built. The writes that arrive meanwhile
//! are applied to the replacement just before it is published.

use std::ops::Range;
use std::sync::Arc;

use omma_server::background::BackgroundBudget;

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
/// A segment is *small* if it has at most this multiple of the minimum segment size.
const SMALL_SEGMENT_FACTOR: usize = 10;
/// A merge of small segments creates a segment of at most this multiple of the minimum segment size.
const SMALL_MERGE_FACTOR: usize = 100;

/// The segments that a rebuild replaces.
enum RebuildPlan {
    /// The segment that receives new vectors, with its HNSW graph if it has one.
    Growing,
    /// A range of the IVF segments.
    Sealed(Range<usize>),
}

impl LiveIndex {
    /// Returns one removed key of each segment that has any.
    ///
    /// A rebuild drops all removed vectors of a segment, and computes its centroids or graph without them. Once
    /// [`LiveIndex::is_removed`] is `false` for all of these keys, an export therefore holds no trace of any vector
    /// that was removed before this call. [`MaintenanceContext::key_to_erase`] forces such a rebuild.
    pub fn removed_key_of_each_segment(&self) -> Vec<u64> {
        let first_removed_key = |segment: &dyn Segment| {
            let row = *segment.rows_removed_since(0).first()?;
            Some(segment.key(row as usize))
        };
        self.segments().iter().filter_map(first_removed_key).collect()
    }

    /// If a rebuild is due, returns the approximate additional memory that it needs, in bytes.
    pub fn rebuild_memory_bytes<E>(&self, context: &MaintenanceContext<E>) -> Option<usize> {
        let segments = self.segments();
        Some(match self.plan_rebuild(&segments, context)? {
            RebuildPlan::Growing => HnswSegment::build_memory_bytes(&self.config, segments.growing.live_count()),
            RebuildPlan::Sealed(inputs) => self.merge_memory_bytes(&segments.sealed[inputs]),
        })
    }

    fn merge_memory_bytes(&self, inputs: &[Arc<IvfSegment>]) -> usize {
        let count = inputs.iter().map(|input| input.live_count()).sum();
        IvfSegment::build_memory_bytes(self.config.dimension, count)
    }

    /// Runs the next merge or rebuild that is due, if any. Returns `false` if it was canceled.
    ///
    /// `should_continue` is called frequently, and cancels the rebuild by returning `false`. It may do other work, such
    /// as calling [`LiveIndex::index_pending`] and [`LiveIndex::merge_small_segments`].
    ///
    /// # Errors
    /// Fails if the exact vectors cannot be read, or if usearch runs out of memory.
    pub fn rebuild<E: From<IndexError>>(
        &self,
        context: &MaintenanceContext<E>,
        mut should_continue: impl FnMut() -> bool,
    ) -> Result<bool, E> {
        let _rebuild_guard = self.rebuild_lock.lock();
        let mut reserved_count = self.reserved_segment_count.lock();
        let segments = self.segments();
        let inputs = match self.plan_rebuild(&segments, context) {
            None => return Ok(true),
            Some(RebuildPlan::Growing) => {
                drop(reserved_count);
                return Ok(self.rebuild_growing(context.budget, &mut should_continue)?);
            }
            Some(RebuildPlan::Sealed(range)) => {
                *reserved_count = range.end;
                segments.sealed[range].to_vec()
            }
        };
        drop(segments);
        drop(reserved_count);

        let result = context.run_task(self.config.dimension, &mut should_continue, |task| {
            self.merge(&inputs, context.query_sample, task)
        });
        *self.reserved_segment_count.lock() = 0;
        result
    }

    /// Merges the newest segments if many small ones have accumulated. Can take tens of seconds.
    /// `has_memory_for` receives the additional bytes that the merge needs, and can veto it.
    ///
    /// A large rebuild or calibration takes minutes. Its `should_continue` callback should call this method, so that
    /// the vectors that arrive meanwhile do not form hundreds of segments, each of which slows down every search.
    /// The callbacks of this method must not start a merge or a rebuild themselves, because that would deadlock.
    ///
    /// # Errors
    /// Fails if the exact vectors cannot be read.
    pub fn merge_small_segments<E: From<IndexError>>(
        &self,
        context: &MaintenanceContext<E>,
        has_memory_for: impl FnOnce(usize) -> bool,
        mut should_continue: impl FnMut() -> bool,
    ) -> Result<(), E> {
        let reserved_count = self.reserved_segment_count.lock();
        let segments = self.segments();
        let min_size = self.config.min_segment_size();
        let is_small = |segment: &&Arc<IvfSegment>| segment.len() <= min_size.saturating_mul(SMALL_SEGMENT_FACTOR);
        let unreserved = segments.sealed.iter().skip(*reserved_count);
        let small_count = unreserved.rev().take_while(is_small).count();
        let small_segments = &segments.sealed[segments.sealed.len() - small_count..];

        let policy = MergePolicy {
            max_segment_size: min_size
                .saturating_mul(SMALL_MERGE_FACTOR)
                .min(self.config.max_segment_size),
            is_bulk_loading: true,
        };
        let Some(range) = policy.select(&describe_segments(small_segments, context)) else {
            return Ok(());
        };
        let inputs = &small_segments[range];
        if has_memory_for(self.merge_memory_bytes(inputs)) {
            context.run_task(self.config.dimension, &mut should_continue, |task| {
                self.merge(inputs, context.query_sample, task)
            })?;
        }
        Ok(())
    }

    fn plan_rebuild<E>(&self, segments: &Segments, context: &MaintenanceContext<E>) -> Option<RebuildPlan> {
        if let Some(key) = context.key_to_erase {
            return plan_erasure(segments, key);
        }
        if has_many_removed(segments.growing.live_count(), segments.growing.removed_count()) {
            return Some(RebuildPlan::Growing);
        }
        let sealed = describe_segments(&segments.sealed, context);
        let policy = MergePolicy {
            max_segment_size: self.config.max_segment_size.min(context.max_merge_size),
            is_bulk_loading: context.is_bulk_loading,
        };
        policy.select(&sealed).map(RebuildPlan::Sealed)
    }

    /// Replaces `inputs`, which are adjacent segments, with one new segment.
    fn merge(&self, inputs: &[Arc<IvfSegment>], query_sample: Option<&QuerySample>, task: &mut Task) -> Option<()> {
        let source = BuildSource::new(inputs.iter().map(|input| &**input as &dyn Segment));
        let merged = IvfSegment::build(&source, query_sample, task)?;

        let _write_guard = self.write_lock.lock();
        source.replay_removals(&merged);
        let replacement = (merged.len() > 0).then(|| Arc::new(merged));
        let mut segments = self.segments.write();
        let sealed = &mut Arc::make_mut(&mut segments).sealed;
        // A concurrent merge of earlier segments may have shifted the inputs.
        let start = sealed.iter().position(|segment| Arc::ptr_eq(segment, &inputs[0]))?;
        sealed.splice(start..start + inputs.len(), replacement);
        Some(())
    }

    fn rebuild_growing(
        &self,
        budget: &BackgroundBudget,
        should_continue: &mut dyn FnMut() -> bool,
    ) -> Result<bool, IndexError> {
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
            has_more_work = new_segment.extend_graph(&self.config, budget, GRAPH_BATCH_SIZE, is_bulk_loading)?;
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

/// Selects the segment that still holds the removed `key`, if there is one.
fn plan_erasure(segments: &Segments, key: u64) -> Option<RebuildPlan> {
    if !segments.is_removed(key) {
        return None;
    }
    match segments.sealed.iter().position(|segment| !segment.find(key).is_empty()) {
        Some(position) => Some(RebuildPlan::Sealed(position..position + 1)),
        None => Some(RebuildPlan::Growing),
    }
}

fn describe_segments<E>(segments: &[Arc<IvfSegment>], context: &MaintenanceContext<E>) -> Vec<SegmentInfo> {
    let describe = |segment: &Arc<IvfSegment>| SegmentInfo {
        live_count: segment.live_count(),
        removed_count: segment.removed_count(),
        has_outdated_sample: context.replaces_sample(segment.sample_digest),
    };
    segments.iter().map(describe).collect()
}
