//! Handlers that create, get, list, update and delete collections. Changes are proposed to the metadata group, and a
//! deletion is also sent to every shard group.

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
use crate::api::cluster::{models, status};
use crate::api::rpc::propose::{AppliedCommand, change_collection, propose, refresh_cluster_map};
use crate::api::rpc::rejections::{collection_error, creation_error};
use crate::api::rpc::request_id::build_idempotency_key;
use crate::cluster_map::cache::unknown_collection;
use crate::cluster_map::{Collection, send_to_leader};
use crate::context::Context;
use crate::reads::pages;
use crate::validate;

pub(crate) async fn create(
    context: Context,
    request: pb::CreateCollectionRequest,
) -> Result<pb::CreateCollectionResponse, ApiError> {
    let idempotency_key = build_idempotency_key(&context, &request, &request.request_id)?;
    let pb::CreateCollectionRequest {
        collection: name,
        vector_space,
        mut fields,
        quantization,
        index,
        without_thumbnails,
        keep_gps,
        image_url,
        expiry_attribute,
        tenant,
        text_attributes,
        languages,
        synonyms,
        attribute_types,
        target_recall,
        tombstone_retention,
        request_id: _,
    } = request;
    validate::resource_name("collection", &name)?;
    if vector_space.is_some() && !fields.is_empty() {
        return Err(ApiError::invalid_field(
            "vector_space",
            "cannot be combined with fields",
        ));
    }

    // A new collection has no images, so its fields need no backfill.
    for field in &mut fields {
        field.set_state(pb::FieldState::Ready);
    }
    let create_time = Some(SystemTime::now().into());
    let definition = pb::Collection {
        name: name.clone(),
        vector_space,
        fields,
        create_time,
        quantization,
        index,
        without_thumbnails,
        keep_gps,
        image_url,
        expiry_attribute,
        tenant,
        text_attributes,
        languages,
        synonyms,
        attribute_types,
        target_recall,
        tombstone_retention,
        ..Default::default()
    };
    let path_prefix = "";
    let collection = Some(Box::pin(define::resolve_collection(&context, path_prefix, definition)).await?);

    let command = Command::CreateCollection(node::CreateCollection { collection });
    let outcome = propose(&context, Some(&idempotency_key), command).await?;
    let collection = outcome
        .map_err(|rejection| creation_error(rejection, &name))?
        .collection;
    refresh_cluster_map(&context).await;
    Ok(pb::CreateCollectionResponse {
        collection: Some(collection),
    })
}

pub(crate) async fn get(
    context: Context,
    request: pb::GetCollectionRequest,
) -> Result<pb::GetCollectionResponse, ApiError> {
    validate::resource_name("collection", &request.collection)?;
    let map = context.cluster().fresh_map(context.deadline).await?;
    let collection = map
        .collection(&request.collection)
        .ok_or_else(|| unknown_collection(&request.collection))?;
    context
        .caller
        .authorize_collection(&collection.entry.name, &request.collection)?;

    let nodes = status::fetch_node_statuses(context.cluster(), &map, Some(collection.entry.uid)).await;
    let cached_leader = |group| context.cluster().leaders.borrow().get(group).node_id;
    let collection = status::with_statistics(collection.entry.clone(), &map, &nodes, cached_leader)?;
    Ok(pb::GetCollectionResponse {
        collection: Some(collection),
    })
}

/// Lists the collections that the caller has access to.
pub(crate) async fn list(
    context: Context,
    request: pb::ListCollectionsRequest,
) -> Result<pb::ListCollectionsResponse, ApiError> {
    let size = pages::validate_page_size(request.page_size)?;
    let after_name = pages::decode_token(&request.page_token)?;
    let map = context.cluster().fresh_map(context.deadline).await?;

    let is_listed = |collection: &&Arc<Collection>| {
        !collection.is_deleting
            && collection.entry.name.as_bytes() > &after_name[..]
            && context.caller.can_access(&collection.entry.name)
    };
    let mut entries = map
        .collections
        .values()
        .filter(is_listed)
        .map(|collection| &collection.entry);
    let mut collections: Vec<_> = entries.by_ref().take(size).cloned().collect();
    let has_more = pages::truncate_to_fit(&mut collections, MAX_PAGE_BYTES) || entries.next().is_some();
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
    validate::resource_name("collection", &request.collection)?;
    validate::image_url("image_url", request.image_url.as_deref().unwrap_or_default())?;
    validate::expiry_attribute(
        "expiry_attribute",
        request.expiry_attribute.as_deref().unwrap_or_default(),
    )?;
    validate::tombstone_retention("tombstone_retention", request.tombstone_retention)?;
    if let Some(tenant) = &request.tenant {
        define::check_tenant(&context, "tenant", tenant)?;
    }
    if let Some(name) = &request.default_field {
        validate::resource_name("default_field", name)?;
    }

    let idempotency_key = build_idempotency_key(&context, &request, &request.request_id)?;
    let update = to_update_command(request)?;
    let name = update.name.clone();
    if !update.expiry_attribute().is_empty() {
        expiry::check_new_attribute(&context, &name, update.expiry_attribute()).await?;
    }

    let outcome = change_collection(&context, &idempotency_key, &name, Command::UpdateCollection(update)).await?;
    Ok(pb::UpdateCollectionResponse {
        collection: Some(outcome.collection),
    })
}

/// Validates the search settings and attribute types of a request, and converts it to a command.
fn to_update_command(mut request: pb::UpdateCollectionRequest) -> Result<node::UpdateCollection, ApiError> {
    validate::target_recall("target_recall", request.target_recall)?;
    validate::text_attributes("text_attributes", &request.text_attributes)?;
    validate::languages("languages", &request.languages)?;
    omma_text::validate_synonyms("synonyms", &request.synonyms)?;
    validate::attribute_types("attribute_types", &mut request.attribute_types)?;

    // An empty list leaves its setting unchanged, unless the request clears the setting.
    let sets_text_attributes = request.clear_text_attributes || !request.text_attributes.is_empty();
    let sets_languages = !request.languages.is_empty();
    let sets_synonyms = request.clear_synonyms || !request.synonyms.is_empty();
    let sets_types = request.clear_attribute_types || !request.attribute_types.is_empty();
    let to_list = |values| pb::StringList { values };
    Ok(node::UpdateCollection {
        name: request.collection,
        expiry_attribute: request.expiry_attribute,
        image_url: request.image_url,
        default_field: request.default_field,
        keep_gps: request.keep_gps,
        tenant: request.tenant,
        target_recall: request.target_recall,
        tombstone_retention: request.tombstone_retention,
        text_attributes: sets_text_attributes.then(|| to_list(request.text_attributes)),
        languages: sets_languages.then(|| to_list(request.languages)),
        synonyms: sets_synonyms.then(|| to_list(request.synonyms)),
        attribute_types: sets_types.then_some(node::AttributeDeclarations {
            values: request.attribute_types,
        }),
    })
}

/// Deletes a collection in three steps: marks it as being deleted in the metadata, drops its images in every shard
/// group, and removes it from the metadata.
pub(crate) async fn delete(
    context: Context,
    request: pb::DeleteCollectionRequest,
) -> Result<pb::DeleteCollectionResponse, ApiError> {
    let idempotency_key = build_idempotency_key(&context, &request, &request.request_id)?;
    let name = request.collection;
    validate::resource_name("collection", &name)?;

    let cluster_id = context.cluster().map().await?.cluster_id.clone();
    let mark_command = Command::MarkCollectionDeleting(node::MarkCollectionDeleting {
        name: name.clone(),
        time: Some(SystemTime::now().into()),
    });
    let collection = match propose(&context, Some(&idempotency_key), mark_command).await? {
        // On a retry, this is the collection that the first attempt marked.
        Ok(AppliedCommand { collection: entry, .. }) => Collection {
            entry,
            is_deleting: true,
            cluster_id,
            ..Collection::default()
        },
        // An earlier request started the deletion, but did not finish it.
        Err(MetadataRejection::CollectionDeleting) => {
            let map = context.cluster().fresh_map(context.deadline).await?;
            let marked_collection = map.collections.get(&name).filter(|collection| collection.is_deleting);
            Collection::clone(marked_collection.ok_or_else(|| unknown_collection(&name))?)
        }
        Err(MetadataRejection::HasAlias) => return Err(has_alias_error(&context, &name).await),
        Err(rejection) => return Err(collection_error(rejection, &name)),
    };

    drop_in_all_groups(&context, &collection).await?;
    // Remove the collection from the cached cluster map, but do not wait long. If the refresh times out, the periodic
    // poll updates the cache. Until then, the shard groups reject requests for the collection.
    refresh_cluster_map(&context.with_deadline(context.deadline.capped_at(Duration::from_secs(1)))).await;
    Ok(pb::DeleteCollectionResponse {})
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

/// Drops the collection in all shard groups, and then removes it from the metadata. The collection is also dropped in
/// groups that are added in the meantime, because resharding may have moved some of its images to them.
async fn drop_in_all_groups(context: &Context, collection: &Collection) -> Result<(), ApiError> {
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
            Ok(removal) => {
                models::delete_unused(context, &removal.collection.fields).await;
                return Ok(());
            }
            Err(MetadataRejection::CollectionNotFound) => return Ok(()),
            // A group with an ID above `last_group_id` has been added. Repeat, to drop the collection there too. The
            // request's deadline bounds the loop.
            Err(MetadataRejection::StaleEpoch) => {}
            Err(rejection) => return Err(collection_error(rejection, &collection.entry.name)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_rejections_map_to_api_error_reasons() {
        for (rejection, reason) in [
            (MetadataRejection::CollectionExists, Reason::CollectionExists),
            (MetadataRejection::CollectionNotFound, Reason::CollectionNotFound),
            (MetadataRejection::CollectionDeleting, Reason::CollectionDeleting),
            (MetadataRejection::TooManyProjections, Reason::QuotaExceeded),
            (MetadataRejection::NoCluster, Reason::ClusterForming),
            (MetadataRejection::Unspecified, Reason::Internal),
        ] {
            assert_eq!(collection_error(rejection, "c").reason, reason);
        }
    }
}
