//! Adds named vectors to collections, and drops them.

use std::time::SystemTime;

use omma_common::error::{ApiError, Reason};
use omma_common::limits::{MAX_PROJECTIONS, MAX_VECTORS};
use omma_common::models::whole_space;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::{self as node, MetadataRefusal};
use omma_proto::v1 as pb;

use super::collections::change;
use super::projections;
use super::propose::other_refusal;
use super::request_id::identity;
use super::validate::{self, Surroundings};
use crate::cluster_map::cache::unknown_collection;
use crate::context::Context;

/// The error for a client who wanted to change the vectors of `collection`.
pub(super) fn refused(refusal: MetadataRefusal, collection: &str) -> ApiError {
    let (reason, problem) = match refusal {
        MetadataRefusal::VectorNotFound => {
            (Reason::VectorNotFound, "has no vector of this name, or none that can be used so")
        }
        MetadataRefusal::VectorExists => (
            Reason::VectorExists,
            "has a vector of this name or this model already, with other settings: `omma collection get` shows them",
        ),
        MetadataRefusal::VectorInUse => (
            Reason::VectorInUse,
            "searches by this vector, and no other model is ready to take over: wait for its job, or choose another default",
        ),
        MetadataRefusal::VectorNeeded => (
            Reason::VectorInUse,
            "has a learned vector or a subscription that needs this one: drop that first (`omma subscription list` has their vectors)",
        ),
        MetadataRefusal::TooManyProjections => {
            let (count, mib) = (MAX_PROJECTIONS.0, MAX_PROJECTIONS.1 >> 20);
            let text =
                format!("a cluster has at most {count} projections, of {mib} MiB together: drop a learned vector");
            return ApiError::new(Reason::TooManyCollections, text).with_limit("projections", count);
        }
        MetadataRefusal::ModelNotFound => (Reason::ModelNotFound, "cannot get the model: it was deleted just now"),
        MetadataRefusal::TooManyVectors => {
            let problem = format!("is one too many: a collection has at most {MAX_VECTORS}");
            return ApiError::field("vector", problem).with_limit("vectors", MAX_VECTORS);
        }
        other => return other_refusal(other),
    };
    ApiError::new(reason, format!("collection {collection:?} {problem}")).with("collection", collection)
}

/// The vectors of a new collection, checked and completed.
pub(super) async fn of_new_collection(
    context: &Context,
    vectors: Vec<pb::NewVector>,
    vector_space: Option<pb::VectorSpace>,
    without_thumbnails: bool,
) -> Result<Vec<pb::NewVector>, ApiError> {
    let map = context.cluster().fresh_map(context.deadline).await?;
    let within = Surroundings { models: &map.models, knows_regions: map.knows_regions, vectors: &[] };
    if vectors.is_empty() {
        let no_model =
            || ApiError::new(Reason::NoEncoder, "the cluster has no model: give the collection a vector_space");
        let own = map.encoder_space.as_ref();
        let usual = own.map(|own| if map.knows_regions { whole_space(own) } else { own.clone() });
        let vector_space = Some(vector_space.or(usual).ok_or_else(no_model)?);
        return Ok(vec![validate::new_vector("", pb::NewVector { vector_space, ..Default::default() }, within)?]);
    }
    if vector_space.is_some() {
        return Err(ApiError::field("vector_space", "cannot be combined with vectors"));
    }
    validate::count("vectors", vectors.len(), "vectors", MAX_VECTORS)?;
    let mut checked: Vec<pb::NewVector> = Vec::new();
    for (i, new) in vectors.into_iter().enumerate() {
        let path = format!("vectors[{i}].");
        let new = complete(context, &path, new, Surroundings { vectors: &checked, ..within }).await?;
        check_can_follow(&path, &new, without_thumbnails)?;
        let is_twin = |other: &pb::NewVector| other.vector_space == new.vector_space && other.regions == new.regions;
        if checked.iter().any(|other| other.name == new.name || (is_twin(other) && !new.model.is_empty())) {
            return Err(ApiError::field(format!("vectors[{i}]"), "has the name or the model of an earlier one"));
        }
        checked.push(new);
    }
    Ok(checked)
}

/// Checks a new vector, and completes it.
async fn complete(
    context: &Context,
    path: &str,
    new: pb::NewVector,
    within: Surroundings<'_>,
) -> Result<pb::NewVector, ApiError> {
    match new.projection {
        Some(_) => Box::pin(projections::prepare(context, path, new, within.vectors)).await,
        None => validate::new_vector(path, new, within),
    }
}

fn check_can_follow(path: &str, new: &pb::NewVector, without_thumbnails: bool) -> Result<(), ApiError> {
    let problem = "needs thumbnails to compute the vector from, and the collection keeps none";
    if new.background && without_thumbnails {
        Err(ApiError::field(format!("{path}background"), problem))
    } else {
        Ok(())
    }
}

/// The vectors of a collection as they were added, the default first.
fn default_first(collection: &pb::Collection) -> Vec<pb::NewVector> {
    let mut vectors = collection.vectors.clone();
    vectors.sort_by_key(|vector| vector.name != collection.default_vector);
    let as_added = |pb::NamedVector { name, model, vector_space, background, regions, projection, .. }| pb::NewVector {
        projection,
        name,
        model,
        vector_space,
        background,
        regions,
    };
    vectors.into_iter().map(as_added).collect()
}

pub(super) async fn add(context: Context, request: pb::AddVectorRequest) -> Result<pb::AddVectorResponse, ApiError> {
    let identity = identity(&context, &request, &request.request_id)?;
    add_once(&context, &identity, request).await
}

/// Adds a vector for the request with this `identity`.
pub(super) async fn add_once(
    context: &Context,
    identity: &node::RequestIdentity,
    request: pb::AddVectorRequest,
) -> Result<pb::AddVectorResponse, ApiError> {
    let name = request.collection;
    validate::collection_name("collection", &name)?;
    let map = context.cluster().fresh_map(context.deadline).await?;
    let new = request.vector.ok_or_else(|| ApiError::field("vector", "must be set"))?;
    let collection = map.collection(&name);
    if (new.regions || new.projection.is_some()) && collection.is_none() {
        return Err(unknown_collection(&name));
    }
    let vectors = &collection.map(|collection| default_first(&collection.entry)).unwrap_or_default();
    let is_filling = |v: &pb::NamedVector| {
        v.state() == pb::VectorState::Filling && new.projection.iter().any(|p| p.source == v.name)
    };
    if collection.is_some_and(|collection| collection.entry.vectors.iter().any(is_filling)) {
        return Err(ApiError::field("vector.projection.source", "is still being filled: wait for its job"));
    }
    let within = Surroundings { models: &map.models, knows_regions: map.knows_regions, vectors };
    let new = complete(context, "vector.", new, within).await?;
    check_can_follow("vector.", &new, map.collections.get(&name).is_some_and(|c| c.entry.without_thumbnails))?;
    let add = node::AddVector { collection: name.clone(), vector: Some(new), time: Some(SystemTime::now().into()) };
    let done = change(context, identity, &name, Command::AddVector(add)).await?;
    Ok(pb::AddVectorResponse { collection: Some(done.collection), job_id: done.job_id })
}

pub(super) async fn drop(context: Context, request: pb::DropVectorRequest) -> Result<pb::DropVectorResponse, ApiError> {
    let identity = identity(&context, &request, &request.request_id)?;
    let pb::DropVectorRequest { collection: name, vector, request_id: _ } = request;
    validate::collection_name("collection", &name)?;
    validate::collection_name("vector", &vector)?;
    let drop = node::DropVector { collection: name.clone(), vector, time: Some(SystemTime::now().into()) };
    let done = change(&context, &identity, &name, Command::DropVector(drop)).await?;
    Ok(pb::DropVectorResponse { collection: Some(done.collection) })
}
