//! Collects statistics about the shard groups during a search: failures, missing field values and latency.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use omma_common::error::{ApiError, Reason};
use omma_common::ids::GroupId;
use omma_nodes::scatter::coverage::{check_coverage, coverage};
use omma_proto::v1::Coverage;
use omma_proto_internal::v1::{GroupHits, SearchGroupResponse};

use crate::metrics::PARTIAL_SEARCHES;
use crate::reads::missing::MissingCounts;
use crate::router::GroupResults;

/// The combined outcome of all requests that one search sends to the shard groups. A search may take several rounds,
/// each of which sends one request to every group. A group that fails in any round is reported to the client in
/// `SearchResponse.coverage`.
#[derive(Debug, Clone, Default)]
pub(super) struct FanOutReport {
    allow_partial: bool,
    /// The largest number of groups that one round has queried.
    group_count: usize,
    /// The first failure of each group that has failed in any round.
    failures: Vec<(GroupId, ApiError)>,
    /// Whether `PARTIAL_SEARCHES` has counted this search. Clones share the flag, because each query of a batch
    /// continues with its own clone of the report.
    is_counted: Arc<AtomicBool>,
    /// For each field, the number of images whose value is not computed yet, as of the latest round that fetched hits.
    pub(super) missing_counts: MissingCounts,
    /// The total time spent waiting for the groups' hits.
    pub(super) fan_out_time: Duration,
    /// The total time spent merging the groups' hits.
    pub(super) merge_time: Duration,
}

impl FanOutReport {
    pub(super) fn new(allow_partial: bool) -> Self {
        Self {
            allow_partial,
            ..Self::default()
        }
    }

    /// Records the failures of one round, and returns the responses of the other groups.
    ///
    /// # Errors
    /// Fails if any group has failed, unless the request allows partial results and some group has responded.
    pub(super) fn record<T>(&mut self, results: GroupResults<T>) -> Result<Vec<T>, ApiError> {
        let group_count = results.len();
        let mut responses = Vec::new();
        let mut failures = Vec::new();
        for (group, result) in results {
            match result {
                Ok(response) => responses.push(response),
                Err(error) => failures.push((group, error)),
            }
        }

        // Count each search only once, at its first failure.
        if !failures.is_empty() && !self.is_counted.swap(true, Ordering::Relaxed) {
            PARTIAL_SEARCHES.inc();
        }
        check_coverage(group_count, &failures, self.allow_partial)?;

        failures.retain(|(group, _)| self.failures.iter().all(|(failed_group, _)| failed_group != group));
        self.failures.extend(failures);
        self.group_count = self.group_count.max(group_count).max(self.failures.len());
        Ok(responses)
    }

    /// Records one round of retrieval with `query_count` queries. Returns the hits of each group, in the order of the
    /// queries.
    ///
    /// # Errors
    /// Fails like [`Self::record`]. A response with the wrong number of results counts as a failure.
    pub(super) fn record_hits(
        &mut self,
        mut results: GroupResults<SearchGroupResponse>,
        query_count: usize,
    ) -> Result<Vec<Vec<GroupHits>>, ApiError> {
        for (group, result) in &mut results {
            if let Ok(response) = result
                && response.hits.len() != query_count
            {
                let result_count = response.hits.len();
                let message = format!("shard group {group} returned {result_count} results for {query_count} queries");
                *result = Err(ApiError::new(Reason::Internal, message));
            }
        }
        let responses = self.record(results)?;

        self.missing_counts = MissingCounts::default();
        for response in &responses {
            self.missing_counts.add(&response.missing_counts);
        }
        Ok(responses.into_iter().map(|response| response.hits).collect())
    }

    /// Whether every group has responded in every round.
    pub(super) fn all_groups_responded(&self) -> bool {
        self.failures.is_empty()
    }

    pub(super) fn coverage(&self) -> Coverage {
        coverage(self.group_count, &self.failures)
    }
}
