//! Learns a projection from labels, and adds it as a named vector if it is better than its source.

mod labels;

use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_PROJECTED_DIMENSION;
use omma_common::vector::to_bytes;
use omma_learn::{Chosen, Method};
use omma_proto::v1 as pb;
use tokio::sync::Semaphore;

use super::request_id::identity;
use super::{compute, validate, vectors};
use crate::cluster_map::Collection;
use crate::cluster_map::cache::unknown_collection;
use crate::cluster_map::map::dimension;
use crate::context::Context;
use crate::router::GroupReader;

/// One request of a process learns at a time: it takes a core for seconds, and hundreds of megabytes.
static LEARNING: Semaphore = Semaphore::const_new(1);
const USUAL_NAME: &str = "learned";

pub(super) async fn learn(
    context: Context,
    request: pb::LearnVectorRequest,
) -> Result<pb::LearnVectorResponse, ApiError> {
    let identity = identity(&context, &request, &request.request_id)?;
    validate::collection_name("collection", &request.collection)?;
    for (field, name) in
        [("name", &request.name), ("source", &request.source)].into_iter().filter(|(_, name)| !name.is_empty())
    {
        validate::collection_name(field, name)?;
    }
    labels::check(&request)?;
    let map = context.cluster().fresh_map(context.deadline).await?;
    if map.aliases.contains_key(&request.collection) {
        return Err(ApiError::field("collection", "is an alias; learning needs the collection's own name"));
    }
    let collection = map.collection(&request.collection).ok_or_else(|| unknown_collection(&request.collection))?;
    let (source, freshness) = (source(collection, &request.source)?, validate::freshness(0, &[])?);
    let turn = LEARNING.acquire().await.map_err(|closed| ApiError::new(Reason::Internal, closed.to_string()))?;
    let reader = GroupReader { context: &context, collection, freshness: &freshness };
    let (classes, mut answer) = Box::pin(labels::read(reader, source, &request)).await?;
    let all_classes = request.all_classes;
    // The computation keeps the turn, even if its caller gives up.
    let (learned, _) = compute(move || (omma_learn::learn(&classes, all_classes), turn)).await?;
    answer.trials = learned.trials.iter().map(trial).collect();
    answer.set_method(method(learned.chosen.as_ref().and_then(|chosen| chosen.trial.method)));
    if let Some(chosen) = learned.chosen.filter(|_| !request.dry_run) {
        let projection = projection(source, &chosen);
        let name = if request.name.is_empty() { free_name(collection, &projection) } else { request.name };
        let vector = Some(pb::NewVector { name: name.clone(), projection: Some(projection), ..Default::default() });
        let add = pb::AddVectorRequest { collection: request.collection, vector, request_id: String::new() };
        let added = Box::pin(vectors::add_once(&context, &identity, add)).await?;
        // A repeated request gets the collection as its first attempt has left it, which may have chosen another name.
        let mut names =
            Vec::from_iter(added.collection.into_iter().flat_map(|own| own.vectors).map(|vector| vector.name));
        answer.vector = if names.contains(&name) { name } else { names.pop().unwrap_or(name) };
        answer.job_id = added.job_id;
    }
    Ok(answer)
}

fn source<'a>(collection: &'a Collection, name: &str) -> Result<&'a pb::NamedVector, ApiError> {
    let source = match name {
        "" => collection.source_of(collection.vector("source", &collection.entry.default_vector)?),
        name => collection.whole_vector("source", name)?,
    };
    if let Some(projection) = &source.projection {
        return Err(ApiError::field("source", format!("is learned itself: learn from {:?}", projection.source)));
    }
    if source.state() == pb::VectorState::Filling {
        return Err(ApiError::field("source", "is still being filled: wait for its job"));
    }
    validate::at_most(
        "source",
        ["has", "dimensions"],
        dimension(source),
        "projected dimension",
        MAX_PROJECTED_DIMENSION,
    )?;
    Ok(source)
}

fn projection(source: &pb::NamedVector, chosen: &Chosen) -> pb::Projection {
    let quality = chosen.trial.known_classes.or(chosen.trial.new_classes).unwrap_or_default();
    let (unrelated_score, alike_score) =
        (quality.unrelated_score, quality.unrelated_score.midpoint(quality.same_score));
    pb::Projection {
        source: source.name.clone(),
        numbers: to_bytes(&chosen.numbers),
        unrelated_score,
        alike_score,
        ..Default::default()
    }
}

/// The name that the collection has for this projection, or else a new one.
fn free_name(collection: &Collection, projection: &pb::Projection) -> String {
    let (vectors, digest) = (&collection.entry.vectors, blake3::hash(&projection.numbers));
    let same = vectors.iter().find(|vector| vector.projection.as_ref().is_some_and(|own| digest == own.digest[..]));
    let mut names = std::iter::once(USUAL_NAME.to_owned()).chain((2..).map(|n| format!("{USUAL_NAME}-{n}")));
    let new = || names.find(|name| vectors.iter().all(|vector| vector.name != *name));
    same.map(|vector| vector.name.clone()).or_else(new).unwrap_or_default()
}

fn method(method: Option<Method>) -> pb::LearningMethod {
    match method {
        None => pb::LearningMethod::None,
        Some(Method::Whitening) => pb::LearningMethod::Whitening,
        Some(Method::Lda) => pb::LearningMethod::Lda,
    }
}

fn trial(trial: &omma_learn::Trial) -> pb::Trial {
    let quality = |omma_learn::Quality { precision, mean_average_precision, .. }| pb::Quality {
        precision,
        mean_average_precision,
    };
    let [known_classes, new_classes] = [trial.known_classes, trial.new_classes].map(|own| own.map(quality));
    pb::Trial { method: method(trial.method).into(), known_classes, new_classes }
}
