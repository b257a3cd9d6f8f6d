//! Membership changes.
//!
//! Each change is a compare-and-swap: it names the membership that it was planned for, and is rejected if the
//! membership has changed since. A delayed or repeated request therefore cannot undo a later change.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use omma_common::deadline::Deadline;
use omma_common::ids::{METADATA_GROUP, NodeId};
use omma_common::retry::Backoff;
use omma_proto_internal::v1::change_members_request::Change;
use openraft::errors::{ChangeMembershipError, ClientWriteError, ForwardReason, RaftError};
use openraft::raft::Precondition;
use openraft::{BasicNode, ChangeMembers, LogIdOptionExt, RaftMetrics};

use super::error::GroupError;
use super::replica::{MAX_CAUGHT_UP_LAG, Replica};
use super::types::TypeConfig;
use crate::LogIndex;

impl Replica {
    /// Changes the group's membership, and waits until the change is committed. Call this on the leader.
    ///
    /// `membership_log_index` is the log index of the membership that the change was planned for. A new voter must
    /// already be a learner that has caught up. A removed voter leaves the group, except in the group that replicates
    /// the cluster metadata, where it becomes a learner.
    ///
    /// # Errors
    /// Fails with `MEMBERS_CHANGED` if the latest membership is not the one at `membership_log_index`, or if a new
    /// voter is lagging. After any other error, the change may still take effect.
    pub fn change_members(
        &self,
        membership_log_index: LogIndex,
        change: Change,
        deadline: Deadline,
    ) -> BoxFuture<'_, Result<(), GroupError>> {
        Box::pin(async move {
            let metrics = self.metrics();
            let membership_log_id = *metrics.membership_config.log_id();
            if membership_log_id.index().unwrap_or(0) != membership_log_index.0 {
                return Err(self.membership_error("it has changed since this request was planned"));
            }

            let change = match change {
                Change::AddLearner(node) => {
                    ChangeMembers::AddNodes([(node.node_id, BasicNode::new(node.address))].into())
                }
                Change::RemoveLearner(node) => ChangeMembers::RemoveNodes([node].into()),
                Change::SetVoters(set) => ChangeMembers::ReplaceAllVoters(set.node_ids.into_iter().collect()),
                // Any change, even an empty one, makes openraft finish an interrupted joint consensus.
                Change::LeaveJoint(_) => ChangeMembers::AddVoterIds(BTreeSet::new()),
                Change::TransferTo(target) => return self.transfer_leader(target).await,
            };

            let future_voters = match &change {
                ChangeMembers::ReplaceAllVoters(voters) => Some(voters),
                // During joint consensus, the last configuration is the one that remains.
                _ => metrics.membership_config.get_joint_config().last(),
            };
            for node in future_voters.into_iter().flatten() {
                if is_lagging_non_voter(&metrics, *node) {
                    return Err(self.membership_error(format!("node {node} has not caught up")));
                }
            }
            let remains_voter = future_voters.is_some_and(|voters| voters.contains(&metrics.id));

            // A sole voter may serve reads without a leader lease. This change may add voters, so require a lease now.
            self.inner.lease.record_membership_change();
            let group = self.group();
            let retain_as_learners = group == METADATA_GROUP;
            let mut backoff = Backoff::for_internal_rpcs();
            loop {
                if !remains_voter {
                    // This leader is removing itself, so it must stop serving reads under its lease: if a single voter
                    // remains, that voter becomes leader immediately, without waiting for the lease to expire.
                    self.inner.lease.revoke(self.status().term);
                }

                let preconditions = [Precondition::LastMembershipLogId {
                    last_membership_log_id: membership_log_id,
                }];
                let raft = &self.inner.raft;
                let attempt = raft.change_membership_if(change.clone(), retain_as_learners, preconditions);
                let result = tokio::time::timeout_at(deadline.instant(), attempt)
                    .await
                    .map_err(|_| GroupError::deadline_exceeded(group))?;

                let error = match result {
                    Ok(_) => return Ok(()),
                    Err(RaftError::Fatal(error)) => return Err(self.fatal_error(&error)),
                    Err(RaftError::APIError(error)) => error,
                };
                if !is_transient(&error) {
                    return Err(self.convert_write_error(&error));
                }
                if !backoff.sleep(deadline).await {
                    return Err(GroupError::deadline_exceeded(group));
                }
            }
        })
    }
}

/// Returns whether `node` is not a voter yet, and is too far behind the leader's log to become one.
fn is_lagging_non_voter(metrics: &RaftMetrics<TypeConfig>, node: NodeId) -> bool {
    let is_voter = metrics.membership_config.voter_ids().any(|voter| voter == node);
    let matched_index = metrics
        .replication
        .as_ref()
        .and_then(|replication| replication.get(&node)?.index());
    let last_index = metrics.last_log_index.unwrap_or(0);

    !is_voter && matched_index.is_none_or(|index| index + MAX_CAUGHT_UP_LAG < last_index)
}

/// Returns whether a membership change that failed with `error` should be retried on this replica.
fn is_transient(error: &ClientWriteError<TypeConfig>) -> bool {
    match error {
        // A new leader must first commit an entry of its own term.
        ClientWriteError::ChangeMembershipError(ChangeMembershipError::UncommittedLeaderLog(_)) => true,
        // With any other reason, this replica is still the leader: its lease has expired, or a transfer is pending.
        ClientWriteError::ForwardToLeader(forward) => forward.reason != ForwardReason::NotLeader,
        _ => false,
    }
}
