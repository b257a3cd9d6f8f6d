//! The state of the cluster, and which nodes it uses.

use omma_proto::v1::{
    DrainNodeRequest, GetClusterStatusRequest, GetClusterStatusResponse, ListMovesRequest, Move, PauseMovesRequest,
    RemoveNodeRequest, ResumeMovesRequest, SetGroupCountRequest, SlotMove, UndrainNodeRequest,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

impl Omma {
    /// State of the nodes and groups: leaders, applied indexes, record counts, digests, encoders.
    pub async fn status(&self) -> Result<GetClusterStatusResponse, ClientError> {
        let send = |request| async move { self.cluster().get_cluster_status(request).await };
        self.call("GetClusterStatus", GetClusterStatusRequest {}, send).await
    }

    /// Starts to move everything off a node, named by its id in decimal or its address; returns its id. The state of
    /// the node in [`Omma::status`] shows when it is drained.
    pub async fn drain_node(&self, node: &str) -> Result<u64, ClientError> {
        let request = DrainNodeRequest {
            node: node.to_owned(),
            request_id: new_request_id(),
        };
        let send = |request| async move { self.cluster().drain_node(request).await };
        Ok(self.call("DrainNode", request, send).await?.node_id)
    }

    /// Lets a draining or drained node hold replicas again; returns its id.
    pub async fn undrain_node(&self, node: &str) -> Result<u64, ClientError> {
        let request = UndrainNodeRequest {
            node: node.to_owned(),
            request_id: new_request_id(),
        };
        let send = |request| async move { self.cluster().undrain_node(request).await };
        Ok(self.call("UndrainNode", request, send).await?.node_id)
    }

    /// Removes a drained node from the cluster for good; returns its id.
    pub async fn remove_node(&self, node: &str) -> Result<u64, ClientError> {
        let request = RemoveNodeRequest {
            node: node.to_owned(),
            request_id: new_request_id(),
        };
        let send = |request| async move { self.cluster().remove_node(request).await };
        Ok(self.call("RemoveNode", request, send).await?.node_id)
    }

    /// Pauses all moves of replicas and slots until [`Omma::resume_moves`].
    pub async fn pause_moves(&self) -> Result<(), ClientError> {
        let request = PauseMovesRequest {
            request_id: new_request_id(),
        };
        let send = |request| async move { self.cluster().pause_moves(request).await };
        self.call("PauseMoves", request, send).await.map(drop)
    }

    /// Resumes moves of replicas and slots.
    pub async fn resume_moves(&self) -> Result<(), ClientError> {
        let request = ResumeMovesRequest {
            request_id: new_request_id(),
        };
        let send = |request| async move { self.cluster().resume_moves(request).await };
        self.call("ResumeMoves", request, send).await.map(drop)
    }

    /// Sets the number of shard groups. The cluster then adds or empties groups and moves slots in the background;
    /// [`Omma::status`] and [`Omma::slot_moves`] show the progress.
    pub async fn set_group_count(&self, groups: u32) -> Result<(), ClientError> {
        let request = SetGroupCountRequest {
            group_count: groups,
            request_id: new_request_id(),
        };
        let send = |request| async move { self.cluster().set_group_count(request).await };
        self.call("SetGroupCount", request, send).await.map(drop)
    }

    /// The slots that are moving between shard groups.
    pub async fn slot_moves(&self) -> Result<Vec<SlotMove>, ClientError> {
        let send = |request| async move { self.cluster().list_moves(request).await };
        Ok(self
            .call("ListMoves", ListMovesRequest::default(), send)
            .await?
            .slot_moves)
    }

    /// The replicas that are moving between nodes, and whether moves are paused.
    pub async fn moves(&self) -> Result<(Vec<Move>, bool), ClientError> {
        let mut all = Vec::new();
        let mut request = ListMovesRequest::default();
        loop {
            let send = |request| async move { self.cluster().list_moves(request).await };
            let page = self.call("ListMoves", request.clone(), send).await?;
            all.extend(page.moves);
            if page.next_page_token.is_empty() {
                return Ok((all, page.paused));
            }
            request.page_token = page.next_page_token;
        }
    }
}
