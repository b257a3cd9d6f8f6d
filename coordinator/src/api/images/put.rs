//! Puts images: one internal call per shard group and part, all at once. Each call is repeated with
//! the same request id until its outcome is known.

pub(super) mod refused;

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use futures::future::join_all;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::{GroupId, METADATA_GROUP};
use omma_common::limits::MAX_REQUEST_ID_BYTES;
use omma_common::session::Session;
use omma_proto::internal::v1 as node;
use omma_proto::v1::{self as pb, NewImage, WriteResult};
use prost::Message;

use crate::access::Role;
use crate::api::call::request_id::WriteId;
use crate::cluster_map::{ClusterMap, Collection, send_to_leader};
use crate::context::Context;
use crate::error::with_field_path;
use crate::router::moves::{Round, follow_moves};
use crate::router::{outcome_unknown, slots_moved};
use crate::validate;

/// Most images of one internal call.
const MAX_CHUNK_IMAGES: usize = 256;
/// Most bytes of one internal call: less than a message, which has other fields too. A single image may be larger.
const MAX_CHUNK_BYTES: usize = 24 << 20;

pub(crate) async fn upsert_images(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::UpsertImagesRequest>,
) -> Result<pb::UpsertImagesResponse, ApiError> {
    let limits = &context.coordinator.limits;
    validate::image_count(&request.images, limits)?;
    let write = WriteId::of_put(&context, &request.collection, &request.request_id, &request.images).await?;
    let mut images = request.images.clone();
    let mut put = match validate::images(&mut images, &collection, limits) {
        Ok(()) => put(&context, &collection, &images, &write).await?,
        Err(rejection) => refused::unless_repeated(&context, &collection, &request.images, &write, rejection).await?,
    };
    for (i, result) in put.results.iter_mut().enumerate() {
        result.error = result
            .error
            .take()
            .map(|error| with_field_path(error, &format!("images[{i}]")));
    }
    let errors = put.results.iter().map(|result| result.error.as_ref());
    context
        .delay_rejected_items(images.iter().map(Message::encoded_len).zip(errors))
        .await;
    Ok(put)
}

/// Puts validated images. The failure of an image is in its result; the call fails only if no group answered.
pub(crate) async fn put(
    context: &Context,
    collection: &Collection,
    images: &[NewImage],
    write: &WriteId,
) -> Result<pb::UpsertImagesResponse, ApiError> {
    if images.iter().any(|image| image.find_duplicates) {
        context.caller.check_role(Role::Read)?;
    }
    scatter(context, collection, images, write, |images| node::UpsertImagesRequest {
        images,
        ..Default::default()
    })
    .await
}

/// A write of one image.
pub(super) trait OfImage: Message + Clone {
    fn id(&self) -> &str;
}

impl OfImage for NewImage {
    fn id(&self) -> &str {
        &self.id
    }
}

/// Sends each write to its group, in the request that `request_of` begins.
pub(super) async fn scatter<W: OfImage>(
    context: &Context,
    collection: &Collection,
    images: &[W],
    write: &WriteId,
    request_of: impl Fn(Vec<W>) -> node::UpsertImagesRequest + Copy,
) -> Result<pb::UpsertImagesResponse, ApiError> {
    let cluster = context.cluster();
    let deadline = context.deadline;
    let send = |map: Arc<ClusterMap>, pending: Vec<usize>| async move {
        let chunks = chunks(&map, images, &pending);
        let responses = join_all(chunks.iter().map(|chunk| {
            let request = node::UpsertImagesRequest {
                header: Some(write.header(collection, chunk.group)),
                intents: chunk
                    .positions
                    .iter()
                    .filter_map(|position| write.intents.get(*position).cloned())
                    .collect(),
                request_id: part_id(&write.request_id, chunk.part),
                client: context.client.0,
                ..request_of(
                    chunk
                        .positions
                        .iter()
                        .map(|position| images[*position].clone())
                        .collect(),
                )
            };
            send_to_leader(cluster, chunk.group, deadline, request)
        }))
        .await;
        chunks.into_iter().zip(responses).collect::<Vec<_>>()
    };
    let mut ended = Vec::new();
    let mut maybe_applied = false;
    let epoch = follow_moves(
        context,
        0,
        (0..images.len()).collect(),
        send,
        |Round {
             responses,
             epoch,
             again,
         }| {
            let mut pending = Vec::new();
            for (chunk, response) in responses {
                match response {
                    Err(error) if again && slots_moved(&error) => {
                        maybe_applied |= error.reason == Reason::OutcomeUnknown;
                        pending.extend(chunk.positions);
                    }
                    response => ended.push((
                        chunk,
                        response.map_err(|e| if maybe_applied { outcome_unknown(e) } else { e }),
                    )),
                }
            }
            pending.sort_unstable();
            if again {
                ControlFlow::Continue(pending)
            } else {
                ControlFlow::Break(Ok(epoch))
            }
        },
    )
    .await?;
    merge_upsert(images, ended, epoch)
}

/// One internal call, with the positions of its images in the request.
#[derive(Debug, PartialEq, Eq)]
struct GroupBatch {
    group: GroupId,
    part: usize,
    positions: Vec<usize>,
}

/// Splits a put into parts within the limits, in the order of the request. Then splits the `pending` images of each
/// part by group. An image's part does not depend on the map, so that it keeps its request id while slots move.
fn chunks(map: &ClusterMap, images: &[impl OfImage], pending: &[usize]) -> Vec<GroupBatch> {
    let mut chunks: BTreeMap<(usize, GroupId), Vec<usize>> = BTreeMap::new();
    let mut part = 0;
    let mut count = 0;
    let mut size = 0;
    let mut pending = pending.iter().peekable();
    for (position, image) in images.iter().enumerate() {
        let bytes = image.encoded_len();
        if count > 0 && (count == MAX_CHUNK_IMAGES || size + bytes > MAX_CHUNK_BYTES) {
            (part, count, size) = (part + 1, 0, 0);
        }
        (count, size) = (count + 1, size + bytes);
        if pending.next_if(|next| **next == position).is_some() {
            chunks
                .entry((part, map.group_of(image.id())))
                .or_default()
                .push(position);
        }
    }
    chunks
        .into_iter()
        .map(|((part, group), positions)| GroupBatch { group, part, positions })
        .collect()
}

/// The request id of one part of a write. The parts of one group are different commands and need different ids, which
/// must be the same in every retry.
fn part_id(request_id: &str, part: usize) -> String {
    if part == 0 {
        return request_id.to_owned();
    }
    let mut hash = blake3::Hasher::new();
    hash.update(&(part as u64).to_le_bytes()).update(request_id.as_bytes());
    let mut id = hash.finalize().to_hex().to_string();
    id.truncate(MAX_REQUEST_ID_BYTES);
    id
}

/// Merges the answers in the order of the request. `epoch` is that of the latest map.
fn merge_upsert(
    images: &[impl OfImage],
    responses: Vec<(GroupBatch, Result<node::UpsertImagesResponse, ApiError>)>,
    epoch: u64,
) -> Result<pb::UpsertImagesResponse, ApiError> {
    let mut results: Vec<_> = images
        .iter()
        .map(|image| WriteResult {
            id: image.id().to_owned(),
            ..Default::default()
        })
        .collect();
    let mut session = Session::default();
    session.require(METADATA_GROUP, epoch);
    let mut any = false;
    let mut failure = None;
    for (GroupBatch { group, positions, .. }, response) in responses {
        let response = response.and_then(|response| match (positions.len(), response.results.len()) {
            (sent, got) if sent == got => Ok(response),
            (sent, got) => {
                let text = format!("shard group {group} gave {got} answers to {sent} images");
                Err(ApiError::new(Reason::Internal, text))
            }
        });
        match response {
            Ok(response) => {
                any = true;
                session.require(group, response.applied_index);
                for (position, result) in positions.into_iter().zip(response.results) {
                    results[position] = WriteResult {
                        id: std::mem::take(&mut results[position].id),
                        ..result
                    };
                }
            }
            // The collection is deleted in all groups.
            Err(error) if error.reason == Reason::CollectionNotFound => return Err(error),
            Err(error) => {
                let status = error.to_rpc_status();
                positions
                    .into_iter()
                    .for_each(|position| results[position].error = Some(status.clone()));
                // One group that may have stored images decides what is known of the whole request.
                if failure.is_none() || error.reason == Reason::OutcomeUnknown {
                    failure = Some(error);
                }
            }
        }
    }
    match failure {
        Some(error) if !any => Err(error),
        _ => Ok(pb::UpsertImagesResponse {
            results,
            session_token: Some(session.to_token()),
        }),
    }
}

#[cfg(test)]
mod tests;
