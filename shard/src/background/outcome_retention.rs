//! Removes old request outcomes. A shard group stores the outcome of each write for `--retry-window`, so that a retry
//! gets the same result.
//!
//! This does not depend on synchronized clocks. Each node notes the applied log index of each replica, waits for the
//! window to pass, and then removes the outcomes up to that index. A restart resets the wait, so outcomes may be kept
//! longer than the window, but never shorter.

use std::collections::VecDeque;
use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_proto_internal::v1::ForgetOutcomes;
use omma_proto_internal::v1::image_command::Command;
use omma_raft::LogIndex;
use omma_raft::group::Role;
use omma_server::threads::blocking;

use crate::replicas::propose::NO_COLLECTION;
use crate::replicas::{LocalReplica, Replicas};

/// How many times outcomes are removed during one window.
const SWEEPS_PER_WINDOW: u32 = 10;
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Periodically removes old outcomes from the groups that this node leads. Never returns.
pub(crate) async fn expire_request_outcomes(replicas: &Replicas, window: Duration) {
    // Each entry holds the Raft status of all local replicas at one point in time. Once the queue has
    // `SWEEPS_PER_WINDOW` entries, the oldest one was recorded a full window ago.
    let mut history = VecDeque::<Vec<_>>::new();
    loop {
        history.push_back(
            replicas
                .shard_replicas()
                .iter()
                .map(|replica| replica.raft.status())
                .collect(),
        );
        tokio::time::sleep(window / SWEEPS_PER_WINDOW).await;
        if history.len() < SWEEPS_PER_WINDOW as usize {
            continue;
        }

        for old_status in history.pop_front().unwrap_or_default() {
            if let Some(replica) = replicas.get(old_status.group)
                && replica.raft.status().role == Role::Leader
                && let Err(error) = remove_outcomes(replica, old_status.applied_index).await
            {
                tracing::debug!(group = old_status.group, %error, "cannot remove old outcomes yet");
            }
        }
    }
}

async fn remove_outcomes(replica: LocalReplica, until_index: LogIndex) -> Result<(), ApiError> {
    let state = replica.state.clone();
    if blocking(move || state.has_outcomes_up_to(until_index)).await? {
        let command = Command::ForgetOutcomes(ForgetOutcomes {
            until_index: until_index.0,
        });
        replica
            .propose_without_request_id(NO_COLLECTION, command, Deadline::after(PROPOSAL_TIMEOUT))
            .await?;
    }
    Ok(())
}
