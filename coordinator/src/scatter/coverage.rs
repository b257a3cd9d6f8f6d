//! Which groups answered a search, and whether that is enough (pure).

use std::time::Duration;

use omma_common::error::{ApiError, Reason};
use omma_common::ids::GroupId;
use omma_proto::v1::{Coverage, GroupFailure};

/// Longest wait for slow groups if the caller accepts a partial answer.
const PARTIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Most groups that an error names in its metadata. Longer values would be truncated, perhaps within a number.
const MAX_NAMED_GROUPS: usize = 20;

/// The time for the groups' answers. The rest is for the merge and the way back.
pub(crate) fn time_for_groups(left: Duration, allow_partial: bool) -> Duration {
    let most = left.mul_f64(0.9);
    if allow_partial { most.min(PARTIAL_TIMEOUT) } else { most }
}

/// The coverage of an answer from `asked` groups, of which `failures` did not answer.
pub(crate) fn coverage(asked: usize, failures: &[(GroupId, ApiError)]) -> Coverage {
    Coverage {
        total_groups: asked as u32,
        successful_groups: (asked - failures.len()) as u32,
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

/// Accepts an answer that is complete, or one that is partial if that is allowed and any group answered.
pub(crate) fn accept(asked: usize, failures: &[(GroupId, ApiError)], allow_partial: bool) -> Result<(), ApiError> {
    // The search is repeated with the fields that are left, also if other groups still had this one.
    if let Some((_, dropped)) = failures.iter().find(|(_, error)| error.reason == Reason::FieldNotFound) {
        return Err(dropped.clone());
    }
    if failures.is_empty() || (allow_partial && failures.len() < asked) {
        return Ok(());
    }
    // The caller's own errors are the same in every group, and are returned as they are.
    let told = |reason| {
        failures
            .iter()
            .find(|(_, e)| e.reason == reason)
            .map(|(_, e)| e.clone())
    };
    let the_callers = [
        Reason::CollectionNotFound,
        Reason::InvalidArgument,
        Reason::InvalidEmbedding,
        Reason::MessageTooLarge,
    ];
    if let Some(error) = the_callers.into_iter().find_map(told) {
        return Err(error);
    }
    // If all groups are overloaded, the client gets their hint when to retry.
    if let Some((_, error)) = failures
        .first()
        .filter(|_| failures.iter().all(|(_, e)| e.reason == Reason::Overloaded))
    {
        return Err(error.clone());
    }
    let groups: Vec<_> = failures.iter().map(|(group, _)| group.to_string()).collect();
    let why: Vec<_> = failures
        .iter()
        .map(|(group, error)| format!("group {group}: {error}"))
        .collect();
    let text = format!(
        "{} of {asked} shard groups did not answer ({}){}",
        failures.len(),
        why.join("; "),
        if allow_partial {
            ""
        } else {
            "; allow_partial accepts an answer without them"
        }
    );
    Err(ApiError::new(Reason::PartialResult, text)
        .with("group_id", groups[..groups.len().min(MAX_NAMED_GROUPS)].join(",")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(groups: &[GroupId], reason: Reason) -> Vec<(GroupId, ApiError)> {
        groups.iter().map(|g| (*g, ApiError::new(reason, "down"))).collect()
    }

    #[test]
    fn coverage_names_the_groups_without_an_answer() {
        let c = coverage(3, &failed(&[2], Reason::GroupUnavailable));
        assert_eq!((c.total_groups, c.successful_groups), (3, 2));
        assert_eq!(
            (c.failures[0].group_id, c.failures[0].code),
            (2, tonic::Code::Unavailable as i32)
        );
    }

    #[test]
    fn partial_result_needs_allow_partial_and_one_group() {
        let one = failed(&[2], Reason::GroupUnavailable);
        let all = failed(&[1, 2, 3], Reason::GroupUnavailable);
        assert!(accept(3, &[], false).is_ok());
        assert!(accept(3, &one, true).is_ok());
        for (failures, allow) in [(&one, false), (&all, true), (&all, false)] {
            let error = accept(3, failures, allow).unwrap_err();
            assert_eq!(error.reason, Reason::PartialResult);
            assert!(error.message.contains("group 2: down"), "{error}");
        }
        for reason in [Reason::CollectionNotFound, Reason::MessageTooLarge, Reason::Overloaded] {
            assert_eq!(accept(3, &failed(&[1], reason), false).unwrap_err().reason, reason);
        }
        let mixed = [failed(&[1], Reason::Overloaded), one].concat();
        assert_eq!(accept(3, &mixed, false).unwrap_err().reason, Reason::PartialResult);
    }

    #[test]
    fn groups_have_less_time_than_the_request() {
        let second = Duration::from_secs(1);
        assert_eq!(time_for_groups(second, false), Duration::from_millis(900));
        assert_eq!(time_for_groups(second * 30, true), PARTIAL_TIMEOUT);
        assert_eq!(time_for_groups(second, true), Duration::from_millis(900));
    }
}
