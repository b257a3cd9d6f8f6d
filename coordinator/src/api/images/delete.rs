//! Deletes images by ID.

use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;

use futures::future::join_all;
use omma_common::error::ApiError;
use omma_common::ids::METADATA_GROUP;
use omma_common::session::Session;
use omma_proto::internal::v1 as node;
use omma_proto::v1 as pb;

use crate::access::may_have_taken_effect;
use crate::api::rpc::request_id::WriteId;
use crate::cluster_map::{ClusterMap, Collection, send_to_leader};
use crate::context::Context;
use crate::router::moves::{ANY_EPOCH, Round, follow_moves, partition_by_group};
use crate::router::{is_slots_moved_error, to_outcome_unknown};
use crate::validate;

pub(crate) async fn delete_images(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::DeleteImagesRequest>,
) -> Result<pb::DeleteImagesResponse, ApiError> {
    validate::image_ids(&request.ids)?;
    let write_id = WriteId::new(&context, &request.collection, &request.request_id)?;
    let mut pending = request.ids.clone();
    pending.sort_unstable();
    pending.dedup();
    validate::etags(&request.if_match, &pending)?;

    let context = &context;
    let collection = &collection;
    let request = &request;
    let write_id = &write_id;
    let send = |map: Arc<ClusterMap>, pending| {
        join_all(
            partition_by_group(&map, pending, String::as_str)
                .into_iter()
                .map(|(group, ids)| async move {
                    let header = Some(write_id.request_header(collection, group));
                    let request_id = write_id.request_id.clone();
                    let if_match = ids
                        .iter()
                        .filter_map(|id| Some((id.clone(), request.if_match.get(id)?.clone())))
                        .collect();
                    let request = node::DeleteImagesRequest {
                        header,
                        ids: ids.clone(),
                        request_id,
                        if_match,
                    };
                    let result = send_to_leader(context.cluster(), group, context.deadline, request).await;
                    ((group, ids), result)
                }),
        )
    };

    let mut deleted_count = 0;
    let mut session = Session::default();
    let mut maybe_applied = false;
    let mut collection_uid = collection.entry.uid;
    follow_moves(context, ANY_EPOCH, pending, send, |round| {
        let Round {
            results,
            epoch,
            should_retry,
        } = round;
        session.require(METADATA_GROUP, epoch);
        // If one group fails, others may have deleted their images, or may still do so.
        let is_ambiguous = |error: &ApiError| may_have_taken_effect(error.reason);
        maybe_applied |= results.iter().any(|(_, response)| match response {
            Ok(_) => true,
            Err(error) => is_ambiguous(error),
        });

        let mut pending = Vec::new();
        for ((group, ids), response) in results {
            match response {
                Ok(response) => {
                    deleted_count += response.deleted_count;
                    // The UIDs differ if this is a retry and the alias has been switched since the first attempt. In
                    // that case, report the collection of the first attempt.
                    if response.collection_uid != collection.entry.uid {
                        collection_uid = response.collection_uid;
                    }
                    session.require(group, response.applied_index);
                }
                Err(error) if should_retry && is_slots_moved_error(&error) => pending.extend(ids),
                Err(error) if maybe_applied && !is_ambiguous(&error) => return Break(Err(to_outcome_unknown(error))),
                Err(error) => return Break(Err(error)),
            }
        }
        if should_retry { Continue(pending) } else { Break(Ok(())) }
    })
    .await?;

    Ok(pb::DeleteImagesResponse {
        deleted_count,
        session_token: Some(session.to_token()),
        collection_uid,
    })
}
