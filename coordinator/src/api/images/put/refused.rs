//! A put that does not fit its collection may be the retry of one that did, before a field was dropped or an alias was
//! switched.

use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use omma_common::error::ApiError;
use omma_common::schema::image::outline;
use omma_proto::internal::v1 as node;
use omma_proto::v1::{self as pb, NewImage, WriteResult};

use super::{GroupBatch, chunks, merge_upsert, part_id};
use crate::api::call::request_id::WriteId;
use crate::cluster_map::{ClusterMap, Collection, send_to_leader};
use crate::context::Context;
use crate::router::moves::retry_if_moved;
use crate::validate;

/// Longest wait for the shard groups. It covers an election; most such requests are simply wrong.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Fails with the `rejection`, unless an earlier try has written some of the `images`. Then only the others get it.
pub(crate) async fn unless_repeated(
    context: &Context,
    collection: &Collection,
    images: &[NewImage],
    write: &WriteId,
    rejection: ApiError,
) -> Result<pb::UpsertImagesResponse, ApiError> {
    if write.intents.len() != images.len() || images.iter().any(|image| validate::image_id("id", &image.id).is_err()) {
        return Err(rejection);
    }
    let context = &context.with_deadline(context.deadline.within(TIMEOUT.min(context.deadline.left() / 2)));
    let ask = |chunk: GroupBatch| async move {
        let request = node::ReplayUpsertRequest {
            header: Some(write.header(collection, chunk.group)),
            records: chunk
                .positions
                .iter()
                .map(|at| outline(&images[*at], &write.intents[*at]))
                .collect(),
            request_id: part_id(&write.request_id, chunk.part),
            client: context.client.0,
        };
        send_to_leader(context.cluster(), chunk.group, context.deadline, request)
            .await
            .map(|response| (chunk, response))
    };
    let ask_all = |map: Arc<ClusterMap>| async move {
        let calls: Vec<_> = chunks(&map, images, &0..images.len().collect::<Vec<_>>())
            .into_iter()
            .map(ask)
            .collect();
        Ok((map.epoch, try_join_all(calls).await?))
    };
    let (epoch, responses) = Box::pin(retry_if_moved(context, 0, ask_all)).await.unwrap_or_default();
    if responses.iter().all(|(_, response)| response.results.is_empty()) {
        return Err(rejection);
    }
    // Its fields have paths in the whole request, and not in one image.
    let refused = WriteResult {
        error: Some(
            ApiError {
                fields: Vec::new(),
                ..rejection
            }
            .to_rpc_status(),
        ),
        ..Default::default()
    };
    let complete = |(chunk, mut known): (GroupBatch, node::ReplayUpsertResponse)| {
        let results =
            (0..chunk.positions.len() as u32).map(|at| known.results.remove(&at).unwrap_or_else(|| refused.clone()));
        (
            chunk,
            Ok(node::UpsertImagesResponse {
                results: results.collect(),
                applied_index: known.applied_index,
            }),
        )
    };
    merge_upsert(images, responses.into_iter().map(complete).collect(), epoch)
}
