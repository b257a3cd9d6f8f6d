//! Cluster administration: status, node membership and rebalancing.
//!
//! Image IDs are hashed into 4096 *slots*, as in Redis Cluster. Each slot belongs to one *shard group*, a Raft group
//! with replicas on several nodes. Rebalancing moves replicas between nodes, and resharding moves slots between groups.

use omma_proto::v1::{
    DrainNodeRequest, EraseDeletedDataRequest, GetClusterStatusRequest, GetClusterStatusResponse, GetErasureRequest,
    GetErasureResponse, ListMovesRequest, Move, PauseMovesRequest, RecoverClusterRequest, RecoverClusterResponse,
    RemoveNodeRequest, ResumeMovesRequest, SetGroupCountRequest, SetReplicationFactorRequest, SlotMove,
    UndrainNodeRequest,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

impl Omma {
    /// Returns the status of all nodes, models, shard groups and replicas.
    ///
    /// # Errors
    /// Fails with `PermissionDenied` if the credentials are limited to some collections.
    pub async fn status(&self) -> Result<GetClusterStatusResponse, ClientError> {
        let send = |request| async move { self.cluster_service().get_cluster_status(request).await };
        self.call("GetClusterStatus", GetClusterStatusRequest {}, send).await
    }

    /// Starts moving all replicas off a node, and returns the node's ID. `node` is a decimal ID or an address. Use
    /// [`Omma::status`] to see when the node is drained.
    ///
    /// # Errors
    /// Fails with `NodeNotFound` if the node does not exist.
    pub async fn drain_node(&self, node: &str) -> Result<u64, ClientError> {
        let request = DrainNodeRequest {
            node: node.to_owned(),
            request_id: new_request_id(),
        };
        let send = |request| async move { self.cluster_service().drain_node(request).await };
        Ok(self.call("DrainNode", request, send).await?.node_id)
    }

    /// Allows a draining or drained node to hold replicas again, and returns its ID.
    ///
    /// # Errors
    /// Fails with `NodeNotFound` if the node does not exist.
    pub async fn undrain_node(&self, node: &str) -> Result<u64, ClientError> {
        let request = UndrainNodeRequest {
            node: node.to_owned(),
            request_id: new_request_id(),
        };
        let send = |request| async move { self.cluster_service().undrain_node(request).await };
        Ok(self.call("UndrainNode", request, send).await?.node_id)
    }

    /// Permanently removes a drained node from the cluster, and returns its ID.
    ///
    /// # Errors
    /// Fails with `NodeNotFound` if the node does not exist, and with `NodeInUse` if it is not drained.
    pub async fn remove_node(&self, node: &str) -> Result<u64, ClientError> {
        let request = RemoveNodeRequest {
            node: node.to_owned(),
            request_id: new_request_id(),
        };
        let send = |request| async move { self.cluster_service().remove_node(request).await };
        Ok(self.call("RemoveNode", request, send).await?.node_id)
    }

    /// Pauses all moves of replicas and slots until [`Omma::resume_moves`].
    ///
    /// # Errors
    /// Fails if the RPC fails. See [`ClientError`] for the errors that all RPCs share.
    pub async fn pause_moves(&self) -> Result<(), ClientError> {
        let request = PauseMovesRequest {
            request_id: new_request_id(),
        };
        let send = |request| async move { self.cluster_service().pause_moves(request).await };
        self.call("PauseMoves", request, send).await.map(drop)
    }

    /// Resumes moves of replicas and slots.
    ///
    /// # Errors
    /// Fails if the RPC fails. See [`ClientError`] for the errors that all RPCs share.
    pub async fn resume_moves(&self) -> Result<(), ClientError> {
        let request = ResumeMovesRequest {
            request_id: new_request_id(),
        };
        let send = |request| async move { self.cluster_service().resume_moves(request).await };
        self.call("ResumeMoves", request, send).await.map(drop)
    }

    /// Sets the number of shard groups. The cluster then adds or empties groups and moves slots in the background;
    /// [`Omma::status`] and [`Omma::list_slot_moves`] show the progress.
    ///
    /// # Errors
    /// Fails with `InvalidArgument` unless `groups` is between 1 and 4096.
    pub async fn set_group_count(&self, groups: u32) -> Result<(), ClientError> {
        let request = SetGroupCountRequest {
            group_count: groups,
            request_id: new_request_id(),
        };
        let send = |request| async move { self.cluster_service().set_group_count(request).await };
        self.call("SetGroupCount", request, send).await.map(drop)
    }

    /// Sets the number of replicas of each shard group. The cluster then adds or removes replicas in the background;
    /// [`Omma::status`] and [`Omma::list_replica_moves`] show the progress.
    ///
    /// # Errors
    /// Fails with `FailedPrecondition` if the cluster has too few nodes.
    pub async fn set_replication_factor(&self, replication_factor: u32) -> Result<(), ClientError> {
        let request = SetReplicationFactorRequest {
            replication_factor,
            request_id: new_request_id(),
        };
        let send = |request| async move { self.cluster_service().set_replication_factor(request).await };
        self.call("SetReplicationFactor", request, send).await.map(drop)
    }

    /// Forms new quorums from the surviving replicas, after a group has permanently lost most of its nodes.
    /// Acknowledged writes may be missing afterward. The default request is a dry run, which reports what survives.
    ///
    /// # Errors
    /// Fails with `InvalidArgument` if `lost_node_ids` does not match the unreachable nodes, or if a group has no
    /// surviving replica and `recreate_lost_groups` is not set. After any other error, repeat the request.
    pub async fn recover_cluster(&self, request: RecoverClusterRequest) -> Result<RecoverClusterResponse, ClientError> {
        let send = |request| async move { self.cluster_service().recover_cluster(request).await };
        self.call("RecoverCluster", request, send).await
    }

    /// Makes every shard node erase from its disk all that has been deleted so far. Returns an ID for
    /// [`Omma::get_erasure`].
    ///
    /// # Errors
    /// Fails if the RPC fails. See [`ClientError`] for the errors that all RPCs share.
    pub async fn erase_deleted_data(&self) -> Result<u64, ClientError> {
        let request = EraseDeletedDataRequest {
            request_id: new_request_id(),
        };
        let send = |request| async move { self.cluster_service().erase_deleted_data(request).await };
        Ok(self.call("EraseDeletedData", request, send).await?.erasure_id)
    }

    /// Returns which shard nodes have completed an erasure.
    ///
    /// # Errors
    /// Fails with `InvalidArgument` if `erasure_id` does not come from [`Omma::erase_deleted_data`].
    pub async fn get_erasure(&self, erasure_id: u64) -> Result<GetErasureResponse, ClientError> {
        let send = |request| async move { self.cluster_service().get_erasure(request).await };
        self.call("GetErasure", GetErasureRequest { erasure_id }, send).await
    }

    /// Returns the slot moves that are in progress.
    ///
    /// # Errors
    /// Fails if the RPC fails. See [`ClientError`] for the errors that all RPCs share.
    pub async fn list_slot_moves(&self) -> Result<Vec<SlotMove>, ClientError> {
        let send = |request| async move { self.cluster_service().list_moves(request).await };
        Ok(self
            .call("ListMoves", ListMovesRequest::default(), send)
            .await?
            .slot_moves)
    }

    /// Returns the replica moves that are in progress, and whether moves are paused.
    ///
    /// # Errors
    /// Fails if the RPC fails. See [`ClientError`] for the errors that all RPCs share.
    pub async fn list_replica_moves(&self) -> Result<(Vec<Move>, bool), ClientError> {
        let mut moves = Vec::new();
        let mut request = ListMovesRequest::default();
        loop {
            let send = |request| async move { self.cluster_service().list_moves(request).await };
            let page = self.call("ListMoves", request.clone(), send).await?;
            moves.extend(page.moves);
            if page.next_page_token.is_empty() {
                return Ok((moves, page.paused));
            }
            request.page_token = page.next_page_token;
        }
    }
}
