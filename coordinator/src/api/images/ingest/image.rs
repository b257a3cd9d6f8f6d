//! Writes one image of an ingest stream, and builds its response.

use std::sync::Arc;

use bytes::Bytes;
use omma_common::error::{ApiError, Reason, reason_of};
use omma_proto::v1::new_image::Data;
use omma_proto::{RpcStatus, v1 as pb};
use prost::Message;
use tokio::sync::oneshot;
use tonic::Status;

use super::super::upsert;
use super::PreviousWrite;
use super::destination::Destination;
use crate::access::may_have_taken_effect;
use crate::api::rpc::request_id::WriteId;
use crate::cluster_map::Collection;
use crate::cluster_map::cache::unknown_collection;
use crate::context::Context;
use crate::error::with_field_path;
use crate::validate;

/// Returns the error that ends the stream if an image was rejected because its collection does not exist.
pub(super) fn missing_collection_error(error: &RpcStatus, collection: &str) -> Option<ApiError> {
    (reason(error) == Some(Reason::CollectionNotFound)).then(|| unknown_collection(collection))
}

/// Returns the reason of `error` if the image may have been stored despite it.
pub(super) fn unknown_outcome_reason(error: &RpcStatus) -> Option<Reason> {
    reason(error).filter(|reason| may_have_taken_effect(*reason))
}

fn reason(error: &RpcStatus) -> Option<Reason> {
    reason_of(&Status::with_details(
        error.code.into(),
        &error.message,
        error.encode_to_vec().into(),
    ))
}

/// Copies the image file out of the stream's read buffer. Otherwise, even a small file would keep the whole buffer
/// alive, which can be as large as the largest message.
pub(super) fn detach_content(message: &mut pb::IngestImagesRequest) {
    if let Some(Data::Content(content)) = message.image.as_mut().and_then(|image| image.data.as_mut()) {
        *content = Bytes::copy_from_slice(content);
    }
}

/// The response to the write of one image, and the UID of its collection.
pub(super) type WriteOutput = (pb::UpsertImagesResponse, u64);

/// Writes an image, after `previous_write` to the same image ID has ended. `_completion_sender` is dropped on return,
/// which allows the next write to that ID to start.
pub(super) async fn write_image(
    context: Context,
    destination: Arc<Destination>,
    message: pb::IngestImagesRequest,
    previous_write: Option<PreviousWrite>,
    _completion_sender: oneshot::Sender<()>,
) -> Result<WriteOutput, ApiError> {
    let context = &context;
    let task = async {
        if let Some(previous_write) = previous_write {
            // The previous write signals its end by dropping the sender, so the receive error is expected.
            let _ = previous_write.await;
        }

        let write_id = WriteId::for_upsert(
            context,
            &destination.name,
            &message.request_id,
            message.image.as_slice(),
        )
        .await?;
        let image = message
            .image
            .as_ref()
            .ok_or_else(|| ApiError::invalid_field("image", "must be set"))?;
        // Limit the client's concurrent writes by their CPU cost, measured in protobuf fields (see `write_cost`).
        let is_read = false;
        let _permit = context
            .coordinator
            .limiters
            .acquire_field_permits(context.client, is_read, write_cost(image))
            .await;

        let mut collection = destination.collection(context).await?;
        // Retry while the write fails because the cached collection is stale. `reload_collection` returns other errors.
        let mut response = loop {
            match validate_and_upsert(context, &collection, image.clone(), &write_id).await {
                Ok(response) => break response,
                Err(error) => collection = destination.reload_collection(context, &collection, error).await?,
            }
        };
        // A shard group has responded, so all further images of the stream must go to this same collection.
        destination.confirm();

        for result in &mut response.results {
            result.error = result.error.take().map(|error| with_field_path(error, "image"));
        }
        Ok::<_, ApiError>((response, collection.entry.uid))
    };
    context.deadline.run("the write of an image", task).await.flatten()
}

/// Estimates the CPU cost of writing one image, as a number of permits. Each client has 131,072 permits for its writes,
/// and one permit stands for the cost of decoding one protobuf field. The base cost therefore limits a client to 256
/// concurrent writes across all of its streams.
fn write_cost(image: &pb::NewImage) -> usize {
    const BASE_COST: usize = 512;
    const COST_PER_ENTRY: usize = 8;
    const BYTES_PER_PERMIT: usize = 64;
    let embedding_bytes: usize = image.embeddings.values().map(Message::encoded_len).sum();
    BASE_COST + COST_PER_ENTRY * entry_count(image) + embedding_bytes / BYTES_PER_PERMIT
}

/// Estimates the memory that a decoded message takes.
pub(super) fn memory_bytes(message: &pb::IngestImagesRequest) -> usize {
    const BYTES_PER_ENTRY: usize = 128;
    message.encoded_len() + BYTES_PER_ENTRY * message.image.as_ref().map_or(0, entry_count)
}

/// Counts the entries in all lists and maps of an image.
fn entry_count(image: &pb::NewImage) -> usize {
    let values = image
        .attributes
        .values()
        .chain(image.file_attributes.values())
        .map(|value| match &value.kind {
            Some(pb::attribute_value::Kind::StringListValue(list)) => list.values.len().max(1),
            Some(pb::attribute_value::Kind::NumberListValue(list)) => list.values.len().max(1),
            _ => 1,
        });
    values.sum::<usize>() + image.embeddings.len() + image.boxes.len() + image.update_mask.len()
}

pub(super) fn build_response(
    sequence: u64,
    id: String,
    response: Result<WriteOutput, ApiError>,
) -> pb::IngestImagesResponse {
    let (result, session_token, collection_uid) = match response {
        Ok((mut response, uid)) => (response.results.pop().unwrap_or_default(), response.session_token, uid),
        Err(error) => {
            let result = pb::WriteResult {
                error: Some(error.to_rpc_status()),
                ..Default::default()
            };
            let unset_collection_uid = 0;
            (result, None, unset_collection_uid)
        }
    };
    pb::IngestImagesResponse {
        sequence,
        result: Some(pb::WriteResult { id, ..result }),
        session_token,
        collection_uid,
    }
}

async fn validate_and_upsert(
    context: &Context,
    collection: &Collection,
    mut image: pb::NewImage,
    write_id: &WriteId,
) -> Result<pb::UpsertImagesResponse, ApiError> {
    match validate::image("image", &mut image, collection, &context.coordinator.limits) {
        Ok(()) => upsert::write_images(context, collection, &[image], write_id).await,
        // This may be the retry of a write that succeeded before the collection's schema changed. If a shard group has
        // saved a response for it, return that response instead of the validation error.
        Err(rejection) => upsert::replay::replay_or_reject(context, collection, &[image], write_id, rejection).await,
    }
}

/// Handles one message of a stream, for the fuzzer.
#[cfg(any(test, fuzzing))]
pub(crate) async fn ingest_one(
    context: Context,
    collection: Arc<Collection>,
    message: Arc<pb::IngestImagesRequest>,
) -> Result<(), ApiError> {
    let write_id = WriteId::new(&context, &message.collection, &message.request_id)?;
    validate_and_upsert(
        &context,
        &collection,
        message.image.clone().unwrap_or_default(),
        &write_id,
    )
    .await
    .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_does_not_keep_the_read_buffer_alive() {
        let read_buffer = Bytes::from(vec![7; 1 << 20]);
        let image = pb::NewImage {
            data: Some(Data::Content(read_buffer.slice(..9))),
            ..Default::default()
        };
        let mut message = pb::IngestImagesRequest {
            image: Some(image),
            ..Default::default()
        };
        assert!(!read_buffer.is_unique());
        detach_content(&mut message);
        assert!(read_buffer.is_unique());
        assert_eq!(
            message.image.unwrap().data,
            Some(Data::Content(Bytes::from_static(&[7; 9])))
        );
    }

    #[test]
    fn an_error_becomes_the_result_of_its_image() {
        let error = |error: ApiError| {
            let response = build_response(7, "a".into(), Err(error));
            let result = response.result.unwrap();
            assert_eq!((response.sequence, result.id.as_str()), (7, "a"));
            result.error.unwrap()
        };
        let invalid_id = error(ApiError::invalid_field("image.id", "is odd"));
        assert_eq!(invalid_id.code, tonic::Code::InvalidArgument as i32);
        assert!(missing_collection_error(&invalid_id, "c").is_none() && unknown_outcome_reason(&invalid_id).is_none());
        let not_found = missing_collection_error(&error(unknown_collection("c")), "c").unwrap();
        assert_eq!(not_found.reason, Reason::CollectionNotFound);
        let unknown_outcome = error(ApiError::new(Reason::OutcomeUnknown, "its leader is gone"));
        assert_eq!(unknown_outcome_reason(&unknown_outcome), Some(Reason::OutcomeUnknown));
    }
}
