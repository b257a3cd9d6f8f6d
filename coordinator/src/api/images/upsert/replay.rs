//! Handles an upsert or an attribute update that fails validation but may be a retry.
//!
//! A request can become invalid after its first attempt has succeeded, for example if a field is dropped. The retry
//! must then get the results of the first attempt, which the shard groups have saved, instead of a validation error.
//! *Replaying* an upsert means looking up these saved results.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use omma_common::error::ApiError;
use omma_nodes::cluster_map::{ClusterMap, Collection, send_to_leader};
use omma_proto::v1::{self as pb, WriteResult};
use omma_proto_internal::v1 as node;
use omma_validate as validate;

use super::repeats::split_into_passes;
use super::{GroupBatch, ImageWrite, assign_parts, merge_batch_results, request_id_for_part, split_into_batches};
use crate::api::rpc::request_id::WriteId;
use crate::context::Context;
use crate::router::moves::{ANY_EPOCH, retry_if_moved};

/// How long to wait for the shard groups. It is long enough for a leader election, but no longer, because most of these
/// requests are not retries but simply invalid.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of batches that are looked up at a time. A request that repeats an ID can have hundreds.
const MAX_CONCURRENT_LOOKUPS: usize = 32;

/// Returns the saved results of the `images` that an earlier attempt wrote, and `rejection` for the others. Fails with
/// `rejection` if none were written.
pub(crate) async fn replay_or_reject(
    context: &Context,
    collection: &Collection,
    images: &[impl ImageWrite],
    write_id: &WriteId,
    rejection: ApiError,
) -> Result<pb::UpsertImagesResponse, ApiError> {
    // There can be no saved results if the request has no request ID, or if an image ID is invalid. Image digests are
    // only computed for requests with a request ID, so their absence shows that the client sent none.
    let has_digests = write_id.image_digests.len() == images.len();
    if !has_digests || images.iter().any(|image| validate::image_id("id", image.id()).is_err()) {
        return Err(rejection);
    }

    let context = &context.with_deadline(
        context
            .deadline
            .capped_at(REPLAY_TIMEOUT.min(context.deadline.remaining() / 2)),
    );
    let replay_batch = |batch: GroupBatch| async move {
        let request = node::ReplayUpsertRequest {
            header: Some(write_id.request_header(collection, batch.group)),
            records: batch
                .positions
                .iter()
                .map(|position| images[*position].replay_record(&write_id.image_digests[*position]))
                .collect(),
            request_id: request_id_for_part(&write_id.request_id, batch.part),
            client: context.client.0,
        };
        send_to_leader(context.cluster(), batch.group, context.deadline, request)
            .await
            .map(|response| (batch, response))
    };
    let parts = &assign_parts(images, &split_into_passes(images));
    let replay_all = |map: Arc<ClusterMap>| async move {
        let positions: Vec<_> = (0..images.len()).collect();
        let replay_requests: Vec<_> = split_into_batches(&map, images, parts, &positions)
            .into_iter()
            .map(replay_batch)
            .collect();
        let lookups = stream::iter(replay_requests).buffer_unordered(MAX_CONCURRENT_LOOKUPS);
        Ok((map.epoch, lookups.try_collect::<Vec<_>>().await?))
    };
    // Retry if resharding moves the images to other groups. Treat any other failure as if no results were saved.
    let (epoch, responses) = Box::pin(retry_if_moved(context, ANY_EPOCH, replay_all))
        .await
        .unwrap_or_default();
    if responses.iter().all(|(_, response)| response.results.is_empty()) {
        return Err(rejection);
    }

    // The error is now reported per image. Remove its list of invalid request fields, whose paths (such as
    // `images[2].id`) refer to the whole request.
    let error = ApiError {
        fields: Vec::new(),
        ..rejection
    };
    let rejected_result = WriteResult {
        error: Some(error.to_rpc_status()),
        ..Default::default()
    };
    let fill_in_rejections = |(batch, mut replay): (GroupBatch, node::ReplayUpsertResponse)| {
        let results = (0..batch.positions.len() as u32).map(|position| {
            replay
                .results
                .remove(&position)
                .unwrap_or_else(|| rejected_result.clone())
        });
        (
            batch,
            Ok(node::UpsertImagesResponse {
                results: results.collect(),
                applied_index: replay.applied_index,
            }),
        )
    };
    merge_batch_results(images, responses.into_iter().map(fill_in_rejections).collect(), epoch)
}
