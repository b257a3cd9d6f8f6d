//! The `ShardService` of a fake node, backed by in-memory records.
//!
//! *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use omma_cluster::embeddings::Embeddings;
use omma_cluster::schema::built_in::ATTRIBUTES;
use omma_cluster::schema::values::{self, Values};
use omma_common::error::{ApiError, Reason};
use omma_common::file_attributes::Attributes;
use omma_common::vector;
use omma_proto::v1 as pb;
use omma_proto_internal::v1 as node;
use omma_proto_internal::v1::retriever::Kind;
use omma_proto_internal::v1::shard_service_server::ShardService;
use tonic::{Request, Response, Status};

use super::fake_node::{FakeNode, embed, invalid_image_error};
use super::{FIELD_ID, GROUPS, NODES};

/// Returns a record's values for the fields in `field_ids`.
fn select_values(field_ids: &[u32], embedding: &[f32], attributes: &Attributes) -> Values {
    let attributes = values::encode_attributes(attributes.clone(), Default::default());
    let fields = [
        (FIELD_ID, Embeddings::from(embedding.to_vec()).to_value()),
        (ATTRIBUTES, attributes),
    ];
    fields
        .into_iter()
        .filter(|(field, _)| field_ids.contains(field))
        .collect()
}

impl ShardService for FakeNode {
    async fn upsert_images(
        &self,
        request: Request<node::UpsertImagesRequest>,
    ) -> Result<Response<node::UpsertImagesResponse>, Status> {
        self.control.upserts.fetch_add(1, Ordering::SeqCst);
        let in_flight = self.control.in_flight.fetch_add(1, Ordering::SeqCst) + 1;
        self.control.max_in_flight.fetch_max(in_flight, Ordering::SeqCst);
        let fault = self.inject_faults().await;
        self.control.in_flight.fetch_sub(1, Ordering::SeqCst);
        fault?;

        let request = request.into_inner();
        let header = self.admit(request.header.as_ref(), true)?;
        let response = self.upsert(&header, &request);
        if self.control.lose_next_response.swap(false, Ordering::SeqCst) {
            return Err(Status::unknown("transport error: injected fault"));
        }
        Ok(Response::new(response))
    }

    async fn delete_images(
        &self,
        request: Request<node::DeleteImagesRequest>,
    ) -> Result<Response<node::DeleteImagesResponse>, Status> {
        self.inject_faults().await?;
        let request = request.into_inner();
        let header = self.admit(request.header.as_ref(), true)?;
        let mut state = self.state.lock();
        let records = state.records.entry(header.group_id).or_default();

        let mut deleted_count = 0;
        for id in request.ids {
            if records.remove(&(header.collection_uid, id)).is_some() {
                deleted_count += 1;
            }
        }

        let applied_index = state.applied_indexes.entry(header.group_id).or_default();
        *applied_index += 1;
        let collection_uid = header.collection_uid;
        Ok(Response::new(node::DeleteImagesResponse {
            deleted_count,
            stale_count: 0,
            applied_index: *applied_index,
            collection_uid,
        }))
    }

    async fn get_images(
        &self,
        request: Request<node::GetImagesRequest>,
    ) -> Result<Response<node::GetImagesResponse>, Status> {
        self.inject_faults().await?;
        let request = request.into_inner();
        let requires_leader = request.consistency == pb::Consistency::Linearizable as i32;
        let header = self.admit(request.header.as_ref(), requires_leader)?;

        let mut state = self.state.lock();
        let records = state.records.entry(header.group_id).or_default();
        let images = request.ids.iter().filter_map(|id| {
            let (embedding, attributes) = records.get(&(header.collection_uid, id.clone()))?;
            let values = select_values(&request.field_ids, embedding, attributes);
            Some(node::GroupImage {
                id: id.clone(),
                values,
                ..Default::default()
            })
        });
        Ok(Response::new(node::GetImagesResponse {
            images: images.collect(),
        }))
    }

    async fn search_group(
        &self,
        request: Request<node::SearchGroupRequest>,
    ) -> Result<Response<node::SearchGroupResponse>, Status> {
        self.control.searches.fetch_add(1, Ordering::SeqCst);
        self.inject_faults().await?;
        let request = request.into_inner();
        let requires_leader = request.consistency == pb::Consistency::Linearizable as i32;
        let header = self.admit(request.header.as_ref(), requires_leader)?;

        let mut state = self.state.lock();
        let applied_index = state.applied_indexes.get(&header.group_id).copied().unwrap_or(0);
        assert!(applied_index >= request.min_applied_index);
        let group = state
            .metadata
            .groups
            .iter()
            .find(|group| group.group_id == header.group_id);
        if group.is_none_or(|group| group.slots != request.slots) {
            return Err(ApiError::new(Reason::SlotsMoved, "the cluster map is outdated").into());
        }

        let records = state.records.entry(header.group_id).or_default();
        let search = |node::GroupQuery {
                          retrievers,
                          limit,
                          excluded_ids,
                          min_unboosted_score,
                          ..
                      }: &node::GroupQuery| {
            let Some(Kind::Knn(knn)) = &retrievers[0].kind else {
                panic!("{retrievers:?}")
            };
            let query = vector::from_bytes(&knn.embedding).unwrap();
            let candidates = records
                .iter()
                .filter(|((uid, id), _)| *uid == header.collection_uid && !excluded_ids.contains(id));
            let mut hits: Vec<_> = candidates
                .map(|((_, id), (embedding, attributes))| node::GroupHit {
                    id: id.clone(),
                    score: embedding.iter().zip(&query).map(|(a, b)| a * b).sum(),
                    values: select_values(&request.field_ids, embedding, attributes),
                    ..Default::default()
                })
                .collect();
            hits.retain(|hit| min_unboosted_score.is_none_or(|min_score| hit.score >= min_score));
            hits.sort_by(|a, b| b.score.total_cmp(&a.score).then(a.id.cmp(&b.id)));
            hits.truncate(*limit as usize);
            node::GroupHits {
                hits,
                ..Default::default()
            }
        };
        let hits = request.queries.iter().map(search).collect();
        Ok(Response::new(node::SearchGroupResponse {
            hits,
            applied_index,
            ..Default::default()
        }))
    }

    /// Responds like a node of an older version, so that the coordinator falls back to one request per group.
    async fn search_groups(
        &self,
        _: Request<node::SearchGroupsRequest>,
    ) -> Result<Response<node::SearchGroupsResponse>, Status> {
        Err(Status::unimplemented("SearchGroups"))
    }

    async fn encode_text(
        &self,
        _: Request<node::EncodeTextRequest>,
    ) -> Result<Response<node::EncodeTextResponse>, Status> {
        Err(Status::unimplemented("tested with real shard nodes"))
    }

    async fn list_group(
        &self,
        _: Request<node::ListGroupRequest>,
    ) -> Result<Response<node::ListGroupResponse>, Status> {
        Err(Status::unimplemented("tested with real shard nodes"))
    }

    async fn count_group(
        &self,
        _: Request<node::CountGroupRequest>,
    ) -> Result<Response<node::CountGroupResponse>, Status> {
        Err(Status::unimplemented("tested with real shard nodes"))
    }

    async fn store_model_file(
        &self,
        _: Request<node::StoreModelFileRequest>,
    ) -> Result<Response<node::StoreModelFileResponse>, Status> {
        Err(Status::unimplemented("tested with real shard nodes"))
    }

    async fn project_embedding(
        &self,
        _: Request<node::ProjectEmbeddingRequest>,
    ) -> Result<Response<node::ProjectEmbeddingResponse>, Status> {
        Err(Status::unimplemented("tested with real shard nodes"))
    }

    async fn read_weights(
        &self,
        _: Request<node::ReadWeightsRequest>,
    ) -> Result<Response<node::ReadWeightsResponse>, Status> {
        Err(Status::unimplemented("tested with real shard nodes"))
    }

    async fn announce_schema(
        &self,
        _: Request<node::AnnounceSchemaRequest>,
    ) -> Result<Response<node::AnnounceSchemaResponse>, Status> {
        Err(Status::unimplemented("tested with real shard nodes"))
    }

    async fn list_group_events(
        &self,
        _: Request<node::ListGroupEventsRequest>,
    ) -> Result<Response<node::ListGroupEventsResponse>, Status> {
        Err(Status::unimplemented("tested with real shard nodes"))
    }

    async fn poll_events(
        &self,
        _: Request<node::PollEventsRequest>,
    ) -> Result<Response<node::PollEventsResponse>, Status> {
        Err(Status::unimplemented("tested with real shard nodes"))
    }

    async fn replay_upsert(
        &self,
        _: Request<node::ReplayUpsertRequest>,
    ) -> Result<Response<node::ReplayUpsertResponse>, Status> {
        Ok(Response::new(node::ReplayUpsertResponse::default()))
    }

    async fn read_model_file(
        &self,
        _: Request<node::ReadModelFileRequest>,
    ) -> Result<Response<node::ReadModelFileResponse>, Status> {
        Err(Status::unimplemented("tested with real shard nodes"))
    }

    async fn locate_image(
        &self,
        _: Request<node::LocateImageRequest>,
    ) -> Result<Response<node::LocateImageResponse>, Status> {
        Ok(Response::new(node::LocateImageResponse::default()))
    }

    async fn change_duplicates(
        &self,
        _: Request<node::ChangeDuplicatesRequest>,
    ) -> Result<Response<node::ChangeDuplicatesResponse>, Status> {
        Err(Status::unimplemented("tested with real shard nodes"))
    }

    async fn get_file_parts(
        &self,
        _: Request<node::GetFilePartsRequest>,
    ) -> Result<Response<node::GetFilePartsResponse>, Status> {
        Err(Status::unimplemented("tested with real shard nodes"))
    }

    async fn get_kept_copies(
        &self,
        _: Request<node::GetKeptCopiesRequest>,
    ) -> Result<Response<node::GetKeptCopiesResponse>, Status> {
        Err(Status::unimplemented("tested with real shard nodes"))
    }

    async fn match_images(
        &self,
        _: Request<node::MatchImagesRequest>,
    ) -> Result<Response<node::MatchImagesResponse>, Status> {
        Err(Status::unimplemented("tested with real shard nodes"))
    }

    async fn prepare_model(
        &self,
        _: Request<node::PrepareModelRequest>,
    ) -> Result<Response<node::PrepareModelResponse>, Status> {
        Err(Status::unimplemented("tested with real shard nodes"))
    }

    async fn encode_image(
        &self,
        request: Request<node::EncodeImageRequest>,
    ) -> Result<Response<node::EncodeImageResponse>, Status> {
        self.control.encodes.fetch_add(1, Ordering::SeqCst);
        self.inject_faults().await?;
        let embedding = embed(&request.into_inner().content).ok_or_else(invalid_image_error)?;
        Ok(Response::new(node::EncodeImageResponse {
            embeddings: Some(Embeddings::from(embedding).to_message(false)),
            decode_micros: 5,
            queue_micros: 6,
            inference_micros: 7,
            ..Default::default()
        }))
    }

    async fn drop_collection(
        &self,
        request: Request<node::DropCollectionRequest>,
    ) -> Result<Response<node::DropCollectionResponse>, Status> {
        let header = self.admit(request.into_inner().header.as_ref(), true)?;
        let mut state = self.state.lock();
        state.dropped.push((header.group_id, header.collection_uid));
        if std::mem::take(&mut state.add_group_on_drop) {
            let group_id = GROUPS + 1;
            let replicas = (1..=NODES).collect();
            state.metadata.groups.push(node::Group {
                group_id,
                replicas,
                ..Default::default()
            });
            state.metadata.epoch += 1;
            state.metadata.version += 1;
            state.leaders.insert(group_id, (1, 1));
        }
        state
            .records
            .entry(header.group_id)
            .or_default()
            .retain(|(uid, _), _| *uid != header.collection_uid);
        Ok(Response::new(node::DropCollectionResponse {}))
    }

    async fn begin_group_backup(
        &self,
        _: Request<node::BeginGroupBackupRequest>,
    ) -> Result<Response<node::BeginGroupBackupResponse>, Status> {
        Err(Status::unimplemented("backups are tested with real nodes"))
    }

    async fn read_group_backup(
        &self,
        _: Request<node::ReadGroupBackupRequest>,
    ) -> Result<Response<node::ReadGroupBackupResponse>, Status> {
        Err(Status::unimplemented("backups are tested with real nodes"))
    }

    async fn import_records(
        &self,
        _: Request<node::ImportRecordsRequest>,
    ) -> Result<Response<node::ImportRecordsResponse>, Status> {
        Err(Status::unimplemented("backups are tested with real nodes"))
    }

    async fn get_digests(
        &self,
        _: Request<node::GetDigestsRequest>,
    ) -> Result<Response<node::GetDigestsResponse>, Status> {
        Err(Status::unimplemented("coordinators do not ask for digests"))
    }

    async fn get_node_status(
        &self,
        _: Request<node::GetNodeStatusRequest>,
    ) -> Result<Response<node::GetNodeStatusResponse>, Status> {
        self.inject_faults().await?;
        let state = self.state.lock();
        let replicas = (0..=GROUPS).map(|group_id| node::ReplicaState {
            group_id,
            term: state.leaders[&group_id].1,
            leader_node_id: state.leaders[&group_id].0,
            status: Some(pb::ReplicaStatus {
                applied_index: 3,
                digest: vec![7; 32],
                ..Default::default()
            }),
            slot_move: None,
            voter_node_ids: state.metadata.nodes.iter().map(|node| node.node_id).collect(),
            is_active_leader: state.leaders[&group_id].0 == self.id,
        });

        let mut counts: BTreeMap<(u32, u64), u64> = BTreeMap::new();
        for (group, records) in &state.records {
            for (uid, _) in records.keys() {
                *counts.entry((*group, *uid)).or_default() += 1;
            }
        }
        let collections =
            counts.into_iter().map(
                |((group_id, collection_uid), image_count)| node::ReplicaCollectionStats {
                    field_counts: [(FIELD_ID, image_count)].into(),
                    group_id,
                    collection_uid,
                    image_count,
                    digest: vec![1; 16].into(),
                    thumbnail_bytes: 0,
                    memory_bytes: 0,
                    recalls: Default::default(),
                },
            );
        let encoder = pb::EncoderStatus {
            vector_space: state.metadata.encoder_space.clone(),
            ..Default::default()
        };
        Ok(Response::new(node::GetNodeStatusResponse {
            node: Some(pb::NodeStatus {
                node_id: self.id,
                encoder: Some(encoder),
                ..Default::default()
            }),
            replicas: replicas.collect(),
            collections: collections.collect(),
            ..Default::default()
        }))
    }
}
