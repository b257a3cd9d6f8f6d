//! The parameters of a search.

use std::ops::RangeInclusive;

/// The keys that pass the filter of a search.
pub trait AllowList: Sync {
    /// Whether the search may return `key`.
    fn contains(&self, key: u64) -> bool;

    /// Counts the allowed keys in `range`. A large count may be estimated from `indexed_key_count`, the number of keys
    /// that the vector index has in the range.
    fn count(&self, range: RangeInclusive<u64>, indexed_key_count: usize) -> usize;

    /// Calls `visit(position, key)` for each allowed key in `range`, in ascending order.
    ///
    /// `position` should be the key's rank among all keys, allowed or not. It only speeds up finding the key in the
    /// vector index, and need not be accurate.
    fn for_each(&self, range: RangeInclusive<u64>, visit: &mut dyn FnMut(usize, u64));
}

/// The parameters of a search.
#[derive(Clone, Copy)]
pub struct SearchOptions<'a> {
    /// The number of hits.
    pub k: usize,
    /// Trades latency for recall. At 1, the search reaches the recall that the index is calibrated for. Doubling the
    /// value roughly doubles the work. See also [`SearchOptions::EXACT`].
    pub accuracy: f32,
    /// The filter, if any.
    pub allowed: Option<&'a dyn AllowList>,
    /// The search may omit keys with a lower score.
    pub min_score: f32,
    /// The maximum number of extra candidates that are rescored because they tie, or nearly tie, with the last hit.
    /// Among more ties, lower keys are preferred.
    pub max_ties: usize,
    /// For leave-one-out recall measurements: a key to treat as if it had never been inserted. Otherwise its graph
    /// edges would lead the search directly to its neighbors.
    pub held_out_key: Option<u64>,
}

impl SearchOptions<'_> {
    /// The accuracy at which a search scans all vectors.
    pub const EXACT: f32 = omma_common::limits::EXACT_ACCURACY;

    /// Returns the default options for `k` hits.
    pub fn new(k: usize) -> Self {
        Self {
            k,
            accuracy: 1.0,
            allowed: None,
            min_score: f32::MIN,
            max_ties: 10_000,
            held_out_key: None,
        }
    }

    pub(crate) fn is_exact(&self) -> bool {
        self.accuracy >= Self::EXACT
    }

    /// Whether the search may return `key`.
    pub(crate) fn allows(&self, key: u64) -> bool {
        self.held_out_key != Some(key) && self.allowed.is_none_or(|allowed| allowed.contains(key))
    }
}
