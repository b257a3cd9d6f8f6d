//! Decides whether this node takes further images and reads, before they cause work.

use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::fair::Permits;
use omma_common::telemetry;
use tracing::Instrument;

use crate::group::GroupState;
use crate::metrics::REFUSED;
use crate::node::{LocalReplica, Node};

/// Longest wait for the index. Waiting slows a large load down for nothing, whereas refused images are all sent again.
const MAX_INDEX_WAIT: Duration = Duration::from_secs(3);
const INDEX_POLL: Duration = Duration::from_millis(50);

impl Node {
    /// As [`Node::check_has_room`], and refuses images if their tenant has its share.
    pub(crate) async fn check_can_store(
        &self,
        shard: &LocalReplica,
        uid: u64,
        deadline: Deadline,
    ) -> Result<(), ApiError> {
        self.check_has_room(shard, uid, deadline).await?;
        shard.check_account(uid)
    }

    /// Refuses images at once if this node does not lead, or if disk space or memory is low. While too many images are
    /// unindexed, it waits a little before it refuses.
    pub(crate) async fn check_has_room(
        &self,
        shard: &LocalReplica,
        uid: u64,
        deadline: Deadline,
    ) -> Result<(), ApiError> {
        self.check_has_space(shard)?;
        wait_for_index(|| shard.state.backlog(uid), self.config.flags.max_unindexed, deadline).await
    }

    /// The same for a write that gives no vector index any work.
    pub(crate) fn check_has_space(&self, shard: &LocalReplica) -> Result<(), ApiError> {
        // A follower cannot propose either, but would encode the pictures first.
        let state = shard.replica.check_leader()?;
        self.check_disk_space(&state)?;
        self.check_memory(&state)
    }

    /// Waits until a read of `client` may run.
    pub(crate) async fn admit_read(&self, client: u64, deadline: Deadline) -> Result<Permits, ApiError> {
        let span = telemetry::child(|| tracing::debug_span!("wait for other reads"));
        let permit = deadline
            .run("waiting for other reads", self.reads.acquire(client))
            .instrument(span)
            .await?;
        permit.ok_or_else(|| {
            REFUSED.with(&["reads"]).inc();
            let (_, most) = self.reads.waiting();
            let text = format!("this client has its share of the {most} reads that may wait: send fewer at once");
            ApiError::new(Reason::Overloaded, text).with_limit("waiting reads", most)
        })
    }

    /// Refuses images while the memory of any member of the group is nearly full: each of them would index them.
    fn check_memory(&self, state: &GroupState) -> Result<(), ApiError> {
        let other = || {
            state
                .voters
                .iter()
                .chain(&state.learners)
                .find(|node| self.has_reported_full_memory(**node))
        };
        let (node, why) = match (self.config.images.memory.check_for_images(), other()) {
            (Err(why), _) => (self.node_id, format!(" ({why})")),
            (Ok(()), Some(node)) => (*node, String::new()),
            (Ok(()), None) => return Ok(()),
        };
        REFUSED.with(&["node_memory"]).inc();
        let node = self.addresses.get(node).unwrap_or_else(|| format!("{node:x}"));
        let text = format!(
            "the memory of the node {node} is nearly full{why}: give it more, add nodes, or delete collections"
        );
        Err(ApiError::new(Reason::MemoryFull, text))
    }

    /// Refuses images while this node's disk is nearly full, or while so many other voters' disks are that no majority can
    /// store them.
    fn check_disk_space(&self, state: &GroupState) -> Result<(), ApiError> {
        let full = self.disk_nearly_full(&state.voters);
        let refused = match self.config.disk_space.check_for_images() {
            Err(why) => why.to_string(),
            Ok(()) if can_acknowledge(state.voters.len(), full.len()) => return Ok(()),
            Ok(()) => {
                let full: Vec<String> = full.iter().map(|node| format!("{node:x}")).collect();
                format!(
                    "the disks of the nodes {} are nearly full: make room on them",
                    full.join(", ")
                )
            }
        };
        REFUSED.with(&["disk"]).inc();
        Err(ApiError::new(Reason::DiskFull, refused))
    }
}

/// Waits a little for the `backlog` to fall to its `limit`. Searches compare unindexed images one by one: with too many, they would slow
/// down without limit.
async fn wait_for_index(backlog: impl Fn() -> usize, limit: usize, deadline: Deadline) -> Result<(), ApiError> {
    let patience = Deadline::after(MAX_INDEX_WAIT.min(deadline.left() / 4));
    let mut unindexed = backlog();
    while unindexed > limit && !patience.passed() {
        tokio::time::sleep(INDEX_POLL.min(patience.left())).await;
        unindexed = backlog();
    }
    if unindexed <= limit {
        return Ok(());
    }
    REFUSED.with(&["unindexed"]).inc();
    let message = format!("{unindexed} images are not indexed yet (limit {limit}): send more slowly");
    Err(ApiError::new(Reason::IndexBehind, message)
        .with_limit("max-unindexed", limit)
        .with("unindexed", unindexed))
}

/// Whether a majority of the `voters` can acknowledge a write while the disks of `full` other nodes among them are nearly
/// full.
fn can_acknowledge(voters: usize, full: usize) -> bool {
    full == 0 || voters.saturating_sub(full) * 2 > voters
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_write_waits_for_the_index_but_leaves_its_caller_time() {
        // The index takes an image between two looks.
        let wait = async |backlog: usize, milliseconds| {
            let looks = std::cell::Cell::new(0);
            let deadline = Deadline::after(Duration::from_millis(milliseconds));
            let outcome = wait_for_index(|| backlog - looks.replace(looks.get() + 1), 100, deadline).await;
            (outcome.err().map(|error| error.reason), looks.get())
        };
        assert_eq!(
            [wait(100, 30_000).await, wait(102, 30_000).await],
            [(None, 1), (None, 3)]
        );
        // A quarter of the time is two pauses.
        assert!(matches!(wait(999, 400).await, (Some(Reason::IndexBehind), 1..=4)));
        assert_eq!(wait(101, 0).await, (Some(Reason::IndexBehind), 1));
    }

    #[test]
    fn a_majority_must_have_room() {
        assert!(can_acknowledge(3, 0) && can_acknowledge(3, 1) && !can_acknowledge(3, 2));
        assert!(can_acknowledge(2, 0) && !can_acknowledge(2, 1));
        assert!(can_acknowledge(1, 0) && can_acknowledge(0, 0) && can_acknowledge(5, 2) && !can_acknowledge(5, 3));
    }
}
