//! Linearizable reads on followers and learners.
//!
//! The replica asks its leader for a *read index*, and waits until it has applied the log up to there. See section 6.4
//! of Ongaro, "Consensus: Bridging Theory and Practice". Concurrent reads share one request to the leader.
//!
//! A replica that cannot do so promptly redirects the read to the leader, so a slow replica never makes a group less
//! available than its leader is.

use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_proto_internal::v1::GetReadIndexRequest;
use omma_server::single_flight::SingleFlight;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::error::GroupError;
use super::replica::Replica;
use crate::LogIndex;

/// How long a read waits before it is redirected to the leader.
const PATIENCE: Duration = Duration::from_millis(200);

/// What the reads of one follower share.
#[derive(Default)]
pub(super) struct FollowerReads {
    read_index_requests: SingleFlight<LogIndex>,
    /// The oldest read index that the replica may not have applied yet, and when it was received.
    awaited: Mutex<Option<(LogIndex, Instant)>>,
}

impl FollowerReads {
    /// Returns whether the replica still lacks entries for which an earlier read has waited in vain.
    fn is_lagging(&self, applied: LogIndex, now: Instant) -> bool {
        let awaited = *self.awaited.lock();
        awaited.is_some_and(|(index, since)| applied < index && now >= since + PATIENCE)
    }

    fn record_wait(&self, read_index: LogIndex, applied: LogIndex, now: Instant) {
        let mut awaited = self.awaited.lock();
        if awaited.is_none_or(|(index, _)| index <= applied) {
            *awaited = Some((read_index, now));
        }
    }
}

impl Replica {
    /// Returns a log index that covers every write that was acknowledged, or read on any replica, before this call.
    ///
    /// # Errors
    /// Fails if the group has no leader that can confirm its leadership in time.
    pub async fn read_index(&self, deadline: Deadline) -> Result<LogIndex, GroupError> {
        if self.is_leader() {
            return self.read_index_as_leader(deadline).await;
        }
        let requests = &self.inner.follower_reads.read_index_requests;
        let read_index = requests.run(self.ask_leader_for_read_index(deadline));
        deadline.run("the leader's read index", read_index).await?
    }

    /// Like [`Self::read_index`], but fails unless this replica is the leader.
    pub(super) async fn read_index_as_leader(&self, deadline: Deadline) -> Result<LogIndex, GroupError> {
        let applied_index = self.confirm_leadership(deadline).await?;
        Ok(applied_index.max(LogIndex(self.inner.lease.visible_index())))
    }

    async fn ask_leader_for_read_index(&self, deadline: Deadline) -> Result<LogIndex, GroupError> {
        let (leader, address) = {
            let metrics = self.inner.raft.metrics();
            let metrics = metrics.borrow_watched();
            let address = |id| Some((id, metrics.membership_config.get_node(&id)?.addr.clone()));
            let leader = metrics.current_leader.and_then(address);
            leader.ok_or_else(|| self.unavailable_error("this replica knows no leader"))?
        };
        let peer = self.inner.peers.get(leader, &address);
        let mut client = peer
            .map_err(|error| self.unavailable_error(&error.to_string()))?
            .control;

        let request = GetReadIndexRequest {
            group_id: self.group(),
            to: leader,
        };
        match client.get_read_index(deadline.wrap_request(request)).await {
            Ok(response) => Ok(LogIndex(response.into_inner().log_index)),
            Err(status) => Err(ApiError::new(Reason::GroupUnavailable, status.message()).into()),
        }
    }

    /// Waits until this follower has applied a fresh read index, and returns its applied index.
    ///
    /// # Errors
    /// Fails with `NOT_LEADER` if that takes too long, or is known to.
    pub(super) async fn catch_up_for_read(&self, deadline: Deadline) -> Result<LogIndex, GroupError> {
        let reads = &self.inner.follower_reads;
        let redirect = || self.not_leader_error(self.status().leader);
        let is_cut_off = self.inner.leader_contact.latest().elapsed() > self.inner.lease.duration;
        if is_cut_off || reads.is_lagging(self.status().applied_index, Instant::now()) {
            return Err(redirect());
        }

        let deadline = deadline.capped_at(PATIENCE);
        let read_index = self.read_index(deadline).await.map_err(|_| redirect())?;
        let applied_index = self.status().applied_index;
        if applied_index >= read_index {
            return Ok(applied_index);
        }
        reads.record_wait(read_index, applied_index, Instant::now());
        let result = self.wait_for_applied_index(read_index, deadline).await;
        result.map_err(|_| redirect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_lags_from_a_wait_in_vain_until_it_has_applied_that_index() {
        let reads = FollowerReads::default();
        let start = Instant::now();
        assert!(!reads.is_lagging(LogIndex(0), start));

        reads.record_wait(LogIndex(10), LogIndex(5), start);
        reads.record_wait(LogIndex(20), LogIndex(6), start + PATIENCE / 2);
        assert!(!reads.is_lagging(LogIndex(6), start + PATIENCE / 2));
        assert!(reads.is_lagging(LogIndex(9), start + PATIENCE));
        assert!(!reads.is_lagging(LogIndex(10), start + PATIENCE * 9));

        reads.record_wait(LogIndex(30), LogIndex(10), start + PATIENCE * 9);
        assert!(reads.is_lagging(LogIndex(29), start + PATIENCE * 10));
    }
}
