//! Tracks the shard groups that fail in the *auxiliary reads* of a search that accepts partial results.
//!
//! Besides retrieving hits, a search may look up hidden duplicates, embeddings and thumbnails. These reads continue
//! without a group that fails, and do not wait for it again. The response's coverage then names that group.

use std::collections::BTreeMap;

use omma_common::error::{ApiError, Reason};
use omma_common::ids::GroupId;
use omma_proto::v1::Coverage;
use parking_lot::Mutex;

use super::coverage::{add_failures, coverage};

/// The first error of each group that has failed in an auxiliary read of one request.
#[derive(Debug, Default)]
pub(crate) struct SkippedGroups(Mutex<BTreeMap<GroupId, ApiError>>);

impl SkippedGroups {
    pub(crate) fn contains(&self, group: GroupId) -> bool {
        self.0.lock().contains_key(&group)
    }

    /// Returns the response of `group`, or records its failure and returns `None`.
    ///
    /// # Errors
    /// Returns the errors after which the request is retried with a newer cluster map.
    pub(crate) fn record<T>(&self, group: GroupId, result: Result<T, ApiError>) -> Result<Option<T>, ApiError> {
        let error = match result {
            Ok(response) => return Ok(Some(response)),
            Err(error) => error,
        };
        if [Reason::SlotsMoved, Reason::CollectionNotFound, Reason::FieldNotFound].contains(&error.reason) {
            return Err(error);
        }
        self.0.lock().entry(group).or_insert(error);
        Ok(None)
    }

    /// Adds the skipped groups to the coverage of a response.
    pub(crate) fn add_to(&self, response_coverage: &mut Coverage) {
        let failures: Vec<_> = self.0.lock().clone().into_iter().collect();
        add_failures(response_coverage, coverage(failures.len(), &failures));
    }
}
