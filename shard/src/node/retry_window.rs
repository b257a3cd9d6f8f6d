//! Lets shard groups forget the outcomes of requests that are older than `--retry-window`.
//!
//! No clocks are compared: each node notes how far its replicas have applied, and waits. After a restart it begins again, so
//! outcomes may be kept longer than the window, but never shorter.

use std::collections::VecDeque;
use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_proto::internal::v1::ForgetOutcomes;
use omma_proto::internal::v1::image_command::Command;

use super::{LocalReplica, Node, blocking};
use crate::group::Role;

/// How often outcomes are forgotten during one window.
const STEPS: u32 = 10;
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs as long as the node.
pub(super) async fn forget_old_outcomes(node: &Node) {
    let mut history = VecDeque::<Vec<_>>::new();
    loop {
        history.push_back(
            node.local_replicas()
                .iter()
                .map(|shard| shard.replica.status())
                .collect(),
        );
        tokio::time::sleep(Duration::from_secs(node.config.flags.retry_window) / STEPS).await;
        if history.len() < STEPS as usize {
            continue;
        }
        for earlier in history.pop_front().unwrap_or_default() {
            let led = node
                .local_replica(earlier.group)
                .filter(|shard| shard.replica.status().role == Role::Leader);
            if let Some(shard) = led
                && let Err(error) = forget(shard, earlier.applied).await
            {
                tracing::debug!(group = earlier.group, %error, "old outcomes are forgotten later");
            }
        }
    }
}

async fn forget(shard: LocalReplica, until_index: u64) -> Result<(), ApiError> {
    let state = shard.state.clone();
    if blocking(move || state.remembers_outcomes(until_index)).await? {
        let forget = Command::Forget(ForgetOutcomes { until_index });
        shard.propose("", 0, forget, Deadline::after(PROPOSAL_TIMEOUT)).await?;
    }
    Ok(())
}
