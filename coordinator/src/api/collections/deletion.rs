//! Handlers that delete, undelete and purge collections. Deleting and undeleting only change the metadata. A purge also
//! drops the collection's images in every shard group.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use futures::future::{join_all, try_join_all};
use omma_common::error::{ApiError, Reason};
use omma_common::ids::GroupId;
use omma_nodes::cluster_map::RetainedCollection;
use omma_nodes::cluster_map::{Collection, send_to_leader};
use omma_proto::v1 as pb;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{self as node, MetadataRejection};
use omma_validate as validate;

use super::manage;
use crate::access::Caller;
use crate::api::rpc::propose::{propose, refresh_cluster_map};
use crate::api::rpc::rejections::{collection_error, creation_error};
use crate::api::rpc::request_id::build_idempotency_key;
use crate::context::Context;

/// How long a deletion waits for a shard node to learn of it. This is longer than the interval at which coordinators
/// poll the metadata, so after this time they no longer send requests for the collection.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(2);
/// A UID that no collection has.
const UNUSED_UID: u64 = u64::MAX;

pub(crate) async fn delete(
    context: Context,
    request: pb::DeleteCollectionRequest,
) -> Result<pb::DeleteCollectionResponse, ApiError> {
    let idempotency_key = build_idempotency_key(&context, &request, &request.request_id)?;
    let name = &request.collection;
    validate::resource_name("collection", name)?;

    let cluster_id = context.cluster().map().await?.cluster_id.clone();
    let deletion = Box::pin(build_deletion(&context, &request)).await;
    let command = Command::DeleteCollection(deletion.clone());
    let applied = match propose(&context, Some(&idempotency_key), command).await? {
        Ok(applied) => applied,
        Err(MetadataRejection::HasAlias) => return Err(has_alias_error(&context, name).await),
        Err(rejection) => return Err(collection_error(rejection, name)),
    };
    // A retry uses the purge time of the first attempt, whose coordinator may have had another retention period.
    let purge_time = match applied.original_command {
        Some(Command::DeleteCollection(first_attempt)) => first_attempt.purge_time,
        _ => deletion.purge_time,
    };

    let uid = applied.collection.uid;
    match purge_time {
        Some(_) => wait_for_shard_nodes(&context).await?,
        None => drop_in_all_groups(&context, cluster_id, applied.collection).await?,
    }
    Ok(pb::DeleteCollectionResponse { uid, purge_time })
}

async fn build_deletion(context: &Context, request: &pb::DeleteCollectionRequest) -> node::DeleteCollection {
    let now = SystemTime::now();
    let mut deletion = node::DeleteCollection {
        name: request.collection.clone(),
        time: Some(now.into()),
        delete_unused_models: context.caller.has_all_collections(),
        deleted_by: context.caller.identity().unwrap_or_default(),
        ..Default::default()
    };
    let retention = context.coordinator.limits.deleted_collection_retention;
    if request.purge || retention.is_zero() {
        return deletion;
    }
    deletion.purge_time = Some((now + retention).into());

    // The size only helps users to recognize the collection later, so the deletion does not depend on it.
    let get_request = pb::GetCollectionRequest {
        collection: request.collection.clone(),
    };
    if let Ok(response) = manage::get(context.clone(), get_request).await
        && let Some(collection) = response.collection
    {
        deletion.image_count = collection.image_count;
        deletion.memory_bytes = collection.memory_bytes;
    }
    deletion
}

/// Waits until every shard node has the current metadata, or for [`PROPAGATION_TIMEOUT`]. The nodes then reject
/// requests for the deleted collection, even from coordinators whose cluster map is stale.
async fn wait_for_shard_nodes(context: &Context) -> Result<(), ApiError> {
    let cluster = context.cluster();
    let map = cluster.fresh_map(context.deadline).await?;
    let min_version = map.version;
    let deadline = context.deadline.capped_at(PROPAGATION_TIMEOUT);

    let serving_read_replicas = map
        .read_replicas
        .values()
        .filter(|node| map.replica_count(node.node_id) > 0);
    let shard_nodes: Vec<_> = map.nodes.values().chain(serving_read_replicas).collect();
    let confirmations = shard_nodes.into_iter().map(|shard_node| async move {
        // With this `known_version`, the response omits the metadata.
        let request = node::GetMetadataRequest {
            min_version,
            known_version: u64::MAX,
            ..Default::default()
        };
        let client = cluster.nodes.get(&shard_node.address).ok()?;
        client.send(deadline, request).await.ok()
    });
    if join_all(confirmations).await.iter().any(Option::is_none) {
        tokio::time::sleep(deadline.remaining()).await;
    }
    Ok(())
}

/// Returns the error for a collection that cannot be deleted because it has an alias.
async fn has_alias_error(context: &Context, name: &str) -> ApiError {
    // The map is only needed to name the alias in the message.
    refresh_cluster_map(context).await;
    let map = context.cluster().cached_map();
    let alias = map.and_then(|map| {
        let (alias, _) = map.aliases.iter().find(|(_, collection)| *collection == name)?;
        Some(alias.clone())
    });
    let alias = alias.unwrap_or_default();

    let message = format!(
        "collection {name:?} has the alias {alias:?}: switch the alias to another collection, or delete it first"
    );
    ApiError::new(Reason::CollectionInUse, message)
        .with_metadata("collection", name)
        .with_metadata("alias", alias)
}

/// Returns whether `caller` may list, undelete and purge a deleted collection. Access to its name is not enough,
/// because the name may since have been given to somebody else.
fn may_manage(caller: &Caller, retained: &RetainedCollection) -> bool {
    let is_owner = caller.tenant.as_ref() == Some(&retained.description.tenant)
        || caller.identity().as_ref() == Some(&retained.deleted_by);
    caller.has_all_collections() || (is_owner && caller.can_access(&retained.description.name))
}

/// Returns the deleted collections that the caller may manage.
async fn read_deleted(context: &Context) -> Result<Vec<pb::DeletedCollection>, ApiError> {
    let map = context.cluster().fresh_map(context.deadline).await?;
    let retained = map.deleted_collections.iter();
    let manageable = retained.filter(|retained| may_manage(&context.caller, retained));
    Ok(manageable.map(|retained| retained.description.clone()).collect())
}

pub(crate) async fn list(
    context: Context,
    _: pb::ListDeletedCollectionsRequest,
) -> Result<pb::ListDeletedCollectionsResponse, ApiError> {
    let collections = read_deleted(&context).await?;
    Ok(pb::ListDeletedCollectionsResponse { collections })
}

/// Selects the only deleted collection of the caller that has this `name`, and this `uid` unless that is 0.
async fn build_selector(context: &Context, name: &str, uid: u64) -> Result<node::DeletedCollectionSelector, ApiError> {
    validate::resource_name("collection", name)?;
    let mut matches = read_deleted(context).await?;
    matches.retain(|deleted| deleted.name == name && (uid == 0 || uid == deleted.uid));

    let selected_uid = match &matches[..] {
        // The command must still be proposed, because it may be a retry whose first attempt has succeeded.
        [] => UNUSED_UID,
        [deleted] => deleted.uid,
        _ => return Err(selection_error(MetadataRejection::AmbiguousName, name, uid)),
    };
    Ok(node::DeletedCollectionSelector {
        name: name.to_owned(),
        uid: selected_uid,
        tenant: None,
    })
}

/// Returns the error for a rejected command that selects a deleted collection by `name` and `uid`.
fn selection_error(rejection: MetadataRejection, name: &str, uid: u64) -> ApiError {
    match rejection {
        MetadataRejection::AmbiguousName => ApiError::invalid_field(
            "uid",
            format!(
                "is required, because several deleted collections have the name {name:?}: \
                 see `omma collection list --deleted`"
            ),
        ),
        MetadataRejection::CollectionNotFound => {
            let with_uid = if uid == 0 {
                String::new()
            } else {
                format!(" with the UID {uid}")
            };
            let message = format!(
                "there is no deleted collection {name:?}{with_uid}, or it has been purged, or it belongs to somebody \
                 else: ask an admin of all collections"
            );
            ApiError::new(Reason::DeletedCollectionNotFound, message).with_metadata("collection", name)
        }
        other => collection_error(other, name),
    }
}

pub(crate) async fn undelete(
    context: Context,
    request: pb::UndeleteCollectionRequest,
) -> Result<pb::UndeleteCollectionResponse, ApiError> {
    let idempotency_key = build_idempotency_key(&context, &request, &request.request_id)?;
    let selector = Some(build_selector(&context, &request.collection, request.uid).await?);
    let new_name = if request.new_name.is_empty() {
        &request.collection
    } else {
        &request.new_name
    };
    validate::resource_name("new_name", new_name)?;
    context.caller.authorize_collection(new_name, new_name)?;

    let command = Command::UndeleteCollection(node::UndeleteCollection {
        selector,
        new_name: new_name.clone(),
    });
    let outcome = propose(&context, Some(&idempotency_key), command).await?;
    let applied = outcome.map_err(|rejection| match rejection {
        MetadataRejection::CollectionExists | MetadataRejection::IsAlias => creation_error(rejection, new_name),
        _ => selection_error(rejection, &request.collection, request.uid),
    })?;
    refresh_cluster_map(&context).await;
    Ok(pb::UndeleteCollectionResponse {
        collection: Some(applied.collection),
    })
}

pub(crate) async fn purge(
    context: Context,
    request: pb::PurgeCollectionRequest,
) -> Result<pb::PurgeCollectionResponse, ApiError> {
    let idempotency_key = build_idempotency_key(&context, &request, &request.request_id)?;
    let selector = Some(build_selector(&context, &request.collection, request.uid).await?);

    let cluster_id = context.cluster().map().await?.cluster_id.clone();
    let command = Command::PurgeCollection(node::PurgeCollection { selector });
    let outcome = propose(&context, Some(&idempotency_key), command).await?;
    let applied = outcome.map_err(|rejection| selection_error(rejection, &request.collection, request.uid))?;
    drop_in_all_groups(&context, cluster_id, applied.collection).await?;
    Ok(pb::PurgeCollectionResponse {})
}

/// Drops the collection in all shard groups, and then removes it from the metadata. The collection is also dropped in
/// groups that are added in the meantime, because resharding may have moved some of its images to them.
///
/// `cluster_id` must have been read before the purge began, because a replacement cluster would reuse the UID.
async fn drop_in_all_groups(context: &Context, cluster_id: String, entry: pb::Collection) -> Result<(), ApiError> {
    let collection = &Collection {
        entry,
        cluster_id,
        ..Collection::default()
    };
    let cluster = context.cluster();
    let deadline = context.deadline;
    let mut finished_groups = BTreeSet::new();
    loop {
        let map = cluster.fresh_map(deadline).await?;
        let new_groups: Vec<GroupId> = map
            .groups
            .keys()
            .copied()
            .filter(|group| !finished_groups.contains(group))
            .collect();
        try_join_all(new_groups.iter().map(|&group| async move {
            let request = node::DropCollectionRequest {
                header: Some(collection.request_header(group)),
            };
            match send_to_leader(cluster, group, deadline, request).await {
                // An earlier attempt has already dropped it.
                Err(error) if error.reason == Reason::CollectionNotFound => Ok(()),
                response => response.map(drop),
            }
        }))
        .await?;
        finished_groups.extend(new_groups);

        let collection_uid = collection.entry.uid;
        let last_group_id = finished_groups.last().copied().unwrap_or_default();
        let remove = Command::RemoveCollection(node::RemoveCollection {
            collection_uid,
            last_group_id,
        });
        match propose(context, None, remove).await? {
            Ok(_) => return Ok(()),
            // A group with an ID above `last_group_id` has been added. Repeat, to drop the collection there too. The
            // request's deadline bounds the loop.
            Err(MetadataRejection::StaleEpoch) => {}
            Err(rejection) => return Err(collection_error(rejection, &collection.entry.name)),
        }
    }
}
