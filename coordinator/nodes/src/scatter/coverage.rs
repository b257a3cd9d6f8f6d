//! Reports which shard groups responded to a search, and decides whether a partial result is acceptable.

use std::time::Duration;

use omma_common::error::{ApiError, Reason};
use omma_common::ids::GroupId;
use omma_proto::v1::{Coverage, GroupFailure};

/// How long to wait for slow groups if the client accepts partial results.
const PARTIAL_RESULT_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of group IDs in an error's metadata. Metadata values are truncated if they are too long, which
/// could cut a longer list in the middle of an ID.
const MAX_REPORTED_GROUPS: usize = 20;

/// Returns how long to wait for shard groups. The rest of the time is reserved for merging and sending the response.
pub fn fan_out_timeout(remaining_time: Duration, allow_partial: bool) -> Duration {
    let timeout = remaining_time.mul_f64(0.9);
    if allow_partial {
        timeout.min(PARTIAL_RESULT_TIMEOUT)
    } else {
        timeout
    }
}

/// Returns the coverage of a search: how many of the `total_groups` responded, and why the other groups failed.
pub fn coverage(total_groups: usize, failures: &[(GroupId, ApiError)]) -> Coverage {
    Coverage {
        total_groups: total_groups as u32,
        successful_groups: (total_groups - failures.len()) as u32,
        failures: failures
            .iter()
            .map(|(group, error)| GroupFailure {
                group_id: *group,
                code: error.reason.code() as i32,
                message: error.message.clone(),
            })
            .collect(),
    }
}

/// Adds the failures of another read for the same response to `coverage`. Each group is listed once.
pub fn add_failures(coverage: &mut Coverage, other: Coverage) {
    for failure in other.failures {
        if coverage.failures.iter().all(|known| known.group_id != failure.group_id) {
            coverage.failures.push(failure);
            coverage.successful_groups = coverage.successful_groups.saturating_sub(1);
        }
    }
}

/// Succeeds if all groups responded, or if `allow_partial` is set and at least one did.
///
/// # Errors
/// Fails if too few groups responded.
pub fn check_coverage(
    total_groups: usize,
    failures: &[(GroupId, ApiError)],
    allow_partial: bool,
) -> Result<(), ApiError> {
    // `FieldNotFound` means that a searched field was removed from the schema during the search. Fail even if some
    // groups still had the field, so that the caller retries with the remaining fields.
    if let Some((_, error)) = failures.iter().find(|(_, error)| error.reason == Reason::FieldNotFound) {
        return Err(error.clone());
    }
    if failures.is_empty() || (allow_partial && failures.len() < total_groups) {
        return Ok(());
    }

    // Client errors are the same in every group, so they are returned unchanged.
    for reason in [
        Reason::CollectionNotFound,
        Reason::InvalidArgument,
        Reason::InvalidEmbedding,
        Reason::MessageTooLarge,
    ] {
        if let Some((_, error)) = failures.iter().find(|(_, error)| error.reason == reason) {
            return Err(error.clone());
        }
    }
    // If all failures are due to overload, return the first error, which tells the client when to retry.
    if failures.iter().all(|(_, error)| error.reason == Reason::Overloaded) {
        return Err(failures[0].1.clone());
    }

    let groups: Vec<_> = failures.iter().map(|(group, _)| group.to_string()).collect();
    let causes: Vec<_> = failures
        .iter()
        .map(|(group, error)| format!("group {group}: {error}"))
        .collect();
    let message = format!(
        "{} of {total_groups} shard groups did not respond ({}){}",
        failures.len(),
        causes.join("; "),
        if allow_partial {
            ""
        } else {
            "; set allow_partial to accept partial results"
        }
    );
    let reported_groups = &groups[..groups.len().min(MAX_REPORTED_GROUPS)];
    Err(ApiError::new(Reason::PartialResult, message).with_metadata("group_id", reported_groups.join(",")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group_failures(groups: &[GroupId], reason: Reason) -> Vec<(GroupId, ApiError)> {
        groups
            .iter()
            .map(|group| (*group, ApiError::new(reason, "down")))
            .collect()
    }

    #[test]
    fn coverage_lists_the_failed_groups() {
        let coverage = coverage(3, &group_failures(&[2], Reason::GroupUnavailable));
        assert_eq!((coverage.total_groups, coverage.successful_groups), (3, 2));
        assert_eq!(
            (coverage.failures[0].group_id, coverage.failures[0].code),
            (2, tonic::Code::Unavailable as i32)
        );
    }

    #[test]
    fn a_group_that_fails_in_several_reads_is_reported_once() {
        let failure = |&group_id: &u32| GroupFailure {
            group_id,
            ..Default::default()
        };
        let without = |group_ids: &[u32]| Coverage {
            total_groups: 4,
            successful_groups: 4 - group_ids.len() as u32,
            failures: group_ids.iter().map(failure).collect(),
        };

        let mut coverage = without(&[1]);
        add_failures(&mut coverage, without(&[1, 3]));
        add_failures(&mut coverage, without(&[]));
        assert_eq!(coverage, without(&[1, 3]));
    }

    #[test]
    fn partial_result_needs_allow_partial_and_one_group() {
        let one_failed = group_failures(&[2], Reason::GroupUnavailable);
        let all_failed = group_failures(&[1, 2, 3], Reason::GroupUnavailable);
        assert!(check_coverage(3, &[], false).is_ok());
        assert!(check_coverage(3, &one_failed, true).is_ok());
        for (failures, allow) in [(&one_failed, false), (&all_failed, true), (&all_failed, false)] {
            let error = check_coverage(3, failures, allow).unwrap_err();
            assert_eq!(error.reason, Reason::PartialResult);
            assert!(error.message.contains("group 2: down"), "{error}");
        }
        for reason in [Reason::CollectionNotFound, Reason::MessageTooLarge, Reason::Overloaded] {
            assert_eq!(
                check_coverage(3, &group_failures(&[1], reason), false)
                    .unwrap_err()
                    .reason,
                reason
            );
        }
        let mixed = [group_failures(&[1], Reason::Overloaded), one_failed].concat();
        assert_eq!(
            check_coverage(3, &mixed, false).unwrap_err().reason,
            Reason::PartialResult
        );
    }

    #[test]
    fn groups_have_less_time_than_the_request() {
        let second = Duration::from_secs(1);
        assert_eq!(fan_out_timeout(second, false), Duration::from_millis(900));
        assert_eq!(fan_out_timeout(second * 30, true), PARTIAL_RESULT_TIMEOUT);
        assert_eq!(fan_out_timeout(second, true), Duration::from_millis(900));
    }
}
