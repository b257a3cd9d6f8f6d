//! After a restart, a replica neither votes nor stands for election for one lease. A replica whose log was erased does not
//! stand for election until it has caught up.
//!
//! A leader serves linearizable reads by its lease: replicas that answered its last heartbeat elect no other until the lease
//! expires. Replicas do not store the time of their last answer, because that would take a write for each heartbeat. So a
//! restarted replica waits for the longest lease.

use omma_common::ids::NodeId;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::Fatal;
use tokio::time::Instant;

use super::storage::log_store::LogStore;
use super::timings::RaftTimings;
use super::types::{Config, Raft};

/// For a replica that may have answered a leader just before its restart; returns from when on it may vote. `raft` must
/// be built without elections. This allows them once the lease has expired and the log has caught up, or at once if the
/// replica is the only voter.
pub(super) async fn begin(
    raft: &Raft,
    log: &LogStore,
    me: NodeId,
    timings: &RaftTimings,
) -> Result<Instant, Fatal<Config>> {
    // The metrics have no members until the replica's task has reported them.
    let alone = raft.with_raft_state(move |state| {
        let members = &state.membership_state;
        members.committed().voter_ids().eq([me]) && members.effective().voter_ids().eq([me])
    });
    if alone.await? {
        raft.runtime_config().elect(true);
        return Ok(Instant::now());
    }
    let until = Instant::now() + timings.election_max;
    let (raft, log) = (raft.clone(), log.clone());
    tokio::spawn(async move {
        tokio::time::sleep_until(until).await;
        let mut metrics = raft.metrics();
        // Until it has all entries of the erased log, it may lack some that it acknowledged. The metrics change with
        // the log, and end with the replica.
        while !log.may_vote_for(None) {
            if metrics.changed().await.is_err() {
                return;
            }
        }
        raft.runtime_config().elect(true);
    });
    Ok(until)
}
