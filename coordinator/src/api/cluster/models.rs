//! Handlers for models. The coordinator forwards uploaded files to one shard node, from which the others fetch them. A
//! model is registered in the metadata once the nodes have loaded it.
//!
//! Loading a model determines its *vector space*: a digest of its weights and preprocessing, and its dimension. Two
//! models with the same vector space are the same model.

use std::collections::BTreeSet;

use futures::future::join_all;
use omma_cluster::model_files;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_MODELS;
use omma_nodes::error::{NodeRequestError, RetryAction};
use omma_proto::v1 as pb;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{self as node, MetadataRejection};
use omma_validate as validate;

use crate::api::rpc::model_files::{node_addresses, send_to_node};
use crate::api::rpc::propose::{propose, refresh_cluster_map};
use crate::api::rpc::rejections::generic_rejection_error;
use crate::api::rpc::request_id::build_idempotency_key;
use crate::context::Context;

pub(crate) async fn list(context: Context, _: pb::ListModelsRequest) -> Result<pb::ListModelsResponse, ApiError> {
    let map = context.cluster().fresh_map(context.deadline).await?;
    let default_model = map.default_model().map(|model| model.name.clone()).unwrap_or_default();
    Ok(pb::ListModelsResponse {
        models: map.models.clone(),
        default_model,
    })
}

/// Forwards part of a model file. All coordinators choose the same node, so any of them can continue an upload.
pub(crate) async fn upload(
    context: Context,
    part: pb::UploadModelFileRequest,
) -> Result<pb::UploadModelFileResponse, ApiError> {
    model_files::check_upload_chunk(&part)?;
    let map = context.cluster().map().await?;
    let request = node::StoreModelFileRequest {
        chunk: Some(part),
        client: None,
    };

    let mut last_error = ApiError::new(Reason::NodeUnreachable, "the cluster has no shard nodes");
    for address in node_addresses(&map) {
        match send_to_node(&context, address, request.clone()).await {
            Ok(response) => {
                return Ok(pb::UploadModelFileResponse {
                    received_bytes: response.received_bytes,
                });
            }
            Err(failure) if is_rejection(&failure) => return Err(failure.error),
            Err(failure) => last_error = failure.error,
        }
    }
    Err(last_error)
}

/// Tells the nodes to load a model, and reports their progress. Clients repeat the request until it returns the model.
pub(crate) async fn load(context: Context, request: pb::LoadModelRequest) -> Result<pb::LoadModelResponse, ApiError> {
    let pb::LoadModelRequest { model: name, mut files } = request;
    validate::resource_name("model", &name)?;
    model_files::check_files(&files)?;
    files.sort_by(|a, b| a.path.cmp(&b.path));

    let map = context.cluster().fresh_map(context.deadline).await?;
    let mut model = pb::Model {
        name,
        files,
        vector_space: None,
    };
    let addresses = node_addresses(&map);
    if let Some(registered_model) = find_registered_model(&map.models, &model)? {
        let count = addresses.len() as u32;
        return Ok(pb::LoadModelResponse {
            model: Some(registered_model),
            loaded_count: count,
            node_count: count,
        });
    }

    let request = node::PrepareModelRequest {
        model: Some(model.clone()),
    };
    let responses = join_all(
        addresses
            .iter()
            .map(|address| send_to_node(&context, address, request.clone())),
    )
    .await;
    let (mut progress, space) = summarize_progress(responses)?;
    if space.is_none() {
        return Ok(progress);
    }

    // Now that the vector space is known, check again whether the model is already registered.
    model.vector_space = space;
    if let Some(registered_model) = find_registered_model(&map.models, &model)? {
        return Ok(pb::LoadModelResponse {
            model: Some(registered_model),
            ..progress
        });
    }
    match propose(&context, None, Command::PutModel(model.clone())).await? {
        Ok(_) => progress.model = Some(model),
        // A concurrent request has just registered a conflicting model. Return the progress without a model, so that
        // the client repeats its request. `find_registered_model` then reports the conflict.
        Err(MetadataRejection::ModelExists) => {}
        Err(MetadataRejection::TooManyModels) => return Err(too_many_models()),
        Err(rejection) => return Err(generic_rejection_error(rejection)),
    }
    refresh_cluster_map(&context).await;
    Ok(progress)
}

pub(crate) async fn delete(
    context: Context,
    request: pb::DeleteModelRequest,
) -> Result<pb::DeleteModelResponse, ApiError> {
    let idempotency_key = build_idempotency_key(&context, &request, &request.request_id)?;
    let name = request.model;
    validate::resource_name("model", &name)?;
    let command = Command::DeleteModel(node::DeleteModel { name: name.clone() });
    let (reason, message) = match propose(&context, Some(&idempotency_key), command).await? {
        Ok(_) => {
            refresh_cluster_map(&context).await;
            return Ok(pb::DeleteModelResponse {});
        }
        Err(MetadataRejection::ModelNotFound) => (Reason::ModelNotFound, format!("the cluster has no model {name:?}")),
        Err(MetadataRejection::ModelInUse) => (
            Reason::ModelInUse,
            format!(
                "a collection uses the model {name:?}, or the shard nodes were started with it; \
                     deleted collections count until they are purged"
            ),
        ),
        Err(rejection) => return Err(generic_rejection_error(rejection)),
    };
    Err(ApiError::new(reason, message).with_metadata("model", name))
}

/// Deletes the models that computed `fields`, which were dropped from a collection, unless the models are still in use.
/// Models belong to the whole cluster, so this does nothing for a caller that is limited to some collections.
pub(crate) async fn delete_unused(context: &Context, fields: &[pb::Field]) {
    let names: BTreeSet<&String> = fields.iter().map(|field| &field.model).collect();
    for name in names {
        if context.caller.has_all_collections() && !name.is_empty() {
            // Ignore the result. The metadata group rejects the command if the model is still in use. If the command
            // fails for another reason, the model remains until a user runs `omma model delete`.
            let command = Command::DeleteModel(node::DeleteModel { name: name.clone() });
            let _ = propose(context, None, command).await;
        }
    }
}

/// Returns whether the node rejected the request, as opposed to being unreachable or slow.
fn is_rejection(failure: &NodeRequestError) -> bool {
    failure.retry == RetryAction::Stop && failure.error.reason != Reason::DeadlineExceeded
}

/// Returns whether the node has found no copy of one of the model's files.
fn is_missing_file(failure: &NodeRequestError) -> bool {
    let mut fields = failure.error.fields.iter();
    fields.any(|(field, _)| field.starts_with("files["))
}

/// Returns the registered model that equals `candidate`, or `None` if it may be new. Models are compared by vector
/// space, or by their files if `candidate` has not been loaded yet. Fails on a name conflict.
fn find_registered_model(models: &[pb::Model], candidate: &pb::Model) -> Result<Option<pb::Model>, ApiError> {
    let conflict =
        |message: String, name: &str| Err(ApiError::new(Reason::ModelExists, message).with_metadata("model", name));
    let is_same = |model: &&pb::Model| match &candidate.vector_space {
        Some(_) => model.vector_space == candidate.vector_space,
        // Models without files, such as built-in models, can only be told apart by their names.
        None => model.files == candidate.files && (!candidate.files.is_empty() || model.name == candidate.name),
    };

    let same_model = models.iter().find(is_same);
    let is_name_taken = models.iter().any(|model| model.name == candidate.name);
    match (same_model, is_name_taken) {
        (Some(model), _) if model.name == candidate.name => Ok(Some(model.clone())),
        (Some(pb::Model { name, .. }), _) => {
            conflict(format!("the cluster has this model as {name:?}: use that name"), name)
        }
        (None, true) if candidate.vector_space.is_some() => conflict(
            format!(
                "the cluster has another model {:?}: give this one another name",
                candidate.name
            ),
            &candidate.name,
        ),
        (None, false) if models.len() >= MAX_MODELS => Err(too_many_models()),
        (None, _) => Ok(None),
    }
}

fn too_many_models() -> ApiError {
    let message = format!("the cluster already has the maximum of {MAX_MODELS} models");
    ApiError::new(Reason::QuotaExceeded, message).with_limit("models", MAX_MODELS)
}

/// Counts the nodes that have loaded a model. Also returns the model's vector space if loading is complete, which
/// requires that all reachable nodes have loaded the model, and that they are a majority of all nodes.
fn summarize_progress(
    responses: Vec<Result<node::PrepareModelResponse, NodeRequestError>>,
) -> Result<(pb::LoadModelResponse, Option<pb::VectorSpace>), ApiError> {
    let total_nodes = responses.len() as u32;
    let has_found_files = responses.iter().any(Result::is_ok);
    let mut reachable_count = 0;
    let mut spaces = Vec::new();
    for response in responses {
        match response {
            Ok(response) => {
                reachable_count += 1;
                // A node only reports the vector space once it has finished loading the model.
                if let Some(space) = response.vector_space {
                    spaces.push(space);
                }
            }
            // This node does not know the one with the files yet, or has not reached it. It tries again at the next poll.
            Err(failure) if has_found_files && is_missing_file(&failure) => {}
            Err(failure) if is_rejection(&failure) => return Err(failure.error),
            Err(_) => {}
        }
    }

    if spaces.iter().any(|space| *space != spaces[0]) {
        let message = "the model has different vector spaces on different shard nodes: give them all the same version";
        return Err(ApiError::new(Reason::UnusableModel, message));
    }
    let loaded_count = spaces.len() as u32;
    let is_done = loaded_count == reachable_count && 2 * loaded_count > total_nodes;
    let progress = pb::LoadModelResponse {
        model: None,
        loaded_count,
        node_count: reachable_count,
    };
    let space = if is_done { spaces.pop() } else { None };
    Ok((progress, space))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn space(id: &str) -> Option<pb::VectorSpace> {
        (!id.is_empty()).then(|| pb::VectorSpace {
            id: id.to_owned(),
            dimension: 2,
        })
    }

    #[test]
    fn a_model_is_loaded_once_all_reachable_nodes_and_a_majority_have_it() {
        // Each string describes one node: a kind of failure, the ID of the loaded vector space, or "" if still loading.
        let response = |id: &&str| match *id {
            "down" => Err(ApiError::new(Reason::NodeUnreachable, "").into()),
            "slow" => Err(ApiError::new(Reason::DeadlineExceeded, "").into()),
            "no file" => Err(ApiError::invalid_field("files[0]", "").into()),
            "not built in" => Err(ApiError::invalid_field("files", "").into()),
            "full" => Err(ApiError::new(Reason::DiskFull, "").into()),
            id => Ok(node::PrepareModelResponse {
                vector_space: space(id),
            }),
        };
        let progress_for = |ids: &[&str]| {
            let (progress, space) =
                summarize_progress(ids.iter().map(response).collect()).map_err(|error| error.reason)?;
            Ok((progress.loaded_count, progress.node_count, space.is_some()))
        };
        assert_eq!(progress_for(&["a", "a", ""]), Ok((2, 3, false)));
        assert_eq!(progress_for(&["a", "slow", "a"]), Ok((2, 2, true)));
        assert_eq!(progress_for(&["a", "down"]), Ok((1, 1, false)));
        assert_eq!(progress_for(&["a", "a", "full"]), Err(Reason::DiskFull));
        assert_eq!(progress_for(&["a", "a", "b"]), Err(Reason::UnusableModel));
        assert_eq!(progress_for(&["no file", "", "no file"]), Ok((0, 1, false)));
        assert_eq!(progress_for(&["a", "no file", "no file"]), Ok((1, 1, false)));
        assert_eq!(progress_for(&["a", "no file", "a"]), Ok((2, 2, true)));
        assert_eq!(progress_for(&["down", "no file"]), Err(Reason::InvalidArgument));
        assert_eq!(progress_for(&["a", "a", "not built in"]), Err(Reason::InvalidArgument));
    }

    #[test]
    fn names_and_vector_spaces_map_one_to_one() {
        let model = |name: &str, id, files: &[&str]| {
            let files = files.iter().map(|path| pb::ModelFile {
                path: (*path).to_owned(),
                ..Default::default()
            });
            pb::Model {
                name: name.to_owned(),
                vector_space: space(id),
                files: files.collect(),
            }
        };
        let models = [model("default", "d", &[]), model("one", "1", &["f"])];
        let lookup = |candidate| {
            find_registered_model(&models, &candidate)
                .map(|model| model.map(|model| model.name))
                .map_err(|error| error.message)
        };
        assert_eq!(lookup(model("one", "", &["f"])), Ok(Some("one".to_owned())));
        assert_eq!(lookup(model("default", "d", &["g"])), Ok(Some("default".to_owned())));
        for new in [
            model("built-in", "", &[]),
            model("one", "", &["g"]),
            model("two", "2", &["g"]),
        ] {
            assert_eq!(lookup(new), Ok(None));
        }
        for renamed_model in [model("two", "", &["f"]), model("two", "1", &["g"])] {
            assert!(lookup(renamed_model).unwrap_err().contains("as \"one\""));
        }
        assert!(lookup(model("one", "2", &["g"])).unwrap_err().contains("another name"));
        let full_list = vec![model("one", "1", &["f"]); MAX_MODELS];
        assert_eq!(
            find_registered_model(&full_list, &model("two", "", &["g"]))
                .unwrap_err()
                .reason,
            Reason::QuotaExceeded
        );
    }
}
