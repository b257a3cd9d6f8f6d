use omma_common::tls::Dialer;

use super::*;
use crate::error::LeaderAddress;
use crate::node_client::Nodes;

fn cluster() -> ClusterCache {
    ClusterCache::new(vec![], Nodes::new(Dialer::default(), None))
}

fn error(next: RetryAction, reason: Reason) -> CallError {
    CallError {
        next,
        error: ApiError::new(reason, "x"),
    }
}

fn hint(node_id: NodeId) -> CallError {
    error(
        RetryAction::Leader(Some(LeaderAddress {
            node_id,
            address: Some("n:1".into()),
        })),
        Reason::NotLeader,
    )
}

#[tokio::test]
async fn one_hint_is_followed_at_once_the_second_waits() {
    let cluster = cluster();
    let mut attempts = Attempts::default();
    assert_eq!(attempts.failed(1, hint(2), &cluster, 1), Step::Now);
    assert_eq!(cluster.leaders.borrow().of(1).node_id, Some(2));
    assert_eq!(attempts.failed(2, hint(1), &cluster, 1), Step::Later);
    assert_eq!(cluster.leaders.borrow().of(1).node_id, None);
    attempts.begin_round(&[1, 2]);
    assert_eq!(attempts.failed, [2]);
    assert_eq!(attempts.failed(1, hint(2), &cluster, 1), Step::Now);
    assert_eq!(attempts.failed, [1], "who is pointed to may be asked again");
}

#[tokio::test]
async fn a_node_that_points_to_itself_is_not_followed() {
    let cluster = cluster();
    assert_eq!(Attempts::default().failed(1, hint(1), &cluster, 1), Step::Later);
}

#[tokio::test]
async fn an_unknown_outcome_is_not_forgotten() {
    let cluster = cluster();
    let mut attempts = Attempts::default();
    assert_eq!(
        attempts.failed(1, error(RetryAction::Unknown, Reason::NodeUnreachable), &cluster, 1),
        Step::Later
    );
    assert_eq!(
        attempts.failed(2, error(RetryAction::OtherReplica, Reason::UnknownGroup), &cluster, 1),
        Step::Later
    );
    assert_eq!(attempts.outcome(1, CallKind::Write).reason, Reason::OutcomeUnknown);

    let mut attempts = Attempts::default();
    attempts.failed(1, error(RetryAction::Unknown, Reason::NodeUnreachable), &cluster, 1);
    assert_eq!(attempts.outcome(1, CallKind::Read).reason, Reason::GroupUnavailable);

    let mut attempts = Attempts::default();
    attempts.failed(1, error(RetryAction::Unknown, Reason::NodeUnreachable), &cluster, 1);
    assert_eq!(
        attempts.failed(2, error(RetryAction::Stop, Reason::InvalidImage), &cluster, 1),
        Step::End
    );
    assert_eq!(attempts.outcome(1, CallKind::Write).reason, Reason::InvalidImage);

    let mut attempts = Attempts::default();
    assert_eq!(
        attempts.failed(1, error(RetryAction::Moved, Reason::SlotsMoved), &cluster, 1),
        Step::End
    );
    assert_eq!(attempts.outcome(1, CallKind::Write).reason, Reason::SlotsMoved);
    let mut attempts = Attempts::default();
    attempts.failed(1, error(RetryAction::Unknown, Reason::NodeUnreachable), &cluster, 1);
    attempts.failed(2, error(RetryAction::Moved, Reason::SlotsMoved), &cluster, 1);
    let told = attempts.outcome(1, CallKind::Write);
    assert!(told.reason == Reason::OutcomeUnknown && slots_moved(&told));

    for busy in [
        Reason::Overloaded,
        Reason::IndexBehind,
        Reason::DeadlineExceeded,
        Reason::Internal,
    ] {
        for (kind, told) in [(CallKind::Write, Reason::OutcomeUnknown), (CallKind::Read, busy)] {
            let mut attempts = Attempts::default();
            attempts.failed(1, error(RetryAction::Unknown, Reason::NodeUnreachable), &cluster, 1);
            assert_eq!(
                attempts.failed(2, error(RetryAction::Stop, busy), &cluster, 1),
                Step::End
            );
            assert_eq!(attempts.outcome(1, kind).reason, told, "{busy:?}");
        }
    }
}
