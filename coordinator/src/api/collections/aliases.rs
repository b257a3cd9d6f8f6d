//! Aliases of collections. A change needs the rights to the alias's name and to each collection that it names, before
//! and after.

use omma_common::error::{ApiError, Reason};
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::{self as node, MetadataRejection};
use omma_proto::v1 as pb;

use crate::api::call::propose::{propose, refresh_map};
use crate::api::call::rejections::refused;
use crate::api::call::request_id::identity;
use crate::context::Context;
use crate::validate;

/// Checks the rights, with the name of the collection that has the alias now; empty if there is no such alias.
async fn owner(context: &Context, alias: &str) -> Result<String, ApiError> {
    let map = context.cluster().fresh_map(context.deadline).await?;
    let collection = map.aliases.get(alias).cloned().unwrap_or_default();
    for name in [alias, &collection].into_iter().filter(|name| !name.is_empty()) {
        context.caller.authorize_collection(name, alias)?;
    }
    Ok(collection)
}

pub(crate) async fn set(context: Context, request: pb::SetAliasRequest) -> Result<pb::SetAliasResponse, ApiError> {
    let identity = identity(&context, &request, &request.request_id)?;
    let pb::SetAliasRequest {
        alias: name,
        collection,
        request_id: _,
    } = request;
    validate::collection_name("alias", &name)?;
    validate::collection_name("collection", &collection)?;
    loop {
        let previous_collection = owner(&context, &name).await?;
        if context.cluster().map().await?.aliases.contains_key(&collection) {
            return Err(ApiError::field(
                "collection",
                "is an alias; give the collection's own name",
            ));
        }
        let command = Command::SetAlias(node::SetAlias {
            name: name.clone(),
            collection: collection.clone(),
            previous_collection: previous_collection.clone(),
        });
        match propose(&context, Some(&identity), command).await? {
            Ok(done) => {
                refresh_map(&context).await;
                let previous_collection = match done.first_command {
                    Some(Command::SetAlias(first)) => first.previous_collection,
                    _ => previous_collection,
                };
                return Ok(pb::SetAliasResponse {
                    alias: Some(pb::Alias { name, collection }),
                    previous_collection,
                });
            }
            // Somebody else has just changed the alias, so the rights are checked again.
            Err(MetadataRejection::StaleEpoch) => {}
            Err(rejection @ MetadataRejection::CollectionExists) => return Err(refused(rejection, &name)),
            Err(rejection) => return Err(refused(rejection, &collection)),
        }
    }
}

pub(crate) async fn get(context: Context, request: pb::GetAliasRequest) -> Result<pb::GetAliasResponse, ApiError> {
    let name = request.alias;
    validate::collection_name("alias", &name)?;
    let collection = context
        .cluster()
        .fresh_map(context.deadline)
        .await?
        .aliases
        .get(&name)
        .cloned();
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
    let visible = map
        .aliases
        .iter()
        .filter(|(_, collection)| context.caller.may_see(collection));
    let aliases = visible.map(|(name, collection)| pb::Alias {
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
    let identity = identity(&context, &request, &request.request_id)?;
    let name = request.alias;
    validate::collection_name("alias", &name)?;
    loop {
        let collection = owner(&context, &name).await?;
        let command = Command::DeleteAlias(node::DeleteAlias {
            name: name.clone(),
            collection,
        });
        match propose(&context, Some(&identity), command).await? {
            Ok(_) => {
                refresh_map(&context).await;
                return Ok(pb::DeleteAliasResponse {});
            }
            Err(MetadataRejection::StaleEpoch) => {}
            Err(MetadataRejection::AliasNotFound) => return Err(not_found(name)),
            Err(rejection) => return Err(refused(rejection, &name)),
        }
    }
}

fn not_found(name: String) -> ApiError {
    ApiError::new(Reason::AliasNotFound, format!("there is no alias {name:?}")).with("alias", name)
}
