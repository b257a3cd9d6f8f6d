//! Replaces the membership of a group that has lost its majority, like etcd's `--force-new-cluster`.
//!
//! The replica applies its whole log, because a lost leader may have acknowledged entries that this replica never saw
//! committed. It then applies the new membership at a much higher log index. To openraft, the result looks like a newly
//! installed snapshot: it purges the old log on startup, and sends a snapshot to all other members.

use std::io;

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use omma_common::error::ApiError;
use omma_proto_internal::v1::{ForceQuorumRequest, InspectedReplica};
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::{EntryPayload, LogIdOptionExt, RaftLogReader, RaftSnapshotBuilder};

use super::error::GroupError;
use super::host::RaftHost;
use super::replica::Replica;
use super::state_machine_adapter::StateMachineAdapter;
use super::types::{Entry, Vote};
use super::wire;

impl Replica {
    /// Reports the replica's log and membership. The caller fills in the remaining fields.
    ///
    /// # Errors
    /// Fails if the replica has stopped.
    pub fn inspect(&self) -> BoxFuture<'_, Result<InspectedReplica, GroupError>> {
        Box::pin(async move {
            // Query the Raft task directly, because it may not have published the membership in its metrics yet.
            let membership = self
                .inner
                .raft
                .with_raft_state(|state| wire::encode_membership(state.membership_state.effective().membership()))
                .await
                .map_err(|error| self.fatal_error(&error))?;

            let applied_index = self.status().applied_index.0;
            let log = self.inner.log.state.lock();
            Ok(InspectedReplica {
                group_id: self.group(),
                term: log.vote.map_or(0, |vote| vote.leader_id.term),
                last_log_id: log.last_log_id.map(wire::encode_log_id),
                erased_log_id: log.erased_log_id.map(wire::encode_log_id),
                applied_index,
                membership: Some(membership),
                ..InspectedReplica::default()
            })
        })
    }
}

impl RaftHost {
    /// Restarts a running replica with the membership in `request`, and returns its new handle.
    ///
    /// This breaks Raft's guarantees unless the former members that are left out have been fenced off.
    ///
    /// # Errors
    /// Fails without an effect if the request is invalid or outdated. After a storage error, the replica stays stopped.
    pub fn force_quorum<'a>(&'a self, request: &'a ForceQuorumRequest) -> BoxFuture<'a, Result<Replica, GroupError>> {
        Box::pin(async move {
            let group = request.group_id;
            let replica = self.get(group).ok_or_else(|| GroupError::stopped(group))?;
            let log_id = wire::decode_log_id(request.log_id.unwrap_or_default());
            let membership = wire::decode_membership(&request.membership.clone().unwrap_or_default())
                .map_err(|error| ApiError::invalid_field("membership", error.to_string()))?;
            if !membership.voter_ids().any(|voter| voter == self.node_id) {
                return Err(replica.membership_error("this node is not one of the new voters"));
            }
            if log_id.index < replica.inner.log.state.lock().end_index() {
                return Err(replica.membership_error("its log has changed since this request was planned"));
            }
            self.disk_space.check_room_for_log()?;

            self.stop(group).await;
            let entry = Entry {
                log_id,
                payload: EntryPayload::Membership(membership),
            };
            self.apply_log_and_entry(&replica, entry)
                .await
                .map_err(|error| GroupError::fatal(group, error))?;
            self.start(group, replica.inner.state_machine.clone()).await
        })
    }

    /// Durably applies the rest of a stopped replica's log, and then `entry`, in a new term. The log is not changed, so
    /// a crash loses nothing.
    async fn apply_log_and_entry(&self, replica: &Replica, mut entry: Entry) -> io::Result<()> {
        let inner = &replica.inner;
        let mut log = inner.log.clone();

        // The vote comes first, because no entry may have a later term than the vote.
        let current_term = log.read_vote().await?.map_or(0, |vote| vote.leader_id.term);
        let vote = Vote::new(entry.log_id.leader_id.term.max(current_term + 1), self.node_id);
        log.save_vote(&vote).await?;
        entry.log_id.leader_id = vote.leader_id;

        let damage = self.shared_log.damage.clone();
        let mut adapter =
            StateMachineAdapter::new(inner.group, inner.state_machine.clone(), damage, inner.lease.clone()).await?;
        let first_unapplied = adapter.applied_meta.last_log_id.next_index();
        let unapplied = log.entries_stream(first_unapplied..).await;
        let entries = unapplied.chain(stream::iter([Ok(entry)]));
        adapter.apply(entries.map_ok(|entry| (entry, None)).boxed()).await?;

        // Building a snapshot flushes the state machine.
        adapter.build_snapshot().await?;
        Ok(())
    }
}
