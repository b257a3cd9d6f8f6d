use omma_server::rpc::PeerDialer;

use super::*;
use crate::error::LeaderAddress;
use crate::node_client::NodePool;

fn cluster() -> ClusterCache {
    ClusterCache::new(vec![], NodePool::new(PeerDialer::default()))
}

fn error(retry: RetryAction, reason: Reason) -> NodeRequestError {
    NodeRequestError {
        retry,
        error: ApiError::new(reason, "x"),
    }
}

fn hint(node_id: NodeId) -> NodeRequestError {
    error(
        RetryAction::Leader(Some(LeaderAddress {
            node_id,
            address: Some("n:1".into()),
        })),
        Reason::NotLeader,
    )
}

#[test]
fn errors_distinguish_the_metadata_group_from_shard_groups() {
    for (group, name) in [(METADATA_GROUP, "the metadata group"), (2, "shard group 2")] {
        let message = RetryState::default().into_error(group, RequestKind::Read).message;
        assert!(message.contains(name), "{message}");
    }
}

#[tokio::test]
async fn only_one_leader_hint_is_followed_per_round() {
    let cluster = cluster();
    let mut retry_state = RetryState::default();
    assert_eq!(retry_state.record_failure(1, hint(2), &cluster, 1), RetryStep::RetryNow);
    assert_eq!(cluster.leaders.borrow().get(1).node_id, Some(2));
    assert_eq!(
        retry_state.record_failure(2, hint(1), &cluster, 1),
        RetryStep::RetryLater
    );
    assert_eq!(cluster.leaders.borrow().get(1).node_id, None);
    retry_state.begin_round(&[1, 2]);
    assert_eq!(retry_state.failed_nodes, [2]);
    assert_eq!(retry_state.record_failure(1, hint(2), &cluster, 1), RetryStep::RetryNow);
    assert_eq!(
        retry_state.failed_nodes,
        [1],
        "a hint makes a failed node eligible again"
    );
}

#[tokio::test]
async fn a_node_that_points_to_itself_is_not_followed() {
    let cluster = cluster();
    assert_eq!(
        RetryState::default().record_failure(1, hint(1), &cluster, 1),
        RetryStep::RetryLater
    );
}

#[tokio::test]
async fn an_unknown_outcome_is_not_forgotten() {
    let cluster = cluster();
    let mut retry_state = RetryState::default();
    assert_eq!(
        retry_state.record_failure(
            1,
            error(RetryAction::OutcomeUnknown, Reason::NodeUnreachable),
            &cluster,
            1
        ),
        RetryStep::RetryLater
    );
    assert_eq!(
        retry_state.record_failure(2, error(RetryAction::OtherReplica, Reason::UnknownGroup), &cluster, 1),
        RetryStep::RetryLater
    );
    assert_eq!(
        retry_state.into_error(1, RequestKind::Write).reason,
        Reason::OutcomeUnknown
    );

    let mut retry_state = RetryState::default();
    retry_state.record_failure(
        1,
        error(RetryAction::OutcomeUnknown, Reason::NodeUnreachable),
        &cluster,
        1,
    );
    assert_eq!(
        retry_state.into_error(1, RequestKind::Read).reason,
        Reason::GroupUnavailable
    );

    let mut retry_state = RetryState::default();
    retry_state.record_failure(
        1,
        error(RetryAction::OutcomeUnknown, Reason::NodeUnreachable),
        &cluster,
        1,
    );
    assert_eq!(
        retry_state.record_failure(2, error(RetryAction::Stop, Reason::InvalidImage), &cluster, 1),
        RetryStep::Fail
    );
    assert_eq!(
        retry_state.into_error(1, RequestKind::Write).reason,
        Reason::InvalidImage
    );

    let mut retry_state = RetryState::default();
    assert_eq!(
        retry_state.record_failure(1, error(RetryAction::RefreshMap, Reason::SlotsMoved), &cluster, 1),
        RetryStep::Fail
    );
    assert_eq!(retry_state.into_error(1, RequestKind::Write).reason, Reason::SlotsMoved);
    let mut retry_state = RetryState::default();
    retry_state.record_failure(
        1,
        error(RetryAction::OutcomeUnknown, Reason::NodeUnreachable),
        &cluster,
        1,
    );
    retry_state.record_failure(2, error(RetryAction::RefreshMap, Reason::SlotsMoved), &cluster, 1);
    let final_error = retry_state.into_error(1, RequestKind::Write);
    assert_eq!(final_error.reason, Reason::OutcomeUnknown);
    assert!(final_error.metadata.iter().any(|(key, _)| *key == SLOTS_MOVED_KEY));

    for reason in [
        Reason::Overloaded,
        Reason::IndexBehind,
        Reason::DeadlineExceeded,
        Reason::Internal,
    ] {
        for (kind, expected) in [
            (RequestKind::Write, Reason::OutcomeUnknown),
            (RequestKind::Read, reason),
        ] {
            let mut retry_state = RetryState::default();
            retry_state.record_failure(
                1,
                error(RetryAction::OutcomeUnknown, Reason::NodeUnreachable),
                &cluster,
                1,
            );
            assert_eq!(
                retry_state.record_failure(2, error(RetryAction::Stop, reason), &cluster, 1),
                RetryStep::Fail
            );
            assert_eq!(retry_state.into_error(1, kind).reason, expected, "{reason:?}");
        }
    }
}
