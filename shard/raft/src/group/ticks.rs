//! Pauses openraft's timer while a replica is the leader and only member of its group.
//!
//! The timer wakes a leader ten times a second to send heartbeats. Without other members, that only wastes CPU.

use omma_common::ids::NodeId;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;

use super::types::Raft;

/// Disables and enables the timer as the role and the membership change. Returns when the replica stops.
pub(super) async fn pause_ticks_while_alone(raft: Raft) {
    // Watch only the server metrics, because the full metrics change on every tick.
    let mut metrics = raft.server_metrics();
    loop {
        let current = metrics.borrow_and_update().clone();
        let members: Vec<NodeId> = current.membership_config.nodes().map(|(id, _)| *id).collect();
        let needs_ticks = !is_lone_leader(current.id, current.state, &members);
        raft.runtime_config().tick(needs_ticks);

        if metrics.changed().await.is_err() {
            return;
        }
    }
}

/// Returns whether `node` is the leader and the only member. `members` must include learners, which need heartbeats
/// too.
fn is_lone_leader(node: NodeId, state: ServerState, members: &[NodeId]) -> bool {
    state == ServerState::Leader && members == [node]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lone_leader_must_be_both_leader_and_only_member() {
        assert!(is_lone_leader(1, ServerState::Leader, &[1]));
        assert!(!is_lone_leader(1, ServerState::Candidate, &[1]));
        assert!(!is_lone_leader(1, ServerState::Follower, &[1]));
        assert!(!is_lone_leader(1, ServerState::Leader, &[1, 2]));
        // A leader that has removed itself from the group remains the leader until that change is committed.
        assert!(!is_lone_leader(1, ServerState::Leader, &[2]));
    }
}
