//! Handlers for collection aliases. Changing an alias requires access to its name, and to its old and new collection.

use omma_common::error::{ApiError, Reason};
use omma_proto::v1 as pb;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{self as node, MetadataRejection};
use omma_validate as validate;

use crate::api::rpc::propose::{propose, refresh_cluster_map};
use crate::api::rpc::rejections::collection_error;
use crate::api::rpc::request_id::build_idempotency_key;
use crate::context::Context;

/// Returns the collection that `alias` currently points to, or an empty string if the alias does not exist. Checks that
/// the caller has access to both the alias and that collection.
async fn resolve_and_authorize(context: &Context, alias: &str) -> Result<String, ApiError> {
    let map = context.cluster().fresh_map(context.deadline).await?;
    let collection = map.aliases.get(alias).cloned().unwrap_or_default();
    for name in [alias, &collection].into_iter().filter(|name| !name.is_empty()) {
        context.caller.authorize_collection(name, alias)?;
    }
    Ok(collection)
}

pub(crate) async fn set(context: Context, request: pb::SetAliasRequest) -> Result<pb::SetAliasResponse, ApiError> {
    let idempotency_key = build_idempotency_key(&context, &request, &request.request_id)?;
    let pb::SetAliasRequest {
        alias: name,
        collection,
        request_id: _,
    } = request;
    validate::resource_name("alias", &name)?;
    validate::resource_name("collection", &collection)?;

    loop {
        let previous_collection = resolve_and_authorize(&context, &name).await?;
        if context.cluster().map().await?.aliases.contains_key(&collection) {
            return Err(ApiError::invalid_field(
                "collection",
                "is an alias; give the collection's own name",
            ));
        }

        let command = Command::SetAlias(node::SetAlias {
            name: name.clone(),
            collection: collection.clone(),
            previous_collection: previous_collection.clone(),
        });
        match propose(&context, Some(&idempotency_key), command).await? {
            Ok(applied_command) => {
                refresh_cluster_map(&context).await;
                // If this request is a retry, the first attempt has already changed the alias. Report the collection
                // that the alias pointed to before that attempt.
                let previous_collection = match applied_command.original_command {
                    Some(Command::SetAlias(first_attempt)) => first_attempt.previous_collection,
                    _ => previous_collection,
                };
                return Ok(pb::SetAliasResponse {
                    alias: Some(pb::Alias { name, collection }),
                    previous_collection,
                });
            }
            // Another request has changed the alias since it was read. Retry, to check access to its new collection.
            Err(MetadataRejection::StaleEpoch) => {}
            // A collection already has the name that was requested for the alias.
            Err(rejection @ MetadataRejection::CollectionExists) => return Err(collection_error(rejection, &name)),
            Err(rejection) => return Err(collection_error(rejection, &collection)),
        }
    }
}

pub(crate) async fn get(context: Context, request: pb::GetAliasRequest) -> Result<pb::GetAliasResponse, ApiError> {
    let name = request.alias;
    validate::resource_name("alias", &name)?;

    let map = context.cluster().fresh_map(context.deadline).await?;
    let collection = map.aliases.get(&name).cloned();
    // Check access before reporting a missing alias, so that unauthorized callers cannot learn which aliases exist.
    context
        .caller
        .authorize_collection(collection.as_ref().unwrap_or(&name), &name)?;
    let collection = collection.ok_or_else(|| not_found(name.clone()))?;
    Ok(pb::GetAliasResponse {
        alias: Some(pb::Alias { name, collection }),
    })
}

pub(crate) async fn list(context: Context, _: pb::ListAliasesRequest) -> Result<pb::ListAliasesResponse, ApiError> {
    let map = context.cluster().fresh_map(context.deadline).await?;
    let visible_aliases = map
        .aliases
        .iter()
        .filter(|(_, collection)| context.caller.can_access(collection));
    let aliases = visible_aliases.map(|(name, collection)| pb::Alias {
        name: name.clone(),
        collection: collection.clone(),
    });
    Ok(pb::ListAliasesResponse {
        aliases: aliases.collect(),
    })
}

pub(crate) async fn delete(
    context: Context,
    request: pb::DeleteAliasRequest,
) -> Result<pb::DeleteAliasResponse, ApiError> {
    let idempotency_key = build_idempotency_key(&context, &request, &request.request_id)?;
    let name = request.alias;
    validate::resource_name("alias", &name)?;

    loop {
        let collection = resolve_and_authorize(&context, &name).await?;
        let command = Command::DeleteAlias(node::DeleteAlias {
            name: name.clone(),
            collection,
        });
        match propose(&context, Some(&idempotency_key), command).await? {
            Ok(_) => {
                refresh_cluster_map(&context).await;
                return Ok(pb::DeleteAliasResponse {});
            }
            // Another request has changed the alias since it was read. Retry, to check access to its new collection.
            Err(MetadataRejection::StaleEpoch) => {}
            Err(MetadataRejection::AliasNotFound) => return Err(not_found(name)),
            Err(rejection) => return Err(collection_error(rejection, &name)),
        }
    }
}

fn not_found(name: String) -> ApiError {
    ApiError::new(Reason::AliasNotFound, format!("there is no alias {name:?}")).with_metadata("alias", name)
}
