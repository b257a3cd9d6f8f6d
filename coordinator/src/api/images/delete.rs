//! Deletes images by ID.
//!
//! Each ID hashes to a slot, and is sent to the shard group that owns the slot. If resharding has moved the slot to
//! another group, the ID is sent again in another round, with a newer cluster map.

use std::collections::BTreeMap;
use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;

use futures::future::join_all;
use omma_common::error::ApiError;
use omma_common::session::Session;
use omma_nodes::cluster_map::{ClusterMap, Collection, send_to_leader};
use omma_nodes::error::PARTIALLY_APPLIED_KEY;
use omma_proto::v1 as pb;
use omma_proto_internal::v1 as node;
use omma_validate as validate;

use crate::access::may_have_taken_effect;
use crate::api::rpc::request_id::WriteId;
use crate::context::Context;
use crate::router::moves::{ANY_EPOCH, Round, follow_moves, partition_by_group};
use crate::router::{is_slots_moved_error, to_outcome_unknown};

pub(crate) async fn delete_images(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::DeleteImagesRequest>,
) -> Result<pb::DeleteImagesResponse, ApiError> {
    validate::image_ids(&request.ids)?;
    let write_id = WriteId::new(&context, &request.collection, &request.request_id)?;
    let mut pending_ids = request.ids.clone();
    pending_ids.sort_unstable();
    pending_ids.dedup();
    validate::etags(&request.if_match, &pending_ids)?;
    validate::external_versions(&request.external_versions, &pending_ids)?;
    context.check_not_restoring(&collection).await?;

    let context = &context;
    let collection = &collection;
    let request = &request;
    let write_id = &write_id;
    let send = |map: Arc<ClusterMap>, pending_ids| {
        join_all(
            partition_by_group(&map, pending_ids, String::as_str)
                .into_iter()
                .map(|(group, ids)| async move {
                    let request = node::DeleteImagesRequest {
                        header: Some(write_id.request_header(collection, group)),
                        ids: ids.clone(),
                        request_id: write_id.request_id.clone(),
                        if_match: select_entries(&request.if_match, &ids),
                        external_versions: select_entries(&request.external_versions, &ids),
                        as_missing: request.as_missing,
                    };
                    let result = send_to_leader(context.cluster(), group, context.deadline, request).await;
                    ((group, ids), result)
                }),
        )
    };

    let mut deleted_count = 0;
    let mut stale_count = 0;
    let mut session = Session::default();
    let mut may_have_deleted = false;
    let mut collection_uid = collection.entry.uid;
    // `ANY_EPOCH`: the first round may use any version of the cluster map, however old.
    follow_moves(context, ANY_EPOCH, pending_ids, send, |round| {
        let Round {
            results,
            epoch,
            should_retry,
        } = round;
        // For read-your-writes consistency, a read with the session token must use a cluster map at least this new.
        session.record_cluster_map_epoch(epoch);
        // If one group fails, others may have deleted their images, or may still do so. The error must then say that
        // the outcome is unknown, rather than that nothing was deleted.
        let is_outcome_unknown = |error: &ApiError| may_have_taken_effect(error.reason);
        may_have_deleted |= results.iter().any(|(_, response)| match response {
            Ok(_) => true,
            Err(error) => is_outcome_unknown(error),
        });

        let mut pending_ids = Vec::new();
        for ((group, ids), response) in results {
            match response {
                Ok(response) => {
                    deleted_count += response.deleted_count;
                    stale_count += response.stale_count;
                    // If the client is retrying a request, the group returns its saved response. The request may name
                    // an alias that pointed to another collection back then. Report that original collection.
                    if response.collection_uid != collection.entry.uid {
                        collection_uid = response.collection_uid;
                    }
                    session.record_write(group, response.applied_index);
                }
                Err(error) if should_retry && is_slots_moved_error(&error) => pending_ids.extend(ids),
                Err(error) if may_have_deleted && !is_outcome_unknown(&error) => {
                    // A permanent error keeps its reason, so only this key tells the audit log that images may have
                    // been deleted.
                    let error = error.with_metadata(PARTIALLY_APPLIED_KEY, true);
                    return Break(Err(to_outcome_unknown(error)));
                }
                Err(error) => return Break(Err(error)),
            }
        }
        if should_retry {
            Continue(pending_ids)
        } else {
            Break(Ok(()))
        }
    })
    .await?;

    Ok(pb::DeleteImagesResponse {
        deleted_count,
        session_token: Some(session.to_token()),
        collection_uid,
        stale_count,
    })
}

/// Returns the entries of `values_by_id` that belong to one of `ids`.
fn select_entries<T: Clone>(values_by_id: &BTreeMap<String, T>, ids: &[String]) -> BTreeMap<String, T> {
    ids.iter()
        .filter_map(|id| Some((id.clone(), values_by_id.get(id)?.clone())))
        .collect()
}
