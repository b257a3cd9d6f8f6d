//! What the handlers of the shard service share.

use std::sync::Arc;

use omma_common::error::{ApiError, Reason};
use omma_proto::internal::v1::GroupRequestHeader;
use tonic::{Response, Status};

use super::errors::{self, cluster_forming};
use crate::group::GroupError;
use crate::node::{LocalReplica, Node};

/// The shard service: writes and reads of this node's replicas.
pub(super) struct ShardApi {
    pub(super) node: Arc<Node>,
}

pub(super) type ApiResult<T> = Result<T, ApiError>;

/// A large answer, whose memory stays reserved until it is sent.
pub(super) type BudgetedResult<T> = ApiResult<Response<T>>;

pub(super) type RpcResult<T> = Result<Response<T>, Status>;

impl ShardApi {
    /// This node's replica of the group that a request is for.
    pub(super) fn local_replica(
        &self,
        header: Option<GroupRequestHeader>,
    ) -> ApiResult<(LocalReplica, GroupRequestHeader)> {
        let header = header.ok_or_else(|| errors::missing("header"))?;
        check_cluster(&header.cluster_id, &self.node.metadata.current().cluster_id)?;
        let shard = self
            .node
            .local_replica(header.group_id)
            .ok_or_else(|| errors::unknown_group(header.group_id))?;
        if self.node.host.is_damaged(header.group_id) {
            let why = "this replica is damaged and about to be built again";
            return Err(GroupError::unavailable(header.group_id, why).into());
        }
        Ok((shard, header))
    }
}

/// Refuses requests for another cluster. A coordinator sends them if a new cluster has replaced the one that it knows, and
/// both use the same ids for groups and collections. A node that lost its data is in no cluster until it has joined again;
/// the coordinator should then ask another node.
fn check_cluster(requested: &str, own: &str) -> ApiResult<()> {
    if requested.is_empty() || requested == own {
        return Ok(());
    }
    if own.is_empty() {
        return Err(cluster_forming());
    }
    let text = format!(
        "the request is for cluster {requested:?}, but the shard nodes at its addresses belong to cluster {own:?} now: \
         the coordinator switches to that one within seconds"
    );
    Err(ApiError::new(Reason::WrongCluster, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_of_another_cluster_ends_a_call() {
        let reason = |requested, own| check_cluster(requested, own).err().map(|e| e.reason);
        assert_eq!(reason("ours", "ours"), None);
        assert_eq!(reason("ours", "theirs"), Some(Reason::WrongCluster));
        assert_eq!(reason("ours", ""), Some(Reason::ClusterForming), "others may answer");
    }
}
