//! Deletes images by id or by filter.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use omma_client::filter::exists;
use omma_common::error::ApiError;
use omma_common::ids::{GroupId, METADATA_GROUP};
use omma_common::retry::Backoff;
use omma_common::session::Session;
use omma_proto::internal::v1 as node;
use omma_proto::v1 as pb;

use super::list::count;
use super::{filter, request_id_or_new, validate};
use crate::access::may_have_taken_effect;
use crate::cluster_map::Collection;
use crate::context::Context;
use crate::router::{GroupReader, call_leader, outcome_unknown, slots_moved};
use crate::scatter::freshness::Freshness;

pub(super) async fn delete_images(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::DeleteImagesRequest>,
) -> Result<pb::DeleteImagesResponse, ApiError> {
    validate::image_ids(&request.ids, &context.coordinator.limits)?;
    validate::request_id(&request.request_id)?;
    let mut pending = request.ids.clone();
    pending.sort_unstable();
    pending.dedup();
    let (collection, request_id) = (&collection, &request_id_or_new(&request.request_id));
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
            let target = Some(collection.target(group));
            let request = node::DeleteImagesRequest { target, ids: ids.clone(), request_id: request_id.clone() };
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
    Ok(pb::DeleteImagesResponse { deleted_count, session_token: Some(session.to_token()) })
}

pub(super) async fn delete_matching_images(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::DeleteMatchingImagesRequest>,
) -> Result<pb::DeleteMatchingImagesResponse, ApiError> {
    let missing = || ApiError::field("filter", "must be set: to delete all images, delete the collection");
    let wanted = request.filter.as_ref().ok_or_else(missing)?;
    filter::check("filter", Some(wanted))?;
    if !request.allow_unknown_attributes {
        check_negated(&context, &collection, wanted).await?;
    }
    // The remaining time is for the count.
    let deadline = context.deadline.within(context.deadline.left().mul_f64(0.8));
    let (deleted_count, session) = delete_matching(&context.with_deadline(deadline), &collection, wanted).await?;
    let session_token = Some(session.to_token());
    let freshness = Freshness { consistency: pb::Consistency::Linearizable, session };
    let reader = GroupReader { context: &context, collection: &collection, freshness: &freshness };
    let remaining_count = count(reader, Some(wanted), &[], 0).await?.image_count;
    Ok(pb::DeleteMatchingImagesResponse { deleted_count, remaining_count, session_token })
}

/// Refuses a filter that holds because no image has an attribute: its name is probably misspelt.
async fn check_negated(context: &Context, collection: &Collection, wanted: &pb::Filter) -> Result<(), ApiError> {
    let freshness = Freshness { consistency: pb::Consistency::Linearizable, session: Session::default() };
    let count = async |wanted: &pb::Filter| {
        Ok::<_, ApiError>(
            count(GroupReader { context, collection, freshness: &freshness }, Some(wanted), &[], 0).await?.image_count,
        )
    };
    for attribute in filter::negated_attributes(wanted) {
        if count(&exists(attribute)).await? > 0 || count(wanted).await? == 0 {
            continue;
        }
        let problem = format!(
            "negates a condition on {attribute:?}, which no image has, so that it holds for all images: correct the \
             name, or leave the condition out"
        );
        return Err(ApiError::field("filter", problem).with("attribute", attribute));
    }
    Ok(())
}

/// Deletes images that satisfy a filter while there is time. Returns their number.
async fn delete_matching(
    context: &Context,
    collection: &Collection,
    filter: &pb::Filter,
) -> Result<(u64, Session), ApiError> {
    let (cluster, deadline) = (context.cluster(), context.deadline);
    let map = cluster.map().await?;
    let groups = map.groups.iter().filter(|(_, shard_group)| !shard_group.slots.is_empty());
    let calls = groups.map(|(&group, _)| async move {
        let (target, client) = (Some(collection.target(group)), context.client.0);
        let request = node::DeleteMatchingRequest { target, filter: Some(filter.clone()), client };
        (group, call_leader(cluster, group, deadline, request).await)
    });
    let (mut deleted, mut session, mut failed) = (0, Session::default(), None::<ApiError>);
    for (group, answer) in join_all(calls).await {
        match answer {
            Ok(answer) => {
                deleted += u64::from(answer.deleted_count);
                session.require(group, answer.applied_index);
            }
            // A refusal must not hide that another group may have deleted.
            Err(error) => failed = failed.filter(|other| may_have_taken_effect(other.reason)).or(Some(error)),
        }
    }
    // What others deleted must be counted: the images of the group that failed remain, so that the caller asks again.
    if let Some(error) = failed.filter(|_| deleted == 0) {
        return Err(error);
    }
    session.require(METADATA_GROUP, map.epoch);
    Ok((deleted, session))
}
