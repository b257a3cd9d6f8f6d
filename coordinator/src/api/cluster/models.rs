//! The cluster's models. A coordinator keeps nothing of them: it passes their files to one shard node, from which the
//! others get them, and lists a model once the nodes have loaded it.

use std::collections::BTreeSet;

use futures::future::join_all;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_MODELS;
use omma_common::model_files;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::{self as node, MetadataRejection};
use omma_proto::v1 as pb;

use crate::api::call::model_files::{addresses, call};
use crate::api::call::propose::{propose, refresh_map};
use crate::api::call::rejections::other_rejection;
use crate::api::call::request_id::identity;
use crate::context::Context;
use crate::error::{CallError, RetryAction};
use crate::validate;

pub(crate) async fn list(context: Context, _: pb::ListModelsRequest) -> Result<pb::ListModelsResponse, ApiError> {
    let map = context.cluster().fresh_map(context.deadline).await?;
    let default_model = map.default_model().map(|model| model.name.clone()).unwrap_or_default();
    Ok(pb::ListModelsResponse {
        models: map.models.clone(),
        default_model,
    })
}

/// All coordinators choose the same node, so any of them can go on with an upload.
pub(crate) async fn upload(
    context: Context,
    part: pb::UploadModelFileRequest,
) -> Result<pb::UploadModelFileResponse, ApiError> {
    model_files::check_part(&part)?;
    let map = context.cluster().map().await?;
    let request = node::StoreModelFileRequest {
        part: Some(part),
        client: None,
    };
    let mut unreachable = ApiError::new(Reason::NodeUnreachable, "the cluster has no shard nodes");
    for address in addresses(&map) {
        match call(&context, address, request.clone()).await {
            Ok(stored) => {
                return Ok(pb::UploadModelFileResponse {
                    received_bytes: stored.received_bytes,
                });
            }
            Err(failure) if is_rejection(&failure) => return Err(failure.error),
            Err(failure) => unreachable = failure.error,
        }
    }
    Err(unreachable)
}

pub(crate) async fn load(context: Context, request: pb::LoadModelRequest) -> Result<pb::LoadModelResponse, ApiError> {
    let pb::LoadModelRequest { model: name, mut files } = request;
    validate::collection_name("model", &name)?;
    model_files::check_files(&files)?;
    files.sort_by(|a, b| a.path.cmp(&b.path));
    let map = context.cluster().fresh_map(context.deadline).await?;
    let mut model = pb::Model {
        name,
        files,
        vector_space: None,
    };
    let addresses = addresses(&map);
    if let Some(listed) = find(&map.models, &model)? {
        let count = addresses.len() as u32;
        return Ok(pb::LoadModelResponse {
            model: Some(listed),
            loaded_count: count,
            node_count: count,
        });
    }
    let request = node::PrepareModelRequest {
        model: Some(model.clone()),
    };
    let responses = join_all(addresses.iter().map(|address| call(&context, address, request.clone()))).await;
    let (mut progress, space) = tally(responses)?;
    if space.is_none() {
        return Ok(progress);
    }
    model.vector_space = space;
    if let Some(listed) = find(&map.models, &model)? {
        return Ok(pb::LoadModelResponse {
            model: Some(listed),
            ..progress
        });
    }
    match propose(&context, None, Command::PutModel(model.clone())).await? {
        Ok(_) => progress.model = Some(model),
        // Another call has just added a model. The next one finds it, and says which.
        Err(MetadataRejection::ModelExists) => {}
        Err(MetadataRejection::TooManyModels) => return Err(too_many()),
        Err(rejection) => return Err(other_rejection(rejection)),
    }
    refresh_map(&context).await;
    Ok(progress)
}

pub(crate) async fn delete(
    context: Context,
    request: pb::DeleteModelRequest,
) -> Result<pb::DeleteModelResponse, ApiError> {
    let identity = identity(&context, &request, &request.request_id)?;
    let name = request.model;
    validate::collection_name("model", &name)?;
    let command = Command::DeleteModel(node::DeleteModel { name: name.clone() });
    let (reason, text) = match propose(&context, Some(&identity), command).await? {
        Ok(_) => {
            refresh_map(&context).await;
            return Ok(pb::DeleteModelResponse {});
        }
        Err(MetadataRejection::ModelNotFound) => (Reason::ModelNotFound, format!("the cluster has no model {name:?}")),
        Err(MetadataRejection::ModelInUse) => (
            Reason::ModelInUse,
            format!("a collection uses the model {name:?}, or the shard nodes were started with it"),
        ),
        Err(rejection) => return Err(other_rejection(rejection)),
    };
    Err(ApiError::new(reason, text).with("model", name))
}

/// Deletes the models of fields that are gone, unless others use them. They are the cluster's, so they stay after a
/// tenant's request.
pub(crate) async fn release(context: &Context, fields: &[pb::Field]) {
    let names: BTreeSet<&String> = fields.iter().map(|field| &field.model).collect();
    for name in names {
        if context.caller.has_all_collections() && !name.is_empty() {
            // A rejection says that it is needed. After a failure, `omma model delete` can still delete it.
            let _ = propose(
                context,
                None,
                Command::DeleteModel(node::DeleteModel { name: name.clone() }),
            )
            .await;
        }
    }
}

/// Whether the node has answered with an error.
fn is_rejection(failure: &CallError) -> bool {
    failure.next == RetryAction::Stop && failure.error.reason != Reason::DeadlineExceeded
}

/// The listed model that is `wanted`; `None` if that may be a new one. Its vector space is unknown before it is loaded.
fn find(listed: &[pb::Model], wanted: &pb::Model) -> Result<Option<pb::Model>, ApiError> {
    let exists = |text: String, name: &str| Err(ApiError::new(Reason::ModelExists, text).with("model", name));
    let is_same = |model: &&pb::Model| match &wanted.vector_space {
        Some(_) => model.vector_space == wanted.vector_space,
        None => model.files == wanted.files && (!wanted.files.is_empty() || model.name == wanted.name),
    };
    match (
        listed.iter().find(is_same),
        listed.iter().any(|model| model.name == wanted.name),
    ) {
        (Some(same), _) if same.name == wanted.name => Ok(Some(same.clone())),
        (Some(pb::Model { name, .. }), _) => {
            exists(format!("the cluster has this model as {name:?}: use that name"), name)
        }
        (None, true) if wanted.vector_space.is_some() => exists(
            format!(
                "the cluster has another model {:?}: give this one another name",
                wanted.name
            ),
            &wanted.name,
        ),
        (None, false) if listed.len() >= MAX_MODELS => Err(too_many()),
        (None, _) => Ok(None),
    }
}

fn too_many() -> ApiError {
    let text = format!("the cluster already has the maximum of {MAX_MODELS} models");
    ApiError::new(Reason::QuotaExceeded, text).with_limit("models", MAX_MODELS)
}

/// Counts the answers of all nodes. Also returns the vector space once all that answer have it, and these are a
/// majority.
fn tally(
    responses: Vec<Result<node::PrepareModelResponse, CallError>>,
) -> Result<(pb::LoadModelResponse, Option<pb::VectorSpace>), ApiError> {
    let asked = responses.len() as u32;
    let mut node_count = 0;
    let mut spaces = Vec::new();
    for response in responses {
        match response {
            Ok(response) => {
                node_count += 1;
                spaces.extend(response.vector_space);
            }
            Err(failure) if is_rejection(&failure) => return Err(failure.error),
            Err(_) => {}
        }
    }
    if spaces.iter().any(|space| *space != spaces[0]) {
        let text = "the model has different vector spaces on different shard nodes: give them all the same version";
        return Err(ApiError::new(Reason::UnusableModel, text));
    }
    let loaded_count = spaces.len() as u32;
    let is_done = loaded_count == node_count && 2 * loaded_count > asked;
    Ok((
        pb::LoadModelResponse {
            model: None,
            loaded_count,
            node_count,
        },
        spaces.pop().filter(|_| is_done),
    ))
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
    fn a_model_is_loaded_when_all_that_answer_have_it_and_are_a_majority() {
        let response = |id: &&str| match *id {
            "down" => Err(ApiError::new(Reason::NodeUnreachable, "").into()),
            "slow" => Err(ApiError::new(Reason::DeadlineExceeded, "").into()),
            "full" => Err(ApiError::new(Reason::DiskFull, "").into()),
            id => Ok(node::PrepareModelResponse {
                vector_space: space(id),
            }),
        };
        let of = |ids: &[&str]| {
            let (progress, space) = tally(ids.iter().map(response).collect()).map_err(|error| error.reason)?;
            Ok((progress.loaded_count, progress.node_count, space.is_some()))
        };
        assert_eq!(of(&["a", "a", ""]), Ok((2, 3, false)));
        assert_eq!(of(&["a", "slow", "a"]), Ok((2, 2, true)));
        assert_eq!(of(&["a", "down"]), Ok((1, 1, false)));
        assert_eq!(of(&["a", "a", "full"]), Err(Reason::DiskFull));
        assert_eq!(of(&["a", "a", "b"]), Err(Reason::UnusableModel));
    }

    #[test]
    fn a_name_and_a_vector_space_belong_together() {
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
        let listed = [model("default", "d", &[]), model("one", "1", &["f"])];
        let of = |wanted| {
            find(&listed, &wanted)
                .map(|found| found.map(|model| model.name))
                .map_err(|error| error.message)
        };
        assert_eq!(of(model("one", "", &["f"])), Ok(Some("one".to_owned())));
        assert_eq!(of(model("default", "d", &["g"])), Ok(Some("default".to_owned())));
        for new in [
            model("built-in", "", &[]),
            model("one", "", &["g"]),
            model("two", "2", &["g"]),
        ] {
            assert_eq!(of(new), Ok(None));
        }
        for renamed in [model("two", "", &["f"]), model("two", "1", &["g"])] {
            assert!(of(renamed).unwrap_err().contains("as \"one\""));
        }
        assert!(of(model("one", "2", &["g"])).unwrap_err().contains("another name"));
        let full = vec![model("one", "1", &["f"]); MAX_MODELS];
        assert_eq!(
            find(&full, &model("two", "", &["g"])).unwrap_err().reason,
            Reason::QuotaExceeded
        );
    }
}
