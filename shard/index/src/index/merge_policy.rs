//! Decides which IVF segments to merge.
//!
//! Searching one large segment is cheaper than searching several small ones, but a merge clusters and encodes all its
//! vectors again. As in a size-tiered LSM tree, segments are therefore merged only if the result is sufficiently larger
//! than its largest input. Each vector then takes part in a logarithmic number of merges.

use std::ops::Range;

/// The minimum ratio between the size of a merged segment and the size of its largest input.
const MIN_GROWTH: f64 = 1.25;
/// The minimum ratio during a bulk load, when indexing throughput matters more than search latency.
const MIN_GROWTH_DURING_BULK_LOAD: f64 = 8.0;
/// The minimum ratio during a bulk load if the size limit prevents a larger merge.
const MIN_GROWTH_AT_SIZE_LIMIT: f64 = 2.0;
/// A segment is rebuilt once this fraction of its vectors, and at least [`MIN_REMOVED_COUNT`], have been removed.
const MAX_REMOVED_FRACTION: f64 = 0.25;
const MIN_REMOVED_COUNT: usize = 64;

/// What the policy knows about a segment.
#[derive(Debug, Clone, Copy)]
pub(super) struct SegmentInfo {
    pub(super) live_count: usize,
    pub(super) removed_count: usize,
    /// Whether the segment was built without the current query sample.
    pub(super) has_outdated_sample: bool,
}

pub(super) struct MergePolicy {
    pub(super) max_segment_size: usize,
    pub(super) is_bulk_loading: bool,
}

impl MergePolicy {
    /// Returns the adjacent segments that should be replaced by one new segment next.
    pub(super) fn select(&self, segments: &[SegmentInfo]) -> Option<Range<usize>> {
        let needs_rebuild = |segment: &SegmentInfo| {
            segment.live_count == 0
                || has_many_removed(segment.live_count, segment.removed_count)
                || (segment.has_outdated_sample && !self.is_bulk_loading)
        };
        let merge = (0..segments.len()).find_map(|start| self.merge_starting_at(segments, start));
        merge.or_else(|| segments.iter().position(needs_rebuild).map(|index| index..index + 1))
    }

    /// Returns the longest worthwhile merge whose first input is the segment `start`.
    fn merge_starting_at(&self, segments: &[SegmentInfo], start: usize) -> Option<Range<usize>> {
        let mut merge = None;
        let mut total_size = segments[start].live_count;
        let mut largest_size = total_size;
        for (index, segment) in segments.iter().enumerate().skip(start + 1) {
            total_size += segment.live_count;
            largest_size = largest_size.max(segment.live_count);
            if total_size > self.max_segment_size {
                break;
            }

            let next_size = segments.get(index + 1).map_or(0, |next| next.live_count);
            let min_growth = if !self.is_bulk_loading {
                MIN_GROWTH
            } else if total_size + next_size > self.max_segment_size {
                MIN_GROWTH_AT_SIZE_LIMIT
            } else {
                MIN_GROWTH_DURING_BULK_LOAD
            };
            if total_size as f64 >= min_growth * largest_size as f64 {
                merge = Some(start..index + 1);
            }
        }
        merge
    }
}

/// Whether a segment has enough removed vectors to be worth rebuilding.
pub(super) fn has_many_removed(live_count: usize, removed_count: usize) -> bool {
    removed_count >= MIN_REMOVED_COUNT
        && removed_count as f64 >= MAX_REMOVED_FRACTION * (live_count + removed_count) as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(live_count: usize, removed_count: usize) -> SegmentInfo {
        SegmentInfo {
            live_count,
            removed_count,
            has_outdated_sample: false,
        }
    }

    fn policy(is_bulk_loading: bool) -> MergePolicy {
        MergePolicy {
            max_segment_size: 2_500_000,
            is_bulk_loading,
        }
    }

    #[test]
    fn loading_ten_million_vectors_keeps_merges_and_segments_bounded() {
        for (is_bulk_loading, max_merges_per_vector, max_segment_count) in [(true, 3, 25), (false, 15, 10)] {
            let mut segments = Vec::new();
            let mut merged_vectors = 0;
            for _ in 0..2_000 {
                segments.push(segment(5_000, 0));
                while let Some(inputs) = policy(is_bulk_loading).select(&segments) {
                    let size = segments[inputs.clone()].iter().map(|input| input.live_count).sum();
                    assert!(size <= 2_500_000);
                    merged_vectors += size;
                    segments.splice(inputs, [segment(size, 0)]);
                }
                assert!(segments.len() <= max_segment_count, "{segments:?}");
            }
            assert!(merged_vectors <= max_merges_per_vector * 10_000_000, "{merged_vectors}");
        }
    }

    #[test]
    fn segments_are_rebuilt_for_removed_vectors_and_for_a_new_query_sample() {
        assert_eq!(policy(true).select(&[segment(760, 240), segment(10, 60)]), None);
        assert_eq!(policy(true).select(&[segment(9_000, 0), segment(750, 250)]), Some(1..2));
        assert_eq!(policy(true).select(&[segment(0, 5), segment(9_000, 0)]), Some(0..1));

        let outdated = [SegmentInfo {
            has_outdated_sample: true,
            ..segment(9_000, 0)
        }];
        assert_eq!(policy(true).select(&outdated), None);
        assert_eq!(policy(false).select(&outdated), Some(0..1));
    }
}
