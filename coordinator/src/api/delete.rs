//! Deletes images by id.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use omma_common::error::ApiError;
use omma_common::ids::{GroupId, METADATA_GROUP};
use omma_common::retry::Backoff;
use omma_common::session::Session;
use omma_proto::internal::v1 as node;
use omma_proto::v1 as pb;

use super::request_id::WriteId;
use super::validate;
use crate::access::may_have_taken_effect;
use crate::cluster_map::Collection;
use crate::context::Context;
use crate::router::{call_leader, outcome_unknown, slots_moved};

pub(super) async fn delete_images(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::DeleteImagesRequest>,
) -> Result<pb::DeleteImagesResponse, ApiError> {
    validate::image_ids(&request.ids)?;
    let write = WriteId::new(&context, &request.collection, &request.request_id)?;
    let mut pending = request.ids.clone();
    pending.sort_unstable();
    pending.dedup();
    validate::etags(&request.if_match, &pending)?;
    let (cluster, deadline) = (context.cluster(), context.deadline);
    let (mut deleted_count, mut session, mut maybe_applied) = (0, Session::default(), false);
    let mut backoff = Backoff::in_cluster();
    while !pending.is_empty() {
        let map = cluster.map().await?;
        let mut by_group: BTreeMap<GroupId, Vec<String>> = BTreeMap::new();
        for id in std::mem::take(&mut pending) {
            by_group.entry(map.group_of(&id)).or_default().push(id);
        }
        let calls = by_group.iter().map(|(&group, ids)| {
            let (header, request_id) = (Some(write.header(&collection, group)), write.request_id.clone());
            let if_match = ids.iter().filter_map(|id| Some((id.clone(), request.if_match.get(id)?.clone()))).collect();
            let request = node::DeleteImagesRequest { header, ids: ids.clone(), request_id, if_match };
            call_leader(cluster, group, deadline, request)
        });
        let answers = join_all(calls).await;
        session.require(METADATA_GROUP, map.epoch);
        let moved = answers.iter().any(|answer| answer.as_ref().is_err_and(slots_moved));
        // The refusal of one group says nothing about what others have deleted or may still delete.
        let unknown = |error: &ApiError| may_have_taken_effect(error.reason);
        maybe_applied |= answers.iter().any(|answer| answer.as_ref().err().is_none_or(unknown));
        let again = moved && cluster.wait_for_new_map(&mut backoff, deadline).await;
        for ((group, ids), answer) in by_group.into_iter().zip(answers) {
            match answer {
                Ok(answer) => {
                    deleted_count += answer.deleted_count;
                    session.require(group, answer.applied_index);
                }
                Err(error) if again && slots_moved(&error) => pending.extend(ids),
                Err(error) if maybe_applied && !unknown(&error) => return Err(outcome_unknown(error)),
                Err(error) => return Err(error),
            }
        }
    }
    let (session_token, collection_uid) = (Some(session.to_token()), collection.entry.uid);
    Ok(pb::DeleteImagesResponse { deleted_count, session_token, collection_uid })
}
