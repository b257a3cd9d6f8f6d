//! Writes one image of a stream and builds its answer.

use std::sync::Arc;

use bytes::Bytes;
use omma_common::error::{ApiError, Reason, reason_of};
use omma_proto::v1::new_image::Data;
use omma_proto::{RpcStatus, v1 as pb};
use prost::Message;
use tokio::sync::oneshot;
use tonic::Status;

use super::super::put;
use super::PreviousWrite;
use super::destination::Destination;
use crate::access::may_have_taken_effect;
use crate::api::call::request_id::WriteId;
use crate::cluster_map::Collection;
use crate::cluster_map::cache::unknown_collection;
use crate::context::Context;
use crate::error::with_field_path;
use crate::validate;

/// The error that ends the stream, if an image was refused because its collection does not exist.
pub(super) fn missing_collection(error: &RpcStatus, collection: &str) -> Option<ApiError> {
    (reason(error) == Some(Reason::CollectionNotFound)).then(|| unknown_collection(collection))
}

/// The reason for which it is unknown whether an image was stored, if it is.
pub(super) fn maybe_stored(error: &RpcStatus) -> Option<Reason> {
    reason(error).filter(|reason| may_have_taken_effect(*reason))
}

fn reason(error: &RpcStatus) -> Option<Reason> {
    reason_of(&Status::with_details(
        error.code.into(),
        &error.message,
        error.encode_to_vec().into(),
    ))
}

/// Copies the picture out of the stream's read buffer. That may be as large as the largest message, and even a small
/// picture would keep it in memory.
pub(super) fn copy_picture(message: &mut pb::IngestImagesRequest) {
    if let Some(Data::Content(picture)) = message.image.as_mut().and_then(|image| image.data.as_mut()) {
        *picture = Bytes::copy_from_slice(picture);
    }
}

/// The answer to the write of one image, and the uid of its collection.
pub(super) type Written = (pb::UpsertImagesResponse, u64);

/// Writes an image into its collection, after the previous write of the same id. The next one waits until
/// `_ended` is dropped.
pub(super) async fn write_image(
    context: Context,
    destination: Arc<Destination>,
    message: pb::IngestImagesRequest,
    before: Option<PreviousWrite>,
    _ended: oneshot::Sender<()>,
) -> Result<Written, ApiError> {
    let (context, deadline) = (&context, context.deadline);
    let put = async {
        if let Some(before) = before {
            // The sender is only ever dropped, so this is always an error.
            let _ = before.await;
        }
        let write = WriteId::of_put(
            context,
            &destination.name,
            &message.request_id,
            message.image.as_slice(),
        )
        .await?;
        let image = message
            .image
            .as_ref()
            .ok_or_else(|| ApiError::field("image", "must be set"))?;
        let _turn = context
            .coordinator
            .limiters
            .admit_fields(context.client, false, weight(image))
            .await;
        let mut collection = destination.collection(context).await?;
        let mut put = loop {
            match put_into(context, &collection, image.clone(), &write).await {
                Ok(put) => break put,
                Err(error) => collection = destination.reload_collection(context, &collection, error).await?,
            }
        };
        destination.confirm();
        for result in &mut put.results {
            result.error = result.error.take().map(|error| with_field_path(error, "image"));
        }
        Ok::<_, ApiError>((put, collection.entry.uid))
    };
    deadline.run("the write of an image", put).await.and_then(|put| put)
}

/// What the write of one image costs, in fields of a request. So a client has at most 256 under way, in all its
/// streams.
fn weight(image: &pb::NewImage) -> usize {
    const OF_CALL: usize = 512;
    const OF_VALUE: usize = 8;
    const BYTES_PER_FIELD: usize = 64;
    let embedding_bytes: usize = image.embeddings.values().map(Message::encoded_len).sum();
    OF_CALL + OF_VALUE * parts(image) + embedding_bytes / BYTES_PER_FIELD
}

/// Approximate memory of a decoded message, in bytes.
pub(super) fn memory_bytes(message: &pb::IngestImagesRequest) -> usize {
    const OF_PART: usize = 128;
    message.encoded_len() + OF_PART * message.image.as_ref().map_or(0, parts)
}

/// The entries of all lists and maps of an image.
fn parts(image: &pb::NewImage) -> usize {
    let values = image
        .attributes
        .values()
        .chain(image.file_attributes.values())
        .map(|value| match &value.kind {
            Some(pb::attribute_value::Kind::StringListValue(list)) => list.values.len().max(1),
            _ => 1,
        });
    values.sum::<usize>() + image.embeddings.len() + image.boxes.len() + image.update_mask.len()
}

/// Builds the answer for the client.
pub(super) fn answered(sequence: u64, id: String, put: Result<Written, ApiError>) -> pb::IngestImagesResponse {
    let (result, session_token, collection_uid) = match put {
        Ok((mut put, uid)) => (put.results.pop().unwrap_or_default(), put.session_token, uid),
        Err(error) => (
            pb::WriteResult {
                error: Some(error.to_rpc_status()),
                ..Default::default()
            },
            None,
            0,
        ),
    };
    pb::IngestImagesResponse {
        sequence,
        result: Some(pb::WriteResult { id, ..result }),
        session_token,
        collection_uid,
    }
}

async fn put_into(
    context: &Context,
    collection: &Collection,
    mut image: pb::NewImage,
    write: &WriteId,
) -> Result<pb::UpsertImagesResponse, ApiError> {
    match validate::image("image", &mut image, collection, &context.coordinator.limits) {
        Ok(()) => put::put(context, collection, &[image], write).await,
        Err(rejection) => put::refused::unless_repeated(context, collection, &[image], write, rejection).await,
    }
}

/// Handles one message of a stream, for the fuzzer.
#[cfg(any(test, fuzzing))]
pub(crate) async fn ingest_one(
    context: Context,
    into: Arc<Collection>,
    m: Arc<pb::IngestImagesRequest>,
) -> Result<(), ApiError> {
    let write = WriteId::new(&context, &m.collection, &m.request_id)?;
    put_into(&context, &into, m.image.clone().unwrap_or_default(), &write)
        .await
        .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_picture_does_not_keep_the_read_buffer_alive() {
        let read = Bytes::from(vec![7; 1 << 20]);
        let image = pb::NewImage {
            data: Some(Data::Content(read.slice(..9))),
            ..Default::default()
        };
        let mut message = pb::IngestImagesRequest {
            image: Some(image),
            ..Default::default()
        };
        assert!(!read.is_unique());
        copy_picture(&mut message);
        assert!(read.is_unique());
        assert_eq!(
            message.image.unwrap().data,
            Some(Data::Content(Bytes::from_static(&[7; 9])))
        );
    }

    #[test]
    fn an_error_becomes_the_result_of_its_image() {
        let error = |error: ApiError| {
            let response = answered(7, "a".into(), Err(error));
            let result = response.result.unwrap();
            assert_eq!((response.sequence, result.id.as_str()), (7, "a"));
            result.error.unwrap()
        };
        let odd = error(ApiError::field("image.id", "is odd"));
        assert_eq!(odd.code, tonic::Code::InvalidArgument as i32);
        assert!(missing_collection(&odd, "c").is_none() && maybe_stored(&odd).is_none());
        let missing = missing_collection(&error(unknown_collection("c")), "c").unwrap();
        assert_eq!(missing.reason, Reason::CollectionNotFound);
        let unknown = error(ApiError::new(Reason::OutcomeUnknown, "its leader is gone"));
        assert_eq!(maybe_stored(&unknown), Some(Reason::OutcomeUnknown));
    }
}
