//! The list of an index's segments.

use std::sync::Arc;

use crate::IndexError;
use crate::binary::corrupt;
use crate::hnsw::HnswSegment;
use crate::hnsw::search::{HnswQuery, HnswSearch};
use crate::ivf::IvfSegment;
use crate::ivf::search::IvfSearch;
use crate::search::{self, Collector, Request, Rescore, Rescorer, SearchResult, SearchWork, SegmentSearch};
use crate::segment::Segment;

/// The maximum number of near ties that a search reads from disk at the default accuracy. A *near tie* is a candidate
/// that must be rescored because its RaBitQ estimate is too close to the top k to rule it out.
const MAX_RABITQ_NEAR_TIES: usize = 2_000;

/// The segments of an index at one point in time. Their key ranges are ascending, and do not overlap.
#[derive(Clone)]
pub(crate) struct Segments {
    pub(crate) sealed: Vec<Arc<IvfSegment>>,
    /// The segment that receives new vectors.
    pub(crate) growing: Arc<HnswSegment>,
}

impl Segments {
    /// Iterates over all segments in key order.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &dyn Segment> {
        let sealed = self.sealed.iter().map(|segment| &**segment as &dyn Segment);
        sealed.chain([&*self.growing as &dyn Segment])
    }

    /// The number of vectors, including removed ones.
    pub(super) fn len(&self) -> usize {
        self.iter().map(Segment::len).sum()
    }

    pub(super) fn live_count(&self) -> usize {
        self.iter().map(Segment::live_count).sum()
    }

    /// The greatest key, or 0 if there is none.
    pub(super) fn watermark(&self) -> u64 {
        let last_range = self.iter().rev().find_map(Segment::key_range);
        last_range.map_or(0, |keys| *keys.end())
    }

    /// Checks the order of segments that have been read from a stream.
    pub(super) fn check_key_ranges(&self) -> Result<(), IndexError> {
        let key_ranges = self.iter().filter_map(Segment::key_range);
        if !key_ranges.is_sorted_by(|a, b| a.end() < b.start()) {
            return Err(corrupt("the key ranges of the segments overlap"));
        }
        Ok(())
    }

    /// The segment whose key range contains `key`.
    pub(super) fn segment_for(&self, key: u64) -> Option<&dyn Segment> {
        self.iter()
            .find(|segment| segment.key_range().is_some_and(|keys| keys.contains(&key)))
    }

    pub(super) fn is_removed(&self, key: u64) -> bool {
        self.segment_for(key)
            .is_some_and(|segment| segment.find(key).any(|row| segment.is_removed(row)))
    }

    /// Passes the candidates of all segments to `collector`. Returns the number of compared vectors, or `None` if
    /// `collector` aborts the search.
    pub(super) fn collect(&self, request: &Request, collector: &mut dyn Collector) -> Option<usize> {
        let hnsw_query = HnswQuery::new(&self.growing, request);
        let mut searches: Vec<Box<dyn SegmentSearch>> = vec![Box::new(HnswSearch::new(&hnsw_query))];
        for segment in &self.sealed {
            if let Some(search) = IvfSearch::new(segment, request) {
                searches.push(Box::new(search));
            }
        }
        search::run(searches, collector)
    }

    /// Searches all segments. Returns `None` if `rescore` aborts the search.
    pub(super) fn search(&self, request: &Request, rescore: Rescore) -> Option<SearchResult> {
        let options = &request.options;
        let mut rescorer = Rescorer::new(options, rescore);
        let compared_vectors = self.collect(request, &mut rescorer)?;

        let max_near_ties = if self.sealed.is_empty() {
            options.max_ties
        } else {
            let limit = MAX_RABITQ_NEAR_TIES.max(options.k.saturating_mul(4));
            (limit as f32 * options.accuracy) as usize
        };
        rescorer.rescore_remaining(max_near_ties)?;

        let work = SearchWork {
            compared_vectors,
            rescored_keys: rescorer.rescored_key_count(),
        };
        Some(SearchResult {
            hits: rescorer.into_hits(),
            work,
        })
    }
}
