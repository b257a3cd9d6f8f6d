//! Creates, shows, changes and deletes collections. Changes are proposed to the metadata leader; a
//! deletion also goes to every shard group. For aliases see [`super::aliases`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::future::try_join_all;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::GroupId;
use omma_common::limits::MAX_PAGE_BYTES;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::{self as node, MetadataRejection};
use omma_proto::v1 as pb;

use super::{define, expiry};
use crate::api::call::propose::{Done, change, propose, refresh_map};
use crate::api::call::rejections::{not_created, refused};
use crate::api::call::request_id::identity;
use crate::api::cluster::{models, status};
use crate::cluster_map::cache::unknown_collection;
use crate::cluster_map::{Collection, send_to_leader};
use crate::context::Context;
use crate::reads::pages;
use crate::validate;

pub(crate) async fn create(
    context: Context,
    request: pb::CreateCollectionRequest,
) -> Result<pb::CreateCollectionResponse, ApiError> {
    let identity = identity(&context, &request, &request.request_id)?;
    let pb::CreateCollectionRequest {
        collection: name,
        vector_space,
        mut fields,
        quantization,
        without_thumbnails,
        keep_gps,
        image_url,
        expiry_attribute,
        tenant,
        text_attributes,
        target_recall,
        request_id: _,
    } = request;
    validate::collection_name("collection", &name)?;
    if vector_space.is_some() && !fields.is_empty() {
        return Err(ApiError::field("vector_space", "cannot be combined with fields"));
    }
    fields
        .iter_mut()
        .for_each(|field| field.set_state(pb::FieldState::Ready));
    let create_time = Some(SystemTime::now().into());
    let wanted = pb::Collection {
        name: name.clone(),
        vector_space,
        fields,
        create_time,
        quantization,
        without_thumbnails,
        keep_gps,
        image_url,
        expiry_attribute,
        tenant,
        text_attributes,
        target_recall,
        ..Default::default()
    };
    let collection = Some(Box::pin(define::collection(&context, "", wanted)).await?);
    let done = propose(
        &context,
        Some(&identity),
        Command::CreateCollection(node::CreateCollection { collection }),
    )
    .await?;
    let collection = done.map_err(|rejection| not_created(rejection, &name))?.collection;
    refresh_map(&context).await;
    Ok(pb::CreateCollectionResponse {
        collection: Some(collection),
    })
}

pub(crate) async fn get(
    context: Context,
    request: pb::GetCollectionRequest,
) -> Result<pb::GetCollectionResponse, ApiError> {
    validate::collection_name("collection", &request.collection)?;
    let map = context.cluster().fresh_map(context.deadline).await?;
    let collection = map
        .collection(&request.collection)
        .ok_or_else(|| unknown_collection(&request.collection))?;
    context
        .caller
        .authorize_collection(&collection.entry.name, &request.collection)?;
    let nodes = status::ask_nodes(context.cluster(), &map, Some(collection.entry.uid)).await;
    let leader = |group| context.cluster().leaders.borrow().of(group).node_id;
    let collection = status::with_content(collection.entry.clone(), &map, &nodes, leader)?;
    Ok(pb::GetCollectionResponse {
        collection: Some(collection),
    })
}

/// Lists the collections that the caller may see.
pub(crate) async fn list(
    context: Context,
    request: pb::ListCollectionsRequest,
) -> Result<pb::ListCollectionsResponse, ApiError> {
    let size = pages::size(request.page_size)?;
    let after = pages::decode_token(&request.page_token)?;
    let map = context.cluster().fresh_map(context.deadline).await?;
    let visible = |c: &&Arc<Collection>| {
        !c.deleting && c.entry.name.as_bytes() > &after[..] && context.caller.may_see(&c.entry.name)
    };
    let mut shown = map.collections.values().filter(visible).map(|c| &c.entry);
    let mut collections: Vec<_> = shown.by_ref().take(size).cloned().collect();
    let has_more = pages::truncate_to_fit(&mut collections, MAX_PAGE_BYTES) || shown.next().is_some();
    let next_page_token = match (has_more, collections.last()) {
        (true, Some(last)) => pages::encode_token(last.name.as_bytes()),
        _ => String::new(),
    };
    Ok(pb::ListCollectionsResponse {
        collections,
        next_page_token,
    })
}

pub(crate) async fn update(
    context: Context,
    request: pb::UpdateCollectionRequest,
) -> Result<pb::UpdateCollectionResponse, ApiError> {
    validate::collection_name("collection", &request.collection)?;
    validate::image_url("image_url", request.image_url.as_deref().unwrap_or_default())?;
    validate::expiry_attribute(
        "expiry_attribute",
        request.expiry_attribute.as_deref().unwrap_or_default(),
    )?;
    request
        .tenant
        .iter()
        .try_for_each(|tenant| define::check_tenant(&context, "tenant", tenant))?;
    request
        .default_field
        .iter()
        .try_for_each(|name| validate::collection_name("default_field", name))?;
    let identity = identity(&context, &request, &request.request_id)?;
    let pb::UpdateCollectionRequest {
        collection: name,
        expiry_attribute,
        image_url,
        default_field,
        keep_gps,
        tenant,
        text_attributes: values,
        clear_text_attributes,
        target_recall,
        request_id: _,
    } = request;
    validate::target_recall("target_recall", target_recall)?;
    validate::text_attributes("text_attributes", &values)?;
    let text_attributes = (clear_text_attributes || !values.is_empty()).then_some(pb::StringList { values });
    if let Some(attribute) = expiry_attribute.as_deref().filter(|attribute| !attribute.is_empty()) {
        expiry::check_new_attribute(&context, &name, attribute).await?;
    }

    let update = node::UpdateCollection {
        name: name.clone(),
        expiry_attribute,
        image_url,
        default_field,
        keep_gps,
        tenant,
        text_attributes,
        target_recall,
    };
    let done = change(&context, &identity, &name, Command::UpdateCollection(update)).await?;
    Ok(pb::UpdateCollectionResponse {
        collection: Some(done.collection),
    })
}

pub(crate) async fn delete(
    context: Context,
    request: pb::DeleteCollectionRequest,
) -> Result<pb::DeleteCollectionResponse, ApiError> {
    let identity = identity(&context, &request, &request.request_id)?;
    let name = request.collection;
    validate::collection_name("collection", &name)?;
    let cluster_id = context.cluster().map().await?.cluster_id.clone();
    let mark = Command::MarkCollectionDeleting(node::MarkCollectionDeleting {
        name: name.clone(),
        time: Some(SystemTime::now().into()),
    });
    let collection = match propose(&context, Some(&identity), mark).await? {
        // For a retry, this is the collection of the first call.
        Ok(Done { collection: entry, .. }) => Collection {
            entry,
            deleting: true,
            cluster_id,
            ..Collection::default()
        },
        // An earlier call started the deletion and did not finish it.
        Err(MetadataRejection::CollectionDeleting) => {
            let map = context.cluster().fresh_map(context.deadline).await?;
            let started = map.collections.get(&name).filter(|collection| collection.deleting);
            Collection::clone(started.ok_or_else(|| unknown_collection(&name))?)
        }
        Err(MetadataRejection::HasAlias) => return Err(in_use(&context, &name).await),
        Err(rejection) => return Err(refused(rejection, &name)),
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
    let alias = map.and_then(|map| {
        Some(
            map.aliases
                .iter()
                .find(|(_, collection)| *collection == name)?
                .0
                .clone(),
        )
    });
    let alias = alias.unwrap_or_default();
    let text = format!(
        "collection {name:?} has the alias {alias:?}: switch the alias to another collection, or delete it first"
    );
    ApiError::new(Reason::CollectionInUse, text)
        .with("collection", name)
        .with("alias", alias)
}

/// Drops the collection in all shard groups, then removes it from the metadata. A group that is added meanwhile may
/// have received some of its images, and drops it too.
async fn drop_everywhere(context: &Context, collection: &Collection) -> Result<(), ApiError> {
    let cluster = context.cluster();
    let deadline = context.deadline;
    let mut told = BTreeSet::new();
    loop {
        let map = cluster.fresh_map(deadline).await?;
        let new: Vec<GroupId> = map
            .groups
            .keys()
            .copied()
            .filter(|group| !told.contains(group))
            .collect();
        try_join_all(new.iter().map(|&group| async move {
            let request = node::DropCollectionRequest {
                header: Some(collection.header(group)),
            };
            match send_to_leader(cluster, group, deadline, request).await {
                // Dropped by an earlier call.
                Err(error) if error.reason == Reason::CollectionNotFound => Ok(()),
                response => response.map(drop),
            }
        }))
        .await?;
        told.extend(new);
        let collection_uid = collection.entry.uid;
        let last_group_id = told.last().copied().unwrap_or_default();
        let remove = Command::RemoveCollection(node::RemoveCollection {
            collection_uid,
            last_group_id,
        });
        match propose(context, None, remove).await? {
            Ok(removed) => {
                models::release(context, &removed.collection.fields).await;
                return Ok(());
            }
            Err(MetadataRejection::CollectionNotFound) => return Ok(()),
            // A new round starts only when groups were added, and the deadline ends the loop.
            Err(MetadataRejection::StaleEpoch) => {}
            Err(rejection) => return Err(refused(rejection, &collection.entry.name)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejections_have_codes() {
        for (rejection, reason) in [
            (MetadataRejection::CollectionExists, Reason::CollectionExists),
            (MetadataRejection::CollectionNotFound, Reason::CollectionNotFound),
            (MetadataRejection::CollectionDeleting, Reason::CollectionDeleting),
            (MetadataRejection::TooManyProjections, Reason::QuotaExceeded),
            (MetadataRejection::NoCluster, Reason::ClusterForming),
            (MetadataRejection::Unspecified, Reason::Internal),
        ] {
            assert_eq!(refused(rejection, "c").reason, reason);
        }
    }
}
