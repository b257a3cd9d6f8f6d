//! A fake shard node, with fault injection, leader checks and in-memory storage.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use omma_common::error::{ApiError, Reason};
use omma_common::vector;
use omma_proto::v1 as pb;
use omma_proto::v1::new_image::Data;
use omma_proto_internal::v1 as node;
use parking_lot::Mutex;
use tonic::Status;

use super::{DIMENSION, NodeControl, State};

/// A fake shard node.
#[derive(Debug, Clone)]
pub struct FakeNode {
    pub id: u64,
    pub state: Arc<Mutex<State>>,
    pub control: Arc<NodeControl>,
}

/// Computes a fake embedding from the first four bytes of an image file.
pub fn embed(content: &[u8]) -> Option<Vec<f32>> {
    let mut embedding: Vec<f32> = content.get(..4)?.iter().map(|b| f32::from(*b) - 100.0).collect();
    vector::normalize(&mut embedding, DIMENSION as usize)
        .ok()
        .map(|()| embedding)
}

pub fn invalid_image_error() -> ApiError {
    ApiError::invalid_field_with_reason(Reason::InvalidImage, "content", "is damaged")
}

impl FakeNode {
    /// Injects the configured delay or failure.
    pub async fn inject_faults(&self) -> Result<(), Status> {
        let delay = *self.control.delay.lock();
        tokio::time::sleep(delay).await;
        if self.control.down.load(Ordering::SeqCst) {
            return Err(Status::unavailable("injected fault"));
        }
        Ok(())
    }

    pub fn check_leader(&self, group: u32) -> Result<(), Status> {
        let state = self.state.lock();
        if state.dead_groups.contains(&group) {
            return Err(ApiError::new(Reason::GroupUnavailable, "no majority").into());
        }
        let leader = state.leaders[&group].0;
        if leader == self.id {
            return Ok(());
        }

        let address = state.metadata.nodes[leader as usize - 1].address.clone();
        let error = ApiError::new(Reason::NotLeader, "not the leader");
        Err(error
            .with_metadata("leader_node_id", leader)
            .with_metadata("leader_address", address)
            .into())
    }

    /// Checks that this node can serve a request for the header's group and collection, and returns the header.
    pub fn admit(
        &self,
        header: Option<&node::GroupRequestHeader>,
        requires_leader: bool,
    ) -> Result<node::GroupRequestHeader, Status> {
        let header = header.cloned().ok_or_else(|| Status::invalid_argument("header"))?;
        if requires_leader {
            self.check_leader(header.group_id)?;
        }
        let state = self.state.lock();
        if state.dead_groups.contains(&header.group_id) {
            return Err(ApiError::new(Reason::GroupUnavailable, "no majority").into());
        }
        if state.dropped.contains(&(header.group_id, header.collection_uid)) {
            return Err(ApiError::new(Reason::CollectionNotFound, "dropped").into());
        }
        Ok(header)
    }

    pub fn upsert(
        &self,
        header: &node::GroupRequestHeader,
        request: &node::UpsertImagesRequest,
    ) -> node::UpsertImagesResponse {
        let mut state = self.state.lock();
        let group = header.group_id;
        state.request_ids.push((group, request.request_id.clone()));
        let key = (group, request.request_id.clone());
        if let Some(results) = state.saved_responses.get(&key) {
            return node::UpsertImagesResponse {
                results: results.clone(),
                applied_index: state.applied_indexes[&group],
            };
        }

        let mut results = vec![];
        for image in &request.images {
            let embedding = match image.data.as_ref().unwrap() {
                Data::Content(content) => embed(content),
                Data::Embedding(embedding) => Some(embedding.values.clone()),
            };
            let records = state.records.entry(group).or_default();
            let result = match embedding {
                None => pb::WriteResult {
                    error: Some(invalid_image_error().to_rpc_status()),
                    ..Default::default()
                },
                Some(embedding) => {
                    let key = (header.collection_uid, image.id.clone());
                    let previous = records.insert(key, (embedding, image.attributes.clone()));
                    let effect = if previous.is_some() {
                        pb::WriteEffect::Updated
                    } else {
                        pb::WriteEffect::Created
                    };
                    pb::WriteResult {
                        effect: effect as i32,
                        ..Default::default()
                    }
                }
            };
            results.push(pb::WriteResult {
                id: image.id.clone(),
                ..result
            });
        }

        let last_index = state.applied_indexes.entry(group).or_default();
        *last_index += 1;
        let applied_index = *last_index;
        state.saved_responses.insert(key, results.clone());
        node::UpsertImagesResponse { results, applied_index }
    }
}
