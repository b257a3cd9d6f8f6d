//! A fake `ClusterService` with three nodes.
//!
//! *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups.

use omma_common::error::{ApiError, Reason};
use omma_proto::v1::cluster_service_server::ClusterService;
use omma_proto::v1::*;
use tonic::{Request, Response, Status};

use super::Shared;
use super::services::GROUPS;
use super::store::space;

fn find_node(node: &str) -> Result<u64, Status> {
    let node_id = [11, 12, 13]
        .into_iter()
        .find(|id: &u64| *node == id.to_string() || *node == format!("127.0.0.1:77{id}"));
    node_id.ok_or_else(|| ApiError::new(Reason::NodeNotFound, format!("there is no shard node {node:?}")).into())
}

impl ClusterService for Shared {
    async fn get_cluster_status(
        &self,
        _: Request<GetClusterStatusRequest>,
    ) -> Result<Response<GetClusterStatusResponse>, Status> {
        let mut state = self.lock();
        // A node is drained after one status request.
        let draining = state.draining;
        let node_state = |node_id: u64| match draining {
            Some((id, done)) if id == node_id && done => NodeState::Drained,
            Some((id, _)) if id == node_id => NodeState::Draining,
            _ => NodeState::Active,
        };
        state.draining = draining.map(|(id, _)| (id, true));

        let replica = |node_id: u64| ReplicaStatus {
            node_id,
            reachable: true,
            role: if node_id == 11 {
                ReplicaRole::Leader
            } else {
                ReplicaRole::Follower
            }
            .into(),
            applied_index: state.store.applied,
            image_count: state.store.count(),
            digest: vec![7; 32],
            ..Default::default()
        };

        let group = |group_id: u32| GroupStatus {
            read_replicas: Vec::new(),
            group_id,
            leader_node_id: 11,
            term: 2,
            slot_count: if group_id == 0 { 0 } else { 4096 / GROUPS },
            replicas: [11, 12, 13].map(replica).to_vec(),
            sync_state: SyncState::InSync.into(),
            health: HealthState::Healthy.into(),
        };
        let node = |node_id: u64| NodeStatus {
            node_id,
            address: format!("127.0.0.1:77{node_id}"),
            reachable: true,
            version: "0.1.0".into(),
            encoder: Some(EncoderStatus {
                model: "fake".into(),
                vector_space: Some(space()),
                device: "cpu".into(),
                runtime: "none".into(),
                ..Default::default()
            }),
            state: node_state(node_id).into(),
            ..Default::default()
        };

        Ok(Response::new(GetClusterStatusResponse {
            encoder_nodes: Vec::new(),
            cluster_id: "fake".into(),
            epoch: 3,
            nodes: [11, 12, 13].map(node).to_vec(),
            groups: (0..=GROUPS).map(group).collect(),
            vector_space: Some(space()),
            version: "0.1.0".into(),
            moves_paused: state.moves_paused,
            target_group_count: 3,
            replication_factor: 3,
            read_replicas: Vec::new(),
            health: Some(ClusterHealth {
                state: HealthState::Healthy.into(),
                ..Default::default()
            }),
        }))
    }

    async fn drain_node(&self, request: Request<DrainNodeRequest>) -> Result<Response<DrainNodeResponse>, Status> {
        let node_id = find_node(&request.into_inner().node)?;
        self.lock().draining = Some((node_id, false));
        Ok(Response::new(DrainNodeResponse { node_id }))
    }

    async fn undrain_node(
        &self,
        request: Request<UndrainNodeRequest>,
    ) -> Result<Response<UndrainNodeResponse>, Status> {
        let node_id = find_node(&request.into_inner().node)?;
        self.lock().draining = None;
        Ok(Response::new(UndrainNodeResponse { node_id }))
    }

    async fn remove_node(&self, request: Request<RemoveNodeRequest>) -> Result<Response<RemoveNodeResponse>, Status> {
        let node_id = find_node(&request.into_inner().node)?;
        match self.lock().draining {
            Some((id, true)) if id == node_id => Ok(Response::new(RemoveNodeResponse { node_id })),
            _ => Err(ApiError::new(Reason::NodeInUse, "drain it first").into()),
        }
    }

    async fn erase_deleted_data(
        &self,
        _: Request<EraseDeletedDataRequest>,
    ) -> Result<Response<EraseDeletedDataResponse>, Status> {
        Err(Status::unimplemented("the fake server has no disk"))
    }

    async fn get_erasure(&self, _: Request<GetErasureRequest>) -> Result<Response<GetErasureResponse>, Status> {
        Err(Status::unimplemented("the fake server has no disk"))
    }

    async fn pause_moves(&self, _: Request<PauseMovesRequest>) -> Result<Response<PauseMovesResponse>, Status> {
        self.lock().moves_paused = true;
        Ok(Response::new(PauseMovesResponse {}))
    }

    async fn resume_moves(&self, _: Request<ResumeMovesRequest>) -> Result<Response<ResumeMovesResponse>, Status> {
        self.lock().moves_paused = false;
        Ok(Response::new(ResumeMovesResponse {}))
    }

    async fn recover_cluster(
        &self,
        _: Request<RecoverClusterRequest>,
    ) -> Result<Response<RecoverClusterResponse>, Status> {
        Ok(Response::new(RecoverClusterResponse {
            state: RecoveryState::NotNeeded.into(),
            ..Default::default()
        }))
    }

    async fn set_group_count(
        &self,
        request: Request<SetGroupCountRequest>,
    ) -> Result<Response<SetGroupCountResponse>, Status> {
        // This move never ends.
        self.lock().slot_moves = vec![SlotMove {
            move_id: 1,
            from_group_id: 1,
            to_group_id: request.into_inner().group_count,
            slot_count: 683,
            phase: SlotMovePhase::Copying.into(),
            done: 40,
            total: 1200,
            ..Default::default()
        }];
        Ok(Response::new(SetGroupCountResponse {}))
    }

    async fn set_replication_factor(
        &self,
        _: Request<SetReplicationFactorRequest>,
    ) -> Result<Response<SetReplicationFactorResponse>, Status> {
        Ok(Response::new(SetReplicationFactorResponse {}))
    }

    async fn list_moves(&self, request: Request<ListMovesRequest>) -> Result<Response<ListMovesResponse>, Status> {
        let state = self.lock();
        let replica_move = |group_id| Move {
            group_id,
            from_node_id: 11,
            to_node_id: 13,
            reason: MoveReason::Drain.into(),
            phase: MovePhase::Copying.into(),
            done: 40,
            total: 1200,
            remaining: Some(prost_types::Duration { seconds: 29, nanos: 0 }),
            ..Default::default()
        };

        // Two pages with one move each, while a node drains.
        let (moves, next_page_token) = match (state.draining, request.into_inner().page_token.as_str()) {
            (None, _) => (vec![], String::new()),
            (_, "") => (vec![replica_move(1)], "second".to_owned()),
            _ => (vec![replica_move(2)], String::new()),
        };
        let slot_moves = state.slot_moves.clone();
        Ok(Response::new(ListMovesResponse {
            moves,
            next_page_token,
            paused: state.moves_paused,
            slot_moves,
        }))
    }
}
