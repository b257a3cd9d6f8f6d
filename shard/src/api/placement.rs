//! The placement service, through which the metadata leader moves replicas between nodes, and hash slots between shard
//! groups. The source and target groups execute a slot move in steps, and replicate each step through their Raft logs.
//!
//! Each image ID hashes to one of 4,096 *slots*, and each slot belongs to one shard group. To move slots, the metadata
//! leader (the leader of the Raft group that stores the cluster map) exports their images from the source group,
//! imports them into the target group, and finally purges them from the source group.

use omma_cluster::uid::CollectionUid;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::GroupId;
use omma_proto_internal::v1::change_members_request::Change;
use omma_proto_internal::v1::image_command::Command;
use omma_proto_internal::v1::placement_service_server::PlacementService;
use omma_proto_internal::v1::*;
use omma_raft::LogIndex;
use omma_raft::group::Barrier;
use omma_server::threads::blocking;
use tonic::{Request, Response};

use super::{ApiResult, RpcResult, errors};
use crate::node::Node;
use crate::replicas::LocalReplica;
use crate::replicas::propose::NO_COLLECTION;

fn local_replica(node: &Node, group: GroupId) -> ApiResult<LocalReplica> {
    node.replicas.get(group).ok_or_else(|| errors::unknown_group(group))
}

impl PlacementService for Node {
    /// Reports the state of this node and its replicas, from which the metadata leader plans moves.
    async fn observe_node(&self, _: Request<ObserveNodeRequest>) -> RpcResult<ObserveNodeResponse> {
        Ok(Response::new(self.cluster.observe().await))
    }

    async fn change_members(&self, request: Request<ChangeMembersRequest>) -> RpcResult<ChangeMembersResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let ChangeMembersRequest {
            group_id,
            membership_log_index,
            change,
        } = request.into_inner();
        let replica = self
            .replicas
            .storage
            .raft_groups
            .get(group_id)
            .ok_or_else(|| errors::unknown_group(group_id))?;
        let change = change.ok_or_else(|| errors::missing_field("change"))?;
        if matches!(&change, Change::SetVoters(set) if set.node_ids.is_empty()) {
            return Err(errors::missing_field("set_voters").into());
        }

        replica
            .change_members(LogIndex(membership_log_index), change, deadline)
            .await?;
        Ok(Response::new(ChangeMembersResponse {}))
    }

    async fn advance_slot_move(&self, request: Request<AdvanceSlotMoveRequest>) -> RpcResult<AdvanceSlotMoveResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let AdvanceSlotMoveRequest { group_id, step } = request.into_inner();
        let replica = local_replica(self, group_id)?;
        let step = step.unwrap_or_default();

        // A step without an action only reads the state of the move.
        if step.action() == SlotAction::Unspecified {
            replica.raft.read_barrier(Barrier::Linearizable, deadline).await?;
        } else {
            match replica
                .propose_without_request_id(NO_COLLECTION, Command::AdvanceSlotMove(step), deadline)
                .await
            {
                // The group rejects a step that is not the next one of the move. It reuses the reason `MembersChanged`
                // for this, although no member has changed. The RPC still succeeds, because the caller learns from the
                // response which state the move is really in.
                Err(error) if error.reason == Reason::MembersChanged => {}
                Err(error) => return Err(error.into()),
                Ok(_) => {}
            }
        }

        let (slot_move, last_move_id) = replica.state.slot_move();
        Ok(Response::new(AdvanceSlotMoveResponse {
            r#move: slot_move,
            last_move_id,
        }))
    }

    async fn export_slots(&self, request: Request<ExportSlotsRequest>) -> RpcResult<ExportSlotsResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let ExportSlotsRequest {
            group_id,
            move_id,
            cursor,
        } = request.into_inner();
        let replica = local_replica(self, group_id)?;
        replica.raft.read_barrier(Barrier::Linearizable, deadline).await?;
        let export = blocking(move || replica.state.export_slots(move_id, cursor.unwrap_or_default())).await;
        Ok(Response::new(export.map_err(ApiError::from)?))
    }

    async fn import_slots(&self, request: Request<ImportSlotsRequest>) -> RpcResult<ImportSlotsResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let ImportSlotsRequest {
            group_id,
            collection_uid,
            batch,
        } = request.into_inner();
        let uid = CollectionUid(collection_uid);
        let replica = local_replica(self, group_id)?;
        let batch = batch.ok_or_else(|| errors::missing_field("batch"))?;

        self.admission.check_capacity(&replica, uid, deadline).await?;
        replica
            .propose_without_request_id(uid, Command::Import(batch), deadline)
            .await?;
        let (slot_move, _) = replica.state.slot_move();
        let cursor = slot_move.and_then(|slot_move| slot_move.cursor);
        Ok(Response::new(ImportSlotsResponse { cursor }))
    }

    /// Deletes one batch of the images whose slots have moved to another group. `collection_uid` and `key` together are
    /// the cursor of the scan, which the caller copies from each response into its next request.
    async fn purge_slots(&self, request: Request<PurgeSlotsRequest>) -> RpcResult<PurgeSlotsResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let PurgeSlotsRequest {
            group_id,
            move_id,
            collection_uid,
            key,
        } = request.into_inner();
        let uid = CollectionUid(collection_uid);
        let replica = local_replica(self, group_id)?;
        replica.raft.read_barrier(Barrier::Linearizable, deadline).await?;

        let state = replica.state.clone();
        let purge = blocking(move || state.next_purge_batch(move_id, uid, key)).await;
        let Some(purge) = purge.map_err(ApiError::from)? else {
            return Ok(Response::new(PurgeSlotsResponse {
                done: true,
                ..PurgeSlotsResponse::default()
            }));
        };

        if !purge.ids.is_empty() {
            replica
                .propose_without_request_id(purge.uid, Command::Purge(PurgeRecords { ids: purge.ids }), deadline)
                .await?;
        }
        let (collection_uid, key) = purge.resume_at;
        Ok(Response::new(PurgeSlotsResponse {
            done: false,
            collection_uid: collection_uid.0,
            key,
        }))
    }

    /// Reads the next batch of subscription events (notifications that an image matched a stored query) from a group
    /// that is being removed, so that another group can take them over.
    async fn export_events(&self, request: Request<ExportEventsRequest>) -> RpcResult<ExportEventsResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let ExportEventsRequest {
            group_id,
            collection_uid,
            after,
        } = request.into_inner();
        let uid = CollectionUid(collection_uid);
        let replica = local_replica(self, group_id)?;
        replica.raft.read_barrier(Barrier::Linearizable, deadline).await?;
        let export = blocking(move || replica.state.export_events((uid, after.unwrap_or_default()))).await;
        let (collection_uid, batch) = export.map_err(ApiError::from)?.unzip();
        Ok(Response::new(ExportEventsResponse {
            collection_uid: collection_uid.unwrap_or(NO_COLLECTION).0,
            batch,
        }))
    }

    async fn import_events(&self, request: Request<ImportEventsRequest>) -> RpcResult<ImportEventsResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let ImportEventsRequest {
            group_id,
            collection_uid,
            batch,
        } = request.into_inner();
        let uid = CollectionUid(collection_uid);
        let batch = batch.ok_or_else(|| errors::missing_field("batch"))?;
        local_replica(self, group_id)?
            .propose_without_request_id(uid, Command::ImportEvents(batch), deadline)
            .await?;
        Ok(Response::new(ImportEventsResponse {}))
    }
}
