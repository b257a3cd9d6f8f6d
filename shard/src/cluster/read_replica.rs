//! The role of this node. A *read replica* is a learner of every group: it serves searches, but never votes or leads.

use std::time::Duration;

use omma_common::ids::NodeId;
use omma_common::retry::Backoff;
use omma_metadata::{is_placed_on, read_replicas};
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{Group, Metadata, MetadataCommand, ProposeMetadataRequest, RemoveReadReplica};
use tokio::time::Instant;

use super::replica_safety::{check_leaders, groups_led_elsewhere};
use super::{Cluster, peers};

/// How long a read replica tries to leave when it stops. If that fails, the cluster removes it a little later.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long it then looks for the leaders of all groups, some of which may be holding an election.
const LEADER_SEARCH_TIME: Duration = Duration::from_secs(3);

/// Returns whether the node is a read replica. The flag only decides for a node that the metadata does not list, so
/// that a wrong flag cannot take a voter away from its groups.
pub(super) fn is_read_replica(metadata: &Metadata, node_id: NodeId, flag: bool) -> bool {
    !is_voting_node(metadata, node_id) && (flag || read_replicas::is_listed(metadata, node_id))
}

/// Returns whether the metadata lists the node among those that may vote.
pub(crate) fn is_voting_node(metadata: &Metadata, node_id: NodeId) -> bool {
    metadata.nodes.iter().any(|node| node.node_id == node_id)
}

impl Cluster {
    pub(crate) fn is_read_replica(&self) -> bool {
        is_read_replica(&self.metadata.current(), self.node_id, self.config.flags.read_replica)
    }

    /// Returns whether this node should have a replica of `group`. A read replica keeps its replicas even while the
    /// cluster has removed it, because it is about to join again.
    pub(crate) fn should_hold(&self, group: &Group) -> bool {
        is_placed_on(group, self.node_id) || self.is_read_replica()
    }

    /// Removes this read replica from the cluster, so that coordinators and leaders stop sending to it.
    pub(crate) async fn leave(&self) {
        let retry = async {
            let mut backoff = Backoff::for_internal_rpcs();
            while self.request_removal().await.is_none() {
                tokio::time::sleep(backoff.next_delay()).await;
            }
        };
        if self.metadata.current().cluster_id.is_empty() {
            return;
        }
        match tokio::time::timeout(LEAVE_TIMEOUT, retry).await {
            Ok(()) => tracing::info!("left the cluster"),
            Err(_) => tracing::warn!("cannot reach the metadata leader; the cluster will remove this read replica"),
        }
    }

    /// Returns whether every group has a leader, which proves that this read replica holds no last copy.
    pub(crate) async fn is_data_redundant(&self) -> bool {
        let search_end = Instant::now() + LEADER_SEARCH_TIME;
        let mut backoff = Backoff::for_internal_rpcs();
        loop {
            let metadata = self.metadata.current();
            if metadata.cluster_id.is_empty() {
                return self.replicas.storage.inventory.groups().is_empty();
            }

            let led_groups = groups_led_elsewhere(&self.dialer, &metadata.nodes, Some(self.node_id)).await;
            match check_leaders(&metadata, None, &led_groups) {
                Ok(()) => return true,
                Err(reason) if Instant::now() >= search_end => {
                    tracing::warn!(reason, "this read replica keeps its data, which may be the last copy");
                    return false;
                }
                Err(_) => tokio::time::sleep(backoff.next_delay()).await,
            }
        }
    }

    async fn request_removal(&self) -> Option<()> {
        let address = self.addresses.get(self.replicas.metadata().status().leader?)?;
        let request = ProposeMetadataRequest {
            command: Some(MetadataCommand {
                command: Some(Command::RemoveReadReplica(RemoveReadReplica { node_id: self.node_id })),
                request: None,
            }),
            ..ProposeMetadataRequest::default()
        };
        let response = peers::propose_metadata(&self.dialer, &address, request).await;
        response.ok().map(drop)
    }
}
