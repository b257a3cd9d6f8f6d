//! Changes of a group's members: one at a time, each for the members that it was planned for.

use std::collections::BTreeSet;

use omma_common::deadline::Deadline;
use omma_common::ids::{METADATA_GROUP, NodeId};
use omma_common::retry::Backoff;
use omma_proto::internal::v1::change_members_request::Change;
use openraft::errors::{ChangeMembershipError, ClientWriteError, ForwardReason, RaftError};
use openraft::raft::Precondition;
use openraft::{BasicNode, ChangeMembers, LogIdOptionExt};

use super::error::GroupError;
use super::replica::{CAUGHT_UP_LAG, Replica};

impl Replica {
    /// Makes a change and waits until it is committed. Only on the leader, and only if the newest members are those at log
    /// index `members_index`: late and repeated changes are refused. After any other error the change may still take effect.
    ///
    /// New voters must be members and have caught up. Other voters leave the group; in the metadata group they stay as
    /// learners.
    pub async fn change_members(
        &self,
        members_index: u64,
        change: Change,
        deadline: Deadline,
    ) -> Result<(), GroupError> {
        let metrics = self.metrics();
        let planned_for = *metrics.membership_config.log_id();
        if planned_for.index().unwrap_or(0) != members_index {
            return Err(self.refused("they have changed since this was planned"));
        }
        let change = match change {
            Change::AddLearner(node) => ChangeMembers::AddNodes([(node.node_id, BasicNode::new(node.address))].into()),
            Change::RemoveLearner(node) => ChangeMembers::RemoveNodes([node].into()),
            Change::SetVoters(set) => ChangeMembers::ReplaceAllVoters(set.node_ids.into_iter().collect()),
            Change::LeaveJoint(_) => ChangeMembers::AddVoterIds(BTreeSet::new()),
            Change::TransferTo(to) => return self.transfer_leader(to).await,
        };
        let voters = match &change {
            ChangeMembers::ReplaceAllVoters(voters) => Some(voters),
            // Of two sets of voters, the later one stays.
            _ => metrics.membership_config.get_joint_config().last(),
        };
        let is_new_and_lags = |node: &&NodeId| {
            let matching = metrics.replication.as_ref().and_then(|all| all.get(*node)?.index());
            let lags = matching.is_none_or(|at| at + CAUGHT_UP_LAG < metrics.last_log_index.unwrap_or(0));
            lags && !metrics.membership_config.voter_ids().any(|voter| voter == **node)
        };
        if let Some(node) = voters.into_iter().flatten().find(is_new_and_lags) {
            return Err(self.refused(format!("node {node} has not caught up")));
        }
        let stays = voters.is_some_and(|voters| voters.contains(&metrics.id));
        self.0.lease.note_membership_change();
        let (group, mut backoff) = (self.group(), Backoff::in_cluster());
        loop {
            if !stays {
                // A voter that remains alone leads at once, although the lease that it promised this leader lasts.
                self.0.lease.revoke(self.status().term);
            }
            let unchanged = [Precondition::LastMembershipLogId {
                last_membership_log_id: planned_for,
            }];
            let attempt = self
                .0
                .raft
                .change_membership_if(change.clone(), group == METADATA_GROUP, unchanged);
            let attempt = tokio::time::timeout_at(deadline.instant(), attempt).await;
            let error = match attempt.map_err(|_| GroupError::late(group))? {
                Ok(_) => return Ok(()),
                Err(RaftError::Fatal(e)) => return Err(self.fatal(&e)),
                Err(RaftError::APIError(error)) => error,
            };
            let is_transient = match &error {
                // A new leader must first commit an entry of its own.
                ClientWriteError::ChangeMembershipError(ChangeMembershipError::UncommittedLeaderLog(_)) => true,
                ClientWriteError::ForwardToLeader(to) => to.reason != ForwardReason::NotLeader,
                _ => false,
            };
            if !is_transient {
                return Err(self.write_error(&error));
            }
            if !backoff.sleep(deadline).await {
                return Err(GroupError::late(group));
            }
        }
    }
}
