//! A leader's heartbeat timer wakes it ten times a second. A group with one member needs no heartbeats.

use omma_common::ids::NodeId;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;

use super::types::Raft;

/// Turns the ticks off and on, until the replica ends.
pub(super) async fn tick_unless_alone(raft: Raft) {
    // The full metrics would wake this task at every tick.
    let mut metrics = raft.server_metrics();
    loop {
        let now = metrics.borrow_and_update().clone();
        let members: Vec<_> = now.membership_config.nodes().map(|(id, _)| *id).collect();
        raft.runtime_config().tick(!leads_alone(now.id, now.state, &members));
        if metrics.changed().await.is_err() {
            return;
        }
    }
}

/// Whether nobody needs this replica's heartbeats. `members` includes learners.
fn leads_alone(me: NodeId, state: ServerState, members: &[NodeId]) -> bool {
    state == ServerState::Leader && members == [me]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_member_leads_alone() {
        assert!(leads_alone(1, ServerState::Leader, &[1]));
        assert!(!leads_alone(1, ServerState::Candidate, &[1]));
        assert!(!leads_alone(1, ServerState::Follower, &[1]));
        assert!(!leads_alone(1, ServerState::Leader, &[1, 2]));
        // It has voted itself out, and leads until that is committed.
        assert!(!leads_alone(1, ServerState::Leader, &[2]));
    }
}
