//! Chooses how to search if only some keys are allowed: through the graph, or by a scan of the allowed keys.
//!
//! A search of the graph also visits rows that it may not return, and costs about `1 / share` as much as one without a filter. A scan
//! costs `share · size`. Both cost the same where `allowed² = ROWS_PER_WALK · size`.

use std::ops::RangeInclusive;

/// The keys that a search may return.
pub trait AllowList: Sync {
    /// Whether the search may return this key. Called for many rows, so it must be fast.
    fn contains(&self, key: u64) -> bool;

    /// Number of keys in a range, in which the index has `of_keys`. A large number may be an estimate.
    fn count(&self, within: RangeInclusive<u64>, of_keys: usize) -> usize;

    /// Calls `each` once for each key in a range, ascending, with the record's position in the attribute index. Both indexes mostly have
    /// the same records in the same order, so that the distance between two positions tells where the next key is.
    fn for_each(&self, within: RangeInclusive<u64>, each: &mut dyn FnMut(usize, u64));
}

/// Cost of a search of the graph without a filter, in scanned rows, as measured.
const ROWS_PER_WALK: usize = 5_000;

/// Limit of the rejected rows, per candidate, times `size / allowed`. Measured: 1 to 2 if the allowed rows are a random sample. With many
/// more they are far from the query, where a search of the graph misses the best of them and a scan does not.
const REJECTED_PER_CANDIDATE: usize = 8;

/// A way to search.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SearchMethod {
    /// Compare each allowed row.
    Scan,
    /// Search the graph. After more than `max_rejected` rows that are not allowed, scan instead.
    Graph { max_rejected: usize },
}

/// The cheaper way to search `allowed` rows in a graph of `size` rows with `ef` candidates.
pub(super) fn search_method(allowed: usize, size: usize, ef: usize) -> SearchMethod {
    if allowed.saturating_mul(allowed) <= ROWS_PER_WALK.saturating_mul(size) {
        return SearchMethod::Scan;
    }
    let max_rejected = (REJECTED_PER_CANDIDATE * ef).saturating_mul(size) / allowed.max(1);
    // A search that gives up plus the scan cost at most about two scans.
    SearchMethod::Graph { max_rejected: max_rejected.min(allowed) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_allowed_rows_are_scanned_and_many_use_the_graph() {
        assert_eq!(search_method(0, 0, 128), SearchMethod::Scan);
        assert_eq!(search_method(1_000, 1_000, 128), SearchMethod::Scan);
        assert_eq!(search_method(1_000, 1_000_000, 128), SearchMethod::Scan);
        assert_eq!(search_method(500_000, 1_000_000, 128), SearchMethod::Graph { max_rejected: 2048 });
        assert_eq!(search_method(100_000, 1_000_000, 128), SearchMethod::Graph { max_rejected: 10_240 });
        assert_eq!(search_method(80_000, 1_000_000, 1_000), SearchMethod::Graph { max_rejected: 80_000 });
    }
}
