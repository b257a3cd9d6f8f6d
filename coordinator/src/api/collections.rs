//! Creates, shows, changes and deletes collections. Changes are proposed to the metadata leader; a
//! deletion also goes to every shard group. For aliases see [`super::aliases`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::future::try_join_all;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::GroupId;
use omma_common::limits::MAX_COLLECTIONS;
use omma_proto::internal::v1 as node;
use omma_proto::internal::v1::MetadataRefusal;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::v1 as pb;

use super::propose::{Done, propose, refresh_map};
use super::request_id::identity;
use super::{pages, status, validate, vectors};
use crate::cluster_map::Collection;
use crate::cluster_map::cache::unknown_collection;
use crate::context::Context;
use crate::router::call_leader;

/// The error for a client who named `collection`.
pub(super) fn refused(refusal: MetadataRefusal, collection: &str) -> ApiError {
    let (reason, text) = match refusal {
        MetadataRefusal::CollectionExists => (Reason::CollectionExists, format!("collection {collection:?} exists")),
        MetadataRefusal::CollectionNotFound => return unknown_collection(collection),
        MetadataRefusal::CollectionDeleting => {
            (Reason::CollectionDeleting, format!("collection {collection:?} is still being deleted"))
        }
        MetadataRefusal::TooManyCollections => return too_many(MAX_COLLECTIONS),
        MetadataRefusal::IsAlias => {
            let problem = "is an alias; this call needs the collection's own name";
            return ApiError::field("name", problem).with("collection", collection);
        }
        MetadataRefusal::Invalid => {
            (Reason::InvalidArgument, format!("the metadata leader refused collection {collection:?} as invalid"))
        }
        other => return vectors::refused(other, collection),
    };
    ApiError::new(reason, text).with("collection", collection)
}

fn too_many(most: usize) -> ApiError {
    let text = format!("the cluster already has the maximum of {most} collections");
    ApiError::new(Reason::TooManyCollections, text).with_limit("max-collections", most)
}

pub(super) async fn create(
    context: Context,
    request: pb::CreateCollectionRequest,
) -> Result<pb::CreateCollectionResponse, ApiError> {
    let identity = identity(&context, &request, &request.request_id)?;
    let name = request.name;
    validate::collection_name("name", &name)?;
    validate::quantization(request.quantization)?;
    validate::picture_url(&request.picture_url)?;
    validate::expiry_attribute(&request.expiry_attribute)?;
    let map = context.cluster().map().await?;
    let most = context.coordinator.limits.max_collections;
    // The metadata group enforces its own limit exactly, and must accept the retry of a successful creation.
    if most < MAX_COLLECTIONS && map.collections.len() >= most && !map.collections.contains_key(&name) {
        return Err(too_many(most));
    }
    let vectors =
        vectors::of_new_collection(&context, request.vectors, request.vector_space, request.without_thumbnails).await?;
    let create_time = prost_types::Timestamp::from(SystemTime::now());
    let command = Command::CreateCollection(node::CreateCollection {
        name: name.clone(),
        vectors,
        create_time: Some(create_time),
        request_id: identity.request_id.clone(),
        quantization: request.quantization,
        without_thumbnails: request.without_thumbnails,
        keep_places: request.keep_places,
        picture_url: request.picture_url,
        expiry_attribute: request.expiry_attribute,
    });
    match propose(&context, Some(&identity), command).await? {
        Err(MetadataRefusal::IsAlias) => {
            let text = format!("{name:?} is an alias of a collection");
            Err(ApiError::new(Reason::CollectionExists, text).with("collection", name))
        }
        Err(refusal) => Err(refused(refusal, &name)),
        Ok(Done { collection, .. }) => {
            refresh_map(&context).await;
            Ok(pb::CreateCollectionResponse { collection: Some(collection) })
        }
    }
}

pub(super) async fn get(
    context: Context,
    request: pb::GetCollectionRequest,
) -> Result<pb::GetCollectionResponse, ApiError> {
    validate::collection_name("name", &request.name)?;
    let map = context.cluster().fresh_map(context.deadline).await?;
    let collection = map.collection(&request.name).ok_or_else(|| unknown_collection(&request.name))?;
    context.caller.authorise_collection(&collection.entry.name, &request.name)?;
    let nodes = status::ask_nodes(context.cluster(), &map).await;
    let leader = |group| context.cluster().leaders.borrow().of(group).node_id;
    let collection = status::with_content(collection.entry.clone(), &map, &nodes, leader)?;
    Ok(pb::GetCollectionResponse { collection: Some(collection) })
}

/// Lists the collections that the caller may see.
pub(super) async fn list(
    context: Context,
    request: pb::ListCollectionsRequest,
) -> Result<pb::ListCollectionsResponse, ApiError> {
    let size = pages::size(request.page_size)?;
    let after = pages::read_token(&request.page_token)?;
    let map = context.cluster().fresh_map(context.deadline).await?;
    let visible = |c: &&Arc<Collection>| {
        !c.deleting && c.entry.name.as_bytes() > &after[..] && context.caller.may_see(&c.entry.name)
    };
    let mut shown = map.collections.values().filter(visible).map(|c| &c.entry);
    let collections: Vec<_> = shown.by_ref().take(size).cloned().collect();
    let next_page_token = match (shown.next(), collections.last()) {
        (Some(_), Some(last)) => pages::write_token(last.name.as_bytes()),
        _ => String::new(),
    };
    Ok(pb::ListCollectionsResponse { collections, next_page_token })
}

pub(super) async fn update(
    context: Context,
    request: pb::UpdateCollectionRequest,
) -> Result<pb::UpdateCollectionResponse, ApiError> {
    validate::collection_name("name", &request.name)?;
    validate::picture_url(request.picture_url.as_deref().unwrap_or_default())?;
    validate::expiry_attribute(request.expiry_attribute.as_deref().unwrap_or_default())?;
    request.default_vector.iter().try_for_each(|name| validate::collection_name("default_vector", name))?;
    let identity = identity(&context, &request, &request.request_id)?;
    let pb::UpdateCollectionRequest { name, expiry_attribute, picture_url, default_vector, keep_places, request_id: _ } =
        request;
    let update =
        node::UpdateCollection { name: name.clone(), expiry_attribute, picture_url, default_vector, keep_places };
    let done = change(&context, &identity, &name, Command::UpdateCollection(update)).await?;
    Ok(pb::UpdateCollectionResponse { collection: Some(done.collection) })
}

/// Proposes a change of the collection `name`.
pub(super) async fn change(
    context: &Context,
    identity: &node::RequestIdentity,
    name: &str,
    command: Command,
) -> Result<Done, ApiError> {
    let answer = propose(context, Some(identity), command).await?;
    refresh_map(context).await;
    let is_alias = context.cluster().map().await?.aliases.contains_key(name);
    answer.map_err(|refusal| refused(if is_alias { MetadataRefusal::IsAlias } else { refusal }, name))
}

pub(super) async fn delete(
    context: Context,
    request: pb::DeleteCollectionRequest,
) -> Result<pb::DeleteCollectionResponse, ApiError> {
    let identity = identity(&context, &request, &request.request_id)?;
    let name = request.name;
    validate::collection_name("name", &name)?;
    let cluster_id = context.cluster().map().await?.cluster_id.clone();
    let mark = Command::MarkCollectionDeleting(node::MarkCollectionDeleting {
        name: name.clone(),
        time: Some(SystemTime::now().into()),
    });
    let collection = match propose(&context, Some(&identity), mark).await? {
        // For a retry, this is the collection of the first call.
        Ok(Done { collection: entry, .. }) => Collection { entry, deleting: true, cluster_id, ..Collection::default() },
        // An earlier call started the deletion and did not finish it.
        Err(MetadataRefusal::CollectionDeleting) => {
            let map = context.cluster().fresh_map(context.deadline).await?;
            let started = map.collections.get(&name).filter(|collection| collection.deleting);
            Collection::clone(started.ok_or_else(|| unknown_collection(&name))?)
        }
        Err(MetadataRefusal::HasAlias) => return Err(in_use(&context, &name).await),
        Err(refusal) => return Err(refused(refusal, &name)),
    };
    drop_everywhere(&context, &collection).await?;
    // Not for long: the cache drops the collection soon by itself, and until then the groups refuse requests.
    refresh_map(&context.with_deadline(context.deadline.within(Duration::from_secs(1)))).await;
    Ok(pb::DeleteCollectionResponse {})
}

/// The error for a collection that cannot be deleted because it has an alias.
async fn in_use(context: &Context, name: &str) -> ApiError {
    // Only the alias's name depends on it.
    refresh_map(context).await;
    let map = context.cluster().known_map();
    let alias = map.and_then(|map| Some(map.aliases.iter().find(|(_, collection)| *collection == name)?.0.clone()));
    let alias = alias.unwrap_or_default();
    let text = format!(
        "collection {name:?} has the alias {alias:?}: switch the alias to another collection, or delete it first"
    );
    ApiError::new(Reason::CollectionInUse, text).with("collection", name).with("alias", alias)
}

/// Drops the collection in all shard groups, then removes it from the metadata. A group that is added meanwhile may
/// have received some of its images, and drops it too.
async fn drop_everywhere(context: &Context, collection: &Collection) -> Result<(), ApiError> {
    let (cluster, deadline) = (context.cluster(), context.deadline);
    let mut told = BTreeSet::new();
    loop {
        let map = cluster.fresh_map(deadline).await?;
        let new: Vec<GroupId> = map.groups.keys().copied().filter(|group| !told.contains(group)).collect();
        try_join_all(new.iter().map(|&group| async move {
            let request = node::DropCollectionRequest { header: Some(collection.header(group)) };
            match call_leader(cluster, group, deadline, request).await {
                // Dropped by an earlier call.
                Err(error) if error.reason == Reason::CollectionNotFound => Ok(()),
                answer => answer.map(drop),
            }
        }))
        .await?;
        told.extend(new);
        let (collection_uid, last_group_id) = (collection.entry.uid, told.last().copied().unwrap_or_default());
        let remove = Command::RemoveCollection(node::RemoveCollection { collection_uid, last_group_id });
        match propose(context, None, remove).await? {
            Ok(_) | Err(MetadataRefusal::CollectionNotFound) => return Ok(()),
            // A new round starts only when groups were added, and the deadline ends the loop.
            Err(MetadataRefusal::StaleEpoch) => {}
            Err(refusal) => return Err(refused(refusal, &collection.entry.name)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_have_codes() {
        for (refusal, reason) in [
            (MetadataRefusal::CollectionExists, Reason::CollectionExists),
            (MetadataRefusal::CollectionNotFound, Reason::CollectionNotFound),
            (MetadataRefusal::CollectionDeleting, Reason::CollectionDeleting),
            (MetadataRefusal::TooManyCollections, Reason::TooManyCollections),
            (MetadataRefusal::NoCluster, Reason::ClusterForming),
            (MetadataRefusal::Unspecified, Reason::Internal),
        ] {
            assert_eq!(refused(refusal, "c").reason, reason);
        }
    }
}
