//! Learns a projection from labels, and adds it as a field if it is better than its input.

mod labels;

use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_PROJECTED_DIMENSION;
use omma_common::schema::FieldView;
use omma_common::vector::to_bytes;
use omma_learn::{Method, SelectedModel};
use omma_proto::v1 as pb;

use super::fields;
use crate::api::call::request_id::identity;
use crate::cluster_map::Collection;
use crate::cluster_map::cache::unknown_collection;
use crate::context::Context;
use crate::router::GroupReader;
use crate::scatter::freshness::Freshness;
use crate::validate;

const USUAL_NAME: &str = "learned";

pub(crate) async fn learn(
    context: Context,
    request: pb::LearnProjectionRequest,
) -> Result<pb::LearnProjectionResponse, ApiError> {
    let identity = identity(&context, &request, &request.request_id)?;
    validate::collection_name("collection", &request.collection)?;
    for (field, name) in [("name", &request.name), ("input", &request.input)]
        .into_iter()
        .filter(|(_, name)| !name.is_empty())
    {
        validate::collection_name(field, name)?;
    }
    labels::check(&request)?;
    let map = context.cluster().fresh_map(context.deadline).await?;
    if map.aliases.contains_key(&request.collection) {
        return Err(ApiError::field(
            "collection",
            "is an alias; learning needs the collection's own name",
        ));
    }
    let collection = map
        .collection(&request.collection)
        .ok_or_else(|| unknown_collection(&request.collection))?;
    let input = input(collection, &request.input)?;
    let freshness = Freshness::linearizable();
    let busy = || {
        ApiError::new(
            Reason::Overloaded,
            "too many requests of this client wait to learn: send fewer at once",
        )
    };
    let turn = context
        .coordinator
        .limiters
        .training
        .acquire(context.client.0)
        .await
        .ok_or_else(busy)?;
    let reader = GroupReader {
        context: &context,
        collection,
        freshness: &freshness,
    };
    let (classes, mut response) = Box::pin(labels::read(reader, input, &request)).await?;
    let all_classes = request.all_classes;
    // The computation keeps the turn, even if its caller gives up.
    let learning = tokio::task::spawn_blocking(move || (omma_learn::learn_projection(&classes, all_classes), turn));
    let (learned, _) = learning
        .await
        .map_err(|error| ApiError::new(Reason::Internal, format!("learning has failed: {error}")))?;
    response.evaluations = learned.evaluations.iter().map(evaluation).collect();
    response.set_method(method(
        learned.selected.as_ref().and_then(|model| model.evaluation.method),
    ));
    if let Some(model) = learned.selected.filter(|_| !request.dry_run) {
        let projection = projection(&model);
        let name = if request.name.is_empty() {
            free_name(collection, &projection)
        } else {
            request.name
        };
        let field = Some(pb::Field {
            name: name.clone(),
            input: input.name.clone(),
            projection: Some(projection),
            ..Default::default()
        });
        let add = pb::AddFieldRequest {
            collection: request.collection,
            field,
            request_id: String::new(),
        };
        let added = Box::pin(fields::add_once(&context, &identity, add)).await?;
        // A repeated request gets the collection as its first attempt has left it, which may have chosen another name.
        let mut names: Vec<_> = added
            .collection
            .into_iter()
            .flat_map(|own| own.fields)
            .map(|field| field.name)
            .collect();
        response.field = if names.contains(&name) {
            name
        } else {
            names.pop().unwrap_or(name)
        };
        response.job_id = added.job_id;
    }
    Ok(response)
}

fn input<'a>(collection: &'a Collection, name: &str) -> Result<FieldView<'a>, ApiError> {
    let input = if name.is_empty() {
        collection.default_field("input")?.base()
    } else {
        collection.vector("input", name)?
    };
    if let Some(base) = input.computed_from() {
        return Err(ApiError::field(
            "input",
            format!("is learned itself: learn from {:?}", base.name),
        ));
    }
    if !input.is_ready() {
        return Err(ApiError::field("input", "is still being backfilled: wait for its job"));
    }
    validate::at_most(
        "input",
        ["has", "dimensions"],
        input.dimension(),
        "projected dimension",
        MAX_PROJECTED_DIMENSION,
    )?;
    Ok(input)
}

fn projection(model: &SelectedModel) -> pb::Projection {
    let quality = model
        .evaluation
        .known_classes
        .or(model.evaluation.new_classes)
        .unwrap_or_default();
    let unrelated_score = quality.mean_negative_score;
    let match_threshold = quality.mean_negative_score.midpoint(quality.mean_positive_score);
    pb::Projection {
        weights: to_bytes(&model.weights),
        unrelated_score,
        match_threshold,
        ..Default::default()
    }
}

/// The name that the collection has for this projection, or else a new one.
fn free_name(collection: &Collection, projection: &pb::Projection) -> String {
    let fields = &collection.entry.fields;
    let digest = blake3::hash(&projection.weights);
    let same = fields
        .iter()
        .find(|field| field.projection.as_ref().is_some_and(|own| digest == own.digest[..]));
    let mut names = std::iter::once(USUAL_NAME.to_owned()).chain((2..).map(|n| format!("{USUAL_NAME}-{n}")));
    let new = || names.find(|name| fields.iter().all(|field| field.name != *name));
    same.map(|field| field.name.clone()).or_else(new).unwrap_or_default()
}

fn method(method: Option<Method>) -> pb::LearningMethod {
    match method {
        None => pb::LearningMethod::None,
        Some(Method::Whitening) => pb::LearningMethod::Whitening,
        Some(Method::Lda) => pb::LearningMethod::Lda,
    }
}

fn evaluation(trial: &omma_learn::Evaluation) -> pb::Evaluation {
    let quality = |metrics: omma_learn::RetrievalMetrics| pb::Quality {
        precision_at_1: metrics.precision_at_1,
        mean_average_precision: metrics.mean_average_precision,
    };
    let [known_classes, new_classes] = [trial.known_classes, trial.new_classes].map(|own| own.map(quality));
    pb::Evaluation {
        method: method(trial.method).into(),
        known_classes,
        new_classes,
    }
}
