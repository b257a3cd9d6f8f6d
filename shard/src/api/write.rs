//! Writes. The images of a put become records, and the records become one command in the Raft log. Only the leader encodes
//! the pictures, so that all replicas store the same embeddings.

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_encoder::Flow;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::*;
use omma_proto::v1::PutResult;
use omma_proto::v1::new_image::Content;
use prost::Message;

use super::records::RecordBuilder;
use super::{ApiResult, ShardApi, errors, group_commit};
use crate::group::GroupError;
use crate::group::state_machine::StateError;
use crate::images::command::{self, RECORDS_PER_COMMAND, vector_set};
use crate::images::now_micros;
use crate::node::{LocalReplica, blocking};

impl ShardApi {
    pub(super) async fn put(&self, request: PutImagesRequest, deadline: Deadline) -> ApiResult<PutImagesResponse> {
        let (shard, header) = self.local_replica(request.header)?;
        self.node.check_can_store(&shard, header.collection_uid, deadline).await?;
        if request.images.len() > RECORDS_PER_COMMAND {
            return Err(ApiError::field("images", format!("must have at most {RECORDS_PER_COMMAND} entries")));
        }
        let ids: Vec<String> = request.images.iter().map(|i| i.id.clone()).collect();
        if !shard.state.may_write(&ids) {
            return Err(StateError::SlotsMoved.into());
        }
        // The command would be refused, too, but only after its pictures are encoded.
        if shard.state.collection(header.collection_uid).is_some_and(|c| c.last_vector_id > header.last_vector_id) {
            return Err(errors::refusal(ImageRefusal::StaleVectors, header.collection_uid));
        }
        let flow = Flow { client: request.client, urgent: false };
        let encodes = request.images.iter().any(|i| matches!(i.content, Some(Content::Picture(_))));
        let asks: Vec<bool> = request.images.iter().map(|image| image.find_copies).collect();
        let builder = RecordBuilder { node: &self.node, state: &shard.state, header: &header, flow, deadline };
        let prepared = builder.records(request.images).await?;
        // Before the write, so that two copies never name each other.
        let copies = Box::pin(builder.copies(&prepared, &asks)).await?;
        if encodes {
            group_commit::delay(self.node.encoder.backlog(flow), deadline).await;
        }
        let records: Vec<PutRecord> = prepared.iter().filter_map(|p| p.as_ref().ok().cloned()).collect();
        let (outcome, applied_index) = match records.is_empty() {
            true => (ImageOutcome::default(), shard.replica.status().applied),
            false => {
                let put = Command::Put(self.put_of(records, &shard, &header, deadline).await?);
                shard.propose_command(self.command(&header, request.request_id, put), deadline).await?
            }
        };
        let mut effects = outcome.effects.into_iter();
        let results = ids.into_iter().zip(prepared).zip(copies).map(|((id, prepared), copies)| {
            match prepared.and_then(|record| {
                effects.next().filter(|effect| *effect != 0).ok_or_else(|| unexpected_image(&record))
            }) {
                Ok(effect) => PutResult { id, effect, error: None, copies },
                Err(error) => PutResult { id, effect: 0, error: Some(error.to_rpc_status()), copies: Vec::new() },
            }
        });
        Ok(PutImagesResponse { results: results.collect(), applied_index })
    }

    /// The command that stores `records`, with their projections and their matches.
    async fn put_of(
        &self,
        records: Vec<PutRecord>,
        shard: &LocalReplica,
        header: &GroupRequestHeader,
        deadline: Deadline,
    ) -> ApiResult<PutRecords> {
        let mut records = self.node.finish_records(records, &header.vectors).await?;
        let announced = shard.state.collection(header.collection_uid).map_or(0, |stored| stored.last_subscription_id);
        let watchlist = self.node.watchlist(header.collection_uid, announced, deadline).await?;
        let last_subscription_id = Some(watchlist.last_id);
        if !watchlist.is_empty() {
            let vectors = header.vectors.clone();
            let compare = move || {
                watchlist.compare(&mut records, &vectors);
                records
            };
            records = blocking(compare).await;
        }
        Ok(PutRecords {
            vectors: Some(vector_set(&header.vectors, header.last_vector_id)),
            records,
            quantization: header.quantization,
            put_micros: now_micros(),
            expiry_attribute: header.expiry_attribute.clone(),
            last_subscription_id,
            group_id: header.group_id,
        })
    }

    pub(super) async fn delete(
        &self,
        request: DeleteImagesRequest,
        deadline: Deadline,
    ) -> ApiResult<DeleteImagesResponse> {
        let (shard, header) = self.local_replica(request.header)?;
        self.node.config.disk_space.check_for_log().map_err(GroupError::from)?;
        let command =
            Command::Delete(DeleteRecords { ids: request.ids, keys: vec![], expected_etags: request.if_match });
        let (outcome, applied_index) =
            shard.propose_command(self.command(&header, request.request_id, command), deadline).await?;
        let ImageOutcome { deleted_count, collection_uid, .. } = outcome;
        Ok(DeleteImagesResponse { deleted_count, applied_index, collection_uid })
    }

    pub(super) async fn drop_collection(
        &self,
        request: DropCollectionRequest,
        deadline: Deadline,
    ) -> ApiResult<DropCollectionResponse> {
        let (shard, header) = self.local_replica(request.header)?;
        shard.propose("", header.collection_uid, Command::Drop(DropRecords {}), deadline).await?;
        Ok(DropCollectionResponse {})
    }

    /// The command of a client's request.
    pub(super) fn command(&self, header: &GroupRequestHeader, request_id: String, command: Command) -> ImageCommand {
        let request_scope = header.request_scope;
        ImageCommand { request_id, request_scope, collection_uid: header.collection_uid, command: Some(command) }
    }
}

impl LocalReplica {
    /// Proposes a command on the images of a collection. Returns its outcome and its log index.
    pub(crate) async fn propose(
        &self,
        request_id: &str,
        uid: u64,
        command: Command,
        deadline: Deadline,
    ) -> ApiResult<(ImageOutcome, u64)> {
        self.propose_command(command::new(request_id, uid, command), deadline).await
    }

    pub(super) async fn propose_command(
        &self,
        command: ImageCommand,
        deadline: Deadline,
    ) -> ApiResult<(ImageOutcome, u64)> {
        let (uid, bytes) = (command.collection_uid, command.encode_to_vec());
        drop(command);
        let proposed = self.replica.propose(bytes.into(), deadline).await?;
        let outcome = command::decode_outcome(&proposed.outcome);
        match outcome.refusal() {
            ImageRefusal::Unspecified => Ok((outcome, proposed.index)),
            why => Err(errors::refusal(why, uid)),
        }
    }
}

/// Why a record had no effect.
fn unexpected_image(record: &PutRecord) -> ApiError {
    match record.expected_etag {
        None => ApiError::new(Reason::ImageNotFound, format!("there is no image {:?} to amend", record.id)),
        Some(_) => ApiError::new(
            Reason::ImageChanged,
            "another client has stored, changed or deleted the image: read it again",
        ),
    }
}
