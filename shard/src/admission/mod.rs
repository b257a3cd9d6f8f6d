//! Admission control: delays or rejects requests before they cause work, if the node or the tenant lacks the resources.
//!
//! `client` identifies the tenant, API key or network address behind a request, so that the node can share its
//! resources fairly.

mod metadata_changes;
mod peer_pressure;

use std::sync::Arc;
use std::time::Duration;

use omma_cluster::uid::CollectionUid;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::telemetry;
use omma_raft::group::RaftStatus;
use omma_server::fair::Permits;
use tracing::Instrument;

use self::peer_pressure::PeerPressure;
use crate::accounts::TenantAccounts;
use crate::cluster::Cluster;
use crate::limiters::NodeLimiters;
use crate::metrics::REJECTED;
use crate::replicas::LocalReplica;

/// The longest time that a write waits for indexing to catch up, or for its turn in a paced bulk load. Waiting is cheap
/// backpressure, whereas a rejected request must be sent again.
const MAX_WRITE_DELAY: Duration = Duration::from_secs(3);
const INDEX_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Decides whether a request may run.
pub(crate) struct Admission {
    pub(crate) limiters: NodeLimiters,
    /// Tracks which tenants have reached a storage limit.
    pub(crate) accounts: Arc<TenantAccounts>,
    /// Tracks which other nodes are low on disk space or memory.
    pub(crate) peer_pressure: PeerPressure,
    cluster: Arc<Cluster>,
}

impl Admission {
    pub(crate) fn new(cluster: Arc<Cluster>, accounts: Arc<TenantAccounts>) -> Self {
        Self {
            limiters: NodeLimiters::new(cluster.config.response_memory_bytes),
            accounts,
            peer_pressure: PeerPressure::default(),
            cluster,
        }
    }

    /// Runs [`Self::check_capacity`], and also checks the storage limits of the collection's tenant.
    pub(crate) async fn check_can_store(
        &self,
        replica: &LocalReplica,
        uid: CollectionUid,
        deadline: Deadline,
    ) -> Result<(), ApiError> {
        self.check_capacity(replica, uid, deadline).await?;
        replica.check_tenant_limits(uid)
    }

    /// Runs [`Self::check_disk_and_memory`], and also checks the indexing backlog. If the backlog is too long, waits
    /// briefly before it rejects the write.
    pub(crate) async fn check_capacity(
        &self,
        replica: &LocalReplica,
        uid: CollectionUid,
        deadline: Deadline,
    ) -> Result<(), ApiError> {
        self.check_disk_and_memory(replica)?;
        let max_unindexed = self.cluster.config.flags.max_unindexed;
        wait_for_index(|| replica.state.indexing_backlog(uid), max_unindexed, deadline).await
    }

    /// Delays an upsert of `image_count` images if the node is serving searches, and the collection is being loaded
    /// faster than `--bulk-rate-per-core` allows.
    pub(crate) async fn pace_upsert(&self, uid: CollectionUid, image_count: usize, deadline: Deadline) {
        let budget = &self.cluster.config.background;
        let delay = budget.reserve_write(uid, image_count, max_write_delay(deadline));
        if !delay.is_zero() {
            let span = telemetry::child_span_if_traced(|| tracing::debug_span!("pace a bulk load"));
            tokio::time::sleep(delay).instrument(span).await;
        }
    }

    /// Checks that this node leads the group, and that the group's members have enough disk space and memory.
    pub(crate) fn check_disk_and_memory(&self, replica: &LocalReplica) -> Result<(), ApiError> {
        // Check leadership early. Otherwise a follower would compute the images' embeddings, and only then fail to
        // propose the write.
        let state = replica.raft.check_leader()?;
        self.check_disk_space(&state)?;
        self.check_memory(&state)
    }

    /// Waits until a read of `client` may run.
    pub(crate) async fn admit_read(&self, client: u64, deadline: Deadline) -> Result<Permits, ApiError> {
        let span = telemetry::child_span_if_traced(|| tracing::debug_span!("wait for other reads"));
        let permit = deadline
            .run("waiting for other reads", self.limiters.reads.acquire(client))
            .instrument(span)
            .await?;
        permit.ok_or_else(|| {
            REJECTED.with(&["reads"]).inc();
            let (_, limit) = self.limiters.reads.queue_length_and_limit();
            let message =
                format!("this client has used its share of the {limit} reads that may wait: send fewer at once");
            ApiError::new(Reason::Overloaded, message).with_limit("waiting reads", limit)
        })
    }

    /// Rejects new images if any member of the group is low on memory, because every member must index them.
    fn check_memory(&self, state: &RaftStatus) -> Result<(), ApiError> {
        let mut members = state.voters.iter().chain(&state.learners);
        let (node_id, details) = if let Err(error) = self.cluster.config.images.memory.check_room_for_images() {
            (self.cluster.node_id, format!(" ({error})"))
        } else if let Some(peer) = members.find(|peer| self.peer_pressure.is_memory_nearly_full(**peer)) {
            (*peer, String::new())
        } else {
            return Ok(());
        };

        REJECTED.with(&["node_memory"]).inc();
        let node = self
            .cluster
            .addresses
            .get(node_id)
            .unwrap_or_else(|| node_id.to_string());
        let message = format!(
            "the memory of the node {node} is nearly full{details}: add memory or nodes, or delete and purge collections"
        );
        Err(ApiError::new(Reason::MemoryFull, message))
    }

    /// Rejects new images if this node's disk is nearly full, or if no majority of voters has enough disk space.
    fn check_disk_space(&self, state: &RaftStatus) -> Result<(), ApiError> {
        let peers_with_full_disks = self.peer_pressure.peers_with_full_disks(&state.voters);
        let message = match self.cluster.config.disk_space.check_room_for_images() {
            Err(error) => error.to_string(),
            Ok(()) if majority_has_disk_space(state.voters.len(), peers_with_full_disks.len()) => return Ok(()),
            Ok(()) => {
                let peers_with_full_disks: Vec<String> =
                    peers_with_full_disks.iter().map(ToString::to_string).collect();
                format!(
                    "the disks of the nodes {} are nearly full: free up space on them",
                    peers_with_full_disks.join(", ")
                )
            }
        };

        REJECTED.with(&["disk"]).inc();
        Err(ApiError::new(Reason::DiskFull, message))
    }
}

/// Returns how long a write may wait for indexing, or for pacing. Even a write that waits for both keeps more than half
/// of its timeout.
fn max_write_delay(deadline: Deadline) -> Duration {
    MAX_WRITE_DELAY.min(deadline.remaining() / 4)
}

/// Waits briefly for `backlog` to fall to `limit`. Searches scan all unindexed images, so an unbounded backlog would
/// mean unbounded latency.
async fn wait_for_index(backlog: impl Fn() -> usize, limit: usize, deadline: Deadline) -> Result<(), ApiError> {
    let wait_deadline = Deadline::after(max_write_delay(deadline));
    let mut unindexed = backlog();
    while unindexed > limit && !wait_deadline.has_passed() {
        tokio::time::sleep(INDEX_POLL_INTERVAL.min(wait_deadline.remaining())).await;
        unindexed = backlog();
    }
    if unindexed <= limit {
        return Ok(());
    }

    REJECTED.with(&["unindexed"]).inc();
    let message = format!("{unindexed} images are not indexed yet (limit {limit}): send more slowly");
    Err(ApiError::new(Reason::IndexBehind, message)
        .with_limit("max-unindexed", limit)
        .with_metadata("unindexed", unindexed))
}

/// Returns whether a majority of `voters` has the disk space to acknowledge a write.
fn majority_has_disk_space(voters: usize, peers_with_full_disks: usize) -> bool {
    peers_with_full_disks == 0 || voters.saturating_sub(peers_with_full_disks) * 2 > voters
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_write_waits_for_indexing_for_at_most_a_quarter_of_its_timeout() {
        // The backlog shrinks by one image between two polls.
        let wait = async |backlog: usize, milliseconds| {
            let polls = std::cell::Cell::new(0);
            let deadline = Deadline::after(Duration::from_millis(milliseconds));
            let shrinking_backlog = || {
                let previous_polls = polls.get();
                polls.set(previous_polls + 1);
                backlog - previous_polls
            };
            let outcome = wait_for_index(shrinking_backlog, 100, deadline).await;
            (outcome.err().map(|error| error.reason), polls.get())
        };
        // `wait` returns the reason for a rejection, if any, and the number of polls. The backlog limit is 100.
        assert_eq!(
            [wait(100, 30_000).await, wait(102, 30_000).await],
            [(None, 1), (None, 3)]
        );
        // A quarter of the timeout is two poll intervals.
        assert!(matches!(wait(999, 400).await, (Some(Reason::IndexBehind), 1..=4)));
        assert_eq!(wait(101, 0).await, (Some(Reason::IndexBehind), 1));
    }

    #[test]
    fn a_majority_must_have_disk_space() {
        assert!(majority_has_disk_space(3, 0) && majority_has_disk_space(3, 1) && !majority_has_disk_space(3, 2));
        assert!(majority_has_disk_space(2, 0) && !majority_has_disk_space(2, 1));
        assert!(majority_has_disk_space(1, 0) && majority_has_disk_space(0, 0));
        assert!(majority_has_disk_space(5, 2) && !majority_has_disk_space(5, 3));
    }
}
