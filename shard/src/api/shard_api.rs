//! The types and checks that all handlers of the shard service share.

use std::sync::Arc;

use omma_cluster::uid::HasUid;
use omma_common::error::{ApiError, Reason};
use omma_engine::StateError;
use omma_metadata::deletion::is_deleted_since;
use omma_proto_internal::v1::GroupRequestHeader;
use omma_raft::group::GroupError;
use tonic::{Response, Status};

use super::errors::{self, cluster_forming};
use crate::node::Node;
use crate::replicas::LocalReplica;

/// The shard service: writes and reads of this node's replicas.
pub(super) struct ShardApi {
    pub(super) node: Arc<Node>,
}

pub(super) type ApiResult<T> = Result<T, ApiError>;

/// The result of a handler whose response holds a memory reservation until it is sent.
pub(super) type BudgetedResult<T> = ApiResult<Response<T>>;

pub(super) type RpcResult<T> = Result<Response<T>, Status>;

impl ShardApi {
    /// Validates a request header, and returns it with this node's replica of the requested group.
    ///
    /// Rejects requests for a deleted collection. Its images are retained, so a coordinator with a stale cluster map
    /// could otherwise write to it instead of to a new collection with the same name.
    pub(super) fn local_replica(
        &self,
        header: Option<GroupRequestHeader>,
    ) -> ApiResult<(LocalReplica, GroupRequestHeader)> {
        let (replica, header) = self.local_replica_for_any_collection(header)?;
        let metadata = self.node.cluster.metadata.current();
        if is_deleted_since(&metadata, header.uid(), header.live_at_version) {
            return Err(StateError::CollectionDropped.into());
        }
        Ok((replica, header))
    }

    /// Like [`Self::local_replica`], but also accepts requests for a deleted collection.
    pub(super) fn local_replica_for_any_collection(
        &self,
        header: Option<GroupRequestHeader>,
    ) -> ApiResult<(LocalReplica, GroupRequestHeader)> {
        let header = header.ok_or_else(|| errors::missing_field("header"))?;
        self.node.cluster.check_not_recovering()?;
        check_cluster(&header.cluster_id, &self.node.cluster.metadata.current().cluster_id)?;

        let replica = self
            .node
            .replicas
            .get(header.group_id)
            .ok_or_else(|| errors::unknown_group(header.group_id))?;
        if self.node.replicas.storage.raft_groups.is_damaged(header.group_id) {
            let reason = "this replica is damaged and about to be rebuilt";
            return Err(GroupError::unavailable(header.group_id, reason).into());
        }
        Ok((replica, header))
    }
}

/// Rejects requests that are meant for another cluster. This happens if the cluster is recreated while a coordinator
/// keeps running. The new cluster reuses the IDs of groups and collections, so such requests would otherwise succeed.
///
/// A node that has lost its data belongs to no cluster until it has rejoined. It returns an error that makes the
/// coordinator try another node.
fn check_cluster(requested: &str, actual: &str) -> ApiResult<()> {
    // The cluster ID is optional in requests.
    if requested.is_empty() || requested == actual {
        return Ok(());
    }
    if actual.is_empty() {
        return Err(cluster_forming());
    }

    let message = format!(
        "the request is for cluster {requested:?}, but the shard nodes now belong to cluster {actual:?}: \
         the coordinator will switch to that cluster within seconds"
    );
    Err(ApiError::new(Reason::WrongCluster, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_of_another_cluster_returns_a_non_retryable_error() {
        let reason = |requested, actual| check_cluster(requested, actual).err().map(|error| error.reason);
        assert_eq!(reason("ours", "ours"), None);
        assert_eq!(reason("ours", "theirs"), Some(Reason::WrongCluster));
        assert_eq!(
            reason("ours", ""),
            Some(Reason::ClusterForming),
            "another node may serve it"
        );
    }
}
