//! Computes one shard group's share of the BM25 statistics. The coordinator adds up the shares of all groups.

use omma_cluster::slot::SlotSet;
use omma_cluster::uid::HasUid;
use omma_engine::images::Expiry;
use omma_proto_internal::v1::{KeywordQuery, KeywordStatistics};

use super::read::GroupRead;
use super::shard_api::ApiResult;

impl GroupRead {
    /// Returns the statistics of each query, over the unexpired images in `slots` (hash partitions of the image IDs).
    /// During resharding, two groups can hold the same image, but only one of them is asked for its slot.
    ///
    /// # Errors
    /// Fails if the deadline passes, the collection is dropped, or the group does not serve all of `slots`.
    pub(super) fn keyword_statistics(
        &self,
        queries: &[KeywordQuery],
        slots: Option<&SlotSet>,
    ) -> ApiResult<Vec<KeywordStatistics>> {
        let expiry = Expiry::from_header(&self.header);
        let mut results = Vec::new();
        // Lock the index separately for each query, so that a large batch does not block writes.
        for query in queries {
            self.check_deadline()?;
            let (_snapshot, statistics) = self
                .state
                .snapshot_and_select(self.header.uid(), slots, |evaluator| {
                    let readable = match self.statistics_filter() {
                        Some(filter) => Some(evaluator.select(&filter, expiry.as_ref())),
                        None => evaluator.select_readable(expiry.as_ref()),
                    };
                    evaluator.index.keyword_statistics(query, readable.as_ref())
                })
                .map_err(|error| self.to_api_error(error))?;
            results.push(statistics);
        }
        Ok(results)
    }
}
