//! Writes. The images of a put become records, and the records become one command in the Raft log. Only the leader encodes
//! the pictures, so that all replicas store the same embeddings.

use bytes::Bytes;
use futures::StreamExt;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::retry::Backoff;
use omma_common::vector::{normalise, to_bytes};
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::*;
use omma_proto::v1::new_image::Content;
use omma_proto::v1::{NewImage, PutResult};
use prost::Message;
use tonic::Code;

use super::{ApiResult, ShardApi, errors, group_commit};
use crate::group::GroupError;
use crate::group::state_machine::StateError;
use crate::images::colours::{self, add_colours};
use crate::images::command::{self, RECORDS_PER_COMMAND};
use crate::images::{ImageState, StoredPicture, now_micros};
use crate::metrics::REFUSED;
use crate::node::{LocalReplica, Node, blocking};
use omma_encoder::{Encoded, Flow};

/// Most pictures of one request that wait for the encoder at once. The limit leaves room for other requests.
const MAX_CONCURRENT_PICTURES: usize = 32;

impl ShardApi {
    pub(super) async fn put(&self, request: PutImagesRequest, deadline: Deadline) -> ApiResult<PutImagesResponse> {
        let (shard, header) = self.local_replica(request.header)?;
        self.node.check_can_store(&shard, header.collection_uid)?;
        if request.images.len() > RECORDS_PER_COMMAND {
            return Err(ApiError::field("images", format!("must have at most {RECORDS_PER_COMMAND} entries")));
        }
        let ids: Vec<String> = request.images.iter().map(|i| i.id.clone()).collect();
        if !shard.state.may_write(&ids) {
            return Err(StateError::SlotsMoved.into());
        }
        let flow = Flow { client: request.client, urgent: false };
        let encodes = request.images.iter().any(|i| matches!(i.content, Some(Content::Picture(_))));
        let builder = RecordBuilder { node: &self.node, state: &shard.state, header: &header, flow, deadline };
        let prepared = builder.records(request.images).await?;
        if encodes {
            group_commit::delay(self.node.encoder.backlog(flow), deadline).await;
        }
        let records: Vec<PutRecord> = prepared.iter().filter_map(|p| p.as_ref().ok().cloned()).collect();
        let (outcome, applied_index) = match records.is_empty() {
            true => (ImageOutcome::default(), shard.replica.status().applied),
            false => {
                let (dimension, quantization) = (header.dimension, header.quantization);
                let (put_micros, expiry_attribute) = (now_micros(), header.expiry_attribute.clone());
                let put = PutRecords { dimension, records, quantization, put_micros, expiry_attribute };
                shard.propose_command(self.command(&header, request.request_id, Command::Put(put)), deadline).await?
            }
        };
        let mut effects = outcome.effects.into_iter();
        let results = ids.into_iter().zip(prepared).map(|(id, prepared)| {
            match prepared.and_then(|_| effects.next().filter(|effect| *effect != 0).ok_or_else(image_changed)) {
                Ok(effect) => PutResult { id, effect, error: None },
                Err(error) => PutResult { id, effect: 0, error: Some(error.to_rpc_status()) },
            }
        });
        Ok(PutImagesResponse { results: results.collect(), applied_index })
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

/// Prepares the records of one put.
struct RecordBuilder<'a> {
    node: &'a Node,
    state: &'a ImageState,
    header: &'a GroupRequestHeader,
    flow: Flow,
    deadline: Deadline,
}

impl RecordBuilder<'_> {
    /// The record of each image, or its permanent error. A temporary error fails the whole call, so that the client can retry
    /// it.
    async fn records(&self, images: Vec<NewImage>) -> ApiResult<Vec<ApiResult<PutRecord>>> {
        let images = images.into_iter().enumerate();
        let records = futures::stream::iter(images.map(|(position, image)| self.record(position, image)));
        let mut records = records.buffered(MAX_CONCURRENT_PICTURES);
        let mut prepared = Vec::new();
        while let Some(record) = records.next().await {
            match record {
                Err(error) if !matches!(error.reason.code(), Code::InvalidArgument | Code::FailedPrecondition) => {
                    return Err(error);
                }
                record => prepared.push(record),
            }
        }
        Ok(prepared)
    }

    async fn record(&self, position: usize, image: NewImage) -> ApiResult<PutRecord> {
        let NewImage { id, content, mut attributes, reencode, if_match, if_absent } = image;
        let expected_etag = (if_absent || !if_match.is_empty()).then_some(if_match);
        let (embedding, thumbnail, content_digest) = match content {
            Some(Content::Embedding(embedding)) => {
                let mut values = embedding.values;
                normalise(&mut values, self.header.dimension as usize)
                    .map_err(|e| ApiError::bad_field(Reason::InvalidEmbedding, "embedding", e))?;
                (values, Bytes::new(), Bytes::new())
            }
            Some(Content::Picture(picture)) => {
                let stored = self.picture(position, &id, picture, reencode).await?;
                add_colours(&mut attributes, stored.colours);
                (stored.embedding, stored.thumbnail, stored.content_digest.into())
            }
            None => return Err(errors::missing("content")),
        };
        let embedding = to_bytes(&embedding);
        Ok(PutRecord {
            id,
            embedding,
            attributes,
            content_digest,
            thumbnail,
            create_micros: 0,
            reencoded: reencode,
            expected_etag,
        })
    }

    /// What the record stores of a picture. A picture that is already stored is encoded again only with `reencode`.
    async fn picture(&self, position: usize, id: &str, picture: Bytes, reencode: bool) -> ApiResult<StoredPicture> {
        check_space(self.node, &self.header.vector_space_id)?;
        let (state, uid, id, bytes) = (self.state.clone(), self.header.collection_uid, id.to_owned(), picture.clone());
        let lookup = move || (blake3::hash(&bytes).as_bytes().to_vec(), state.stored(uid, &id));
        let (digest, stored) = blocking(lookup).await;
        match stored? {
            Some(stored) if stored.content_digest == digest && !reencode => return Ok(stored),
            _ => {}
        }
        let mut backoff = Backoff::in_cluster();
        loop {
            let thumbnail = !self.header.without_thumbnails;
            let encoded = self.node.encoder.encode(picture.clone(), self.flow, self.deadline, thumbnail).await;
            match encoded.inspect_err(count_refusal) {
                // While the encoder is full, only a request's first picture is refused. Later ones wait: otherwise finished
                // work would be lost, and two requests could make each other fail again and again.
                Err(e) if e.reason == Reason::Overloaded && position > 0 && backoff.sleep(self.deadline).await => {}
                encoded => {
                    let Encoded { embedding, thumbnail, colours, .. } = encoded?;
                    let colours = Some(colours::value(&colours));
                    return Ok(StoredPicture { content_digest: digest, embedding, thumbnail, colours });
                }
            }
        }
    }
}

fn image_changed() -> ApiError {
    ApiError::new(Reason::ImageChanged, "another client has stored, changed or deleted the image: read it again")
}

/// Counts a picture that the encoder refused because it is overloaded.
pub(super) fn count_refusal(error: &ApiError) {
    if error.reason == Reason::Overloaded {
        REFUSED.with(&["encoder"]).inc();
    }
}

/// Refuses pictures if this node's encoder does not produce the collection's vector space.
pub(super) fn check_space(node: &Node, wanted: &str) -> ApiResult<()> {
    let own = &node.encoder.info().space_id;
    if wanted == own {
        return Ok(());
    }
    if let Some(problem) = node.model_mismatch() {
        return Err(ApiError::new(Reason::VectorSpaceMismatch, problem));
    }
    let message = format!(
        "the collection is in vector space {wanted:?} and this cluster's encoder is {own:?}: \
         send embeddings, or use a collection that was created without a vector space of its own"
    );
    Err(ApiError::new(Reason::VectorSpaceMismatch, message))
}
