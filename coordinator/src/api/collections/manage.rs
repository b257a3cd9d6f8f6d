//! Handlers that create, get, list and update collections. Changes are proposed to the metadata group.

use std::sync::Arc;
use std::time::SystemTime;

use omma_common::error::ApiError;
use omma_common::limits::MAX_PAGE_BYTES;
use omma_nodes::cluster_map::Collection;
use omma_nodes::cluster_map::cache::unknown_collection;
use omma_proto::v1 as pb;
use omma_proto_internal::v1 as node;
use omma_proto_internal::v1::metadata_command::Command;
use omma_validate as validate;

use super::{define, expiry, namespaces};
use crate::api::cluster::status;
use crate::api::rpc::propose::{change_collection, propose, refresh_cluster_map};
use crate::api::rpc::rejections::creation_error;
use crate::api::rpc::request_id::build_idempotency_key;
use crate::context::Context;
use crate::reads::{count, pages};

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
        namespaced,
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
        // It has no images to lay out either.
        if let Some(map) = &mut field.map {
            map.is_supplied = true;
        }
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
        namespaced,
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

    // The nodes' statistics and digests cover all namespaces.
    if context.caller.namespace.is_some() {
        return Ok(pb::GetCollectionResponse {
            collection: Some(Box::pin(count::describe_with_counts(&context, collection)).await?),
        });
    }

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
        collection.entry.name.as_bytes() > &after_name[..] && context.caller.can_access(&collection.entry.name)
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
    let mut without_namespaces = None;
    if update.namespaced {
        let map = context.cluster().fresh_map(context.deadline).await?;
        map.check_upgraded("the setting namespaced")?;
        without_namespaces = map.collection(&name).filter(|old| !old.entry.namespaced).cloned();
    }

    let outcome = change_collection(&context, &idempotency_key, &name, Command::UpdateCollection(update)).await?;
    if let Some(collection) = without_namespaces {
        Box::pin(namespaces::regroup_duplicates(&context, &collection)).await;
    }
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
        namespaced: request.namespaced,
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
