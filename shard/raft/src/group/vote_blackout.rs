//! After a restart, a replica neither votes nor campaigns for the length of one leader lease.
//!
//! Lease reads (see [`super::lease`]) rely on each follower's promise not to elect another leader for some time after
//! it has acknowledged a heartbeat. Followers do not persist that promise, because it would cost a disk write for every
//! heartbeat. A restarted replica must therefore assume that it made such a promise just before it stopped.
//!
//! A replica that has erased its log to recover from corruption also does not campaign until it has caught up.

use omma_common::ids::NodeId;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::Fatal;
use tokio::time::Instant;

use super::storage::log_store::LogStore;
use super::timings::RaftTimings;
use super::types::{Raft, TypeConfig};

/// Starts the blackout of a restarted replica, and returns the time until which it must reject vote requests.
///
/// `raft` must have been created with elections disabled. They are enabled once the blackout has ended and the log has
/// caught up. The only voter of a group has made no promise to another leader, so its blackout ends immediately.
///
/// # Errors
/// Fails if the Raft task has stopped.
pub(super) async fn start(
    raft: &Raft,
    log: &LogStore,
    local_node: NodeId,
    timings: &RaftTimings,
) -> Result<Instant, Fatal<TypeConfig>> {
    // Query the Raft task directly, because it may not have published the membership in its metrics yet.
    let is_only_voter = raft
        .with_raft_state(move |state| {
            let membership = &state.membership_state;
            membership.committed().voter_ids().eq([local_node]) && membership.effective().voter_ids().eq([local_node])
        })
        .await?;
    if is_only_voter {
        raft.runtime_config().elect(true);
        return Ok(Instant::now());
    }

    // A leader lease never lasts longer than the maximum election timeout.
    let blackout_end = Instant::now() + timings.election_max;
    tokio::spawn(enable_elections_after(blackout_end, raft.clone(), log.clone()));
    Ok(blackout_end)
}

async fn enable_elections_after(blackout_end: Instant, raft: Raft, log: LogStore) {
    tokio::time::sleep_until(blackout_end).await;

    // If the log was erased, the replica may lack entries that it has acknowledged, and must not become leader until it
    // has them again. The metrics change whenever the log does, and their channel closes when the replica stops.
    let mut metrics = raft.metrics();
    while !log.may_vote_for_self() {
        if metrics.changed().await.is_err() {
            return;
        }
    }

    raft.runtime_config().elect(true);
}
