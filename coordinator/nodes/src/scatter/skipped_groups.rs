//! Tracks the shard groups that have failed in a search that accepts partial results.
//!
//! A search has many reads: one or more retrievals, and *auxiliary reads* of hidden duplicates, embeddings and
//! thumbnails. All of them continue without a group that fails. They do not wait for it again, which would use up the
//! request's time. The response's coverage names that group.

use std::collections::BTreeMap;

use omma_common::error::{ApiError, Reason};
use omma_common::ids::GroupId;
use omma_proto::v1::Coverage;
use omma_proto_internal::v1::Group;
use parking_lot::Mutex;
use tonic::Code;

use super::coverage::{add_failures, coverage};

/// The first error of each group that one request no longer waits for.
#[derive(Debug, Default)]
pub struct SkippedGroups(Mutex<BTreeMap<GroupId, ApiError>>);

impl SkippedGroups {
    /// Returns whether `group` was skipped.
    pub fn contains(&self, group: GroupId) -> bool {
        self.0.lock().contains_key(&group)
    }

    /// Removes the skipped groups from `groups`, and returns their errors. If no group would remain, all of them get
    /// another try.
    pub fn remove_from(&self, groups: &mut Vec<&Group>) -> Vec<(GroupId, ApiError)> {
        let errors = self.0.lock();
        let known_failure = |group: &&Group| Some((group.group_id, errors.get(&group.group_id)?.clone()));
        let failures: Vec<_> = groups.iter().filter_map(known_failure).collect();
        if failures.len() == groups.len() {
            return Vec::new();
        }
        groups.retain(|group| !errors.contains_key(&group.group_id));
        failures
    }

    /// Records the groups that were unreachable or too slow. Other errors may be specific to one read.
    pub fn record_unresponsive<T>(&self, results: &[(GroupId, Result<T, ApiError>)]) {
        for (group, result) in results {
            if let Err(error) = result
                && [Code::Unavailable, Code::DeadlineExceeded].contains(&error.reason.code())
            {
                self.0.lock().entry(*group).or_insert_with(|| error.clone());
            }
        }
    }

    /// Returns the response of `group` to an auxiliary read, or records its failure and returns `None`.
    ///
    /// # Errors
    /// Returns the errors after which the request is retried with a newer cluster map.
    pub fn record<T>(&self, group: GroupId, result: Result<T, ApiError>) -> Result<Option<T>, ApiError> {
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
    pub fn add_to(&self, response_coverage: &mut Coverage) {
        let failures: Vec<_> = self.0.lock().clone().into_iter().collect();
        add_failures(response_coverage, coverage(failures.len(), &failures));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unresponsive_group_is_not_queried_again_unless_all_are() {
        let all_groups = [1, 2].map(|group_id| Group {
            group_id,
            ..Group::default()
        });
        let skipped = SkippedGroups::default();

        for (group, reason, expected) in [
            (1, Reason::MessageTooLarge, &[1, 2][..]),
            (1, Reason::GroupUnavailable, &[2]),
            (2, Reason::GroupUnavailable, &[1, 2]),
        ] {
            skipped.record_unresponsive::<()>(&[(group, Err(ApiError::new(reason, "failed")))]);
            let mut groups: Vec<_> = all_groups.iter().collect();
            let failures = skipped.remove_from(&mut groups);

            assert_eq!(groups.iter().map(|group| group.group_id).collect::<Vec<_>>(), expected);
            assert_eq!(failures.len(), all_groups.len() - groups.len());
        }
    }
}
