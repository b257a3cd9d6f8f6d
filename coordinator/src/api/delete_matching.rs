//! Deletes images by filter.
//!
//! Such a call is many commands in each shard group, so no group can tell whether it is a retry. The metadata group notes
//! its request id before anything is deleted, and its counts afterwards.

use std::sync::Arc;

use futures::future::join_all;
use omma_common::error::ApiError;
use omma_common::filter::exists;
use omma_common::ids::METADATA_GROUP;
use omma_common::session::Session;
use omma_proto::internal::v1::{self as node, RememberRequest};
use omma_proto::v1 as pb;

use super::list::count;
use super::propose::note;
use super::request_id::identity;
use super::{filter, unknown_attributes};
use crate::access::{Scope, may_have_taken_effect};
use crate::cluster_map::{ClusterMap, Collection};
use crate::context::Context;
use crate::router::moves::repeat_if_moved;
use crate::router::{GroupReader, call_leader};
use crate::scatter::freshness::Freshness;

pub(super) async fn delete_matching_images(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::DeleteMatchingImagesRequest>,
) -> Result<pb::DeleteMatchingImagesResponse, ApiError> {
    let missing = || ApiError::field("filter", "must be set: to delete all images, delete the collection");
    let wanted = &filter::read("filter", request.filter.as_ref())?.ok_or_else(missing)?;
    let identity = Some(identity(&context, &*request, &request.request_id)?).filter(|_| !request.request_id.is_empty());
    if !request.allow_unknown_attributes {
        check_negated(&context, &collection, wanted).await?;
    }
    let Some(identity) = identity else { return delete(&context, &collection, wanted, false).await };
    let begun = RememberRequest { collection_uid: collection.entry.uid, ..Default::default() };
    if let Some(first) = note(&context, &identity, begun).await? {
        let collection = context.collection(Scope::Pinned(&request.collection, first.collection_uid)).await?;
        let now = delete(&context, &collection, wanted, true).await?;
        let Some(deleted_count) = first.deleted_count else { return Ok(now) };
        return Ok(pb::DeleteMatchingImagesResponse { deleted_count, remaining_count: first.remaining_count, ..now });
    }
    let answer = delete(&context, &collection, wanted, false).await?;
    let (deleted_count, remaining_count) = (Some(answer.deleted_count), answer.remaining_count);
    // The caller must get the counts, even if a retry will not.
    let briefly = context.with_deadline(context.deadline.within(context.deadline.left() / 2));
    if let Err(error) = note(&briefly, &identity, RememberRequest { deleted_count, remaining_count, ..begun }).await {
        tracing::debug!(%error, "the counts of a deletion were not noted");
    }
    Ok(answer)
}

/// Refuses a filter that holds because no image has an attribute: its name is probably misspelt.
async fn check_negated(context: &Context, collection: &Collection, wanted: &pb::Filter) -> Result<(), ApiError> {
    let freshness = Freshness { consistency: pb::Consistency::Linearizable, session: Session::default() };
    let count = async |wanted: &pb::Filter| {
        Ok::<_, ApiError>(
            count(GroupReader { context, collection, freshness: &freshness }, Some(wanted), &[], 0).await?.image_count,
        )
    };
    for attribute in filter::attributes(wanted, true) {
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

/// Deletes images that satisfy a filter while there is time, and counts those that remain. A `dry_run` only counts.
async fn delete(
    context: &Context,
    collection: &Collection,
    filter: &pb::Filter,
    dry_run: bool,
) -> Result<pb::DeleteMatchingImagesResponse, ApiError> {
    // The remaining time is for the count.
    let deleting = context.with_deadline(context.deadline.within(context.deadline.left().mul_f64(0.8)));
    let send = |map| delete_in_groups(&deleting, map, collection, filter, dry_run);
    let (deleted_count, session) = repeat_if_moved(&deleting, 0, send).await?;
    let (session_token, collection_uid) = (Some(session.to_token()), collection.entry.uid);
    let freshness = Freshness { consistency: pb::Consistency::Linearizable, session };
    let reader = GroupReader { context, collection, freshness: &freshness };
    let remaining_count = count(reader, Some(filter), &[], 0).await?.image_count;
    let unmet = Some(filter).filter(|_| deleted_count + remaining_count == 0);
    let unknown_attributes = unknown_attributes::find(reader, unmet.as_slice()).await;
    Ok(pb::DeleteMatchingImagesResponse {
        deleted_count,
        remaining_count,
        session_token,
        collection_uid,
        unknown_attributes,
    })
}

/// Asks each group once. Returns the number of deleted images.
async fn delete_in_groups(
    context: &Context,
    map: Arc<ClusterMap>,
    collection: &Collection,
    filter: &pb::Filter,
    dry_run: bool,
) -> Result<(u64, Session), ApiError> {
    let (cluster, deadline) = (context.cluster(), context.deadline);
    let groups = map.groups.iter().filter(|(_, shard_group)| !shard_group.slots.is_empty());
    let calls = groups.map(|(&group, _)| async move {
        let (header, client) = (Some(collection.header(group)), context.client.0);
        let request = node::DeleteMatchingRequest { header, filter: Some(filter.clone()), client, dry_run };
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
