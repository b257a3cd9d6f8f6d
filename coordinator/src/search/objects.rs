//! Searches for each object in a query image: see `Query.objects`.
//!
//! A shard node detects the objects. Each prominent one then becomes an ordinary query, which is cropped to its box.

mod prominence;

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use omma_cluster::schema::FieldView;
use omma_cluster::schema::built_in::THUMBNAIL;
use omma_common::error::{ApiError, Reason};
use omma_common::models::is_detector;
use omma_nodes::cluster_map::Collection;
use omma_nodes::scatter::coverage::add_failures;
use omma_proto::v1 as pb;
use omma_proto::v1::query::Target;
use omma_proto_internal::v1::EncodeImageRequest;

use super::page::PlanResult;
use super::{PageToken, SearchOptions, execute, plan_page};
use crate::reads::{any_node, get};
use crate::router::GroupReader;

/// The default of `ObjectQuery.min_score`. It is lower than that of a field, because a user can ignore a wrong box, but
/// cannot choose a missing one.
const DEFAULT_MIN_SCORE: f32 = 0.01;
const DEFAULT_MAX_OBJECTS: usize = 8;
/// The maximum number of objects that are searched for concurrently. Each search sends the query image to an encoder,
/// whose queue only has room for a few large files of one client.
const MAX_CONCURRENT_SEARCHES: usize = 4;
/// How long to wait for a node before trying another one as well. On a CPU, a healthy node needs seconds for an image.
const DETECTION_STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Adds the objects of a validated query and their hits to `response`, which has the hits for the whole image. `token`
/// is the position of the first page, and `remaining_bytes` is the room that is left in the response.
///
/// # Errors
/// Fails if the query selects no detector, or if the detection or any of the searches fails.
pub(crate) async fn add_to_response(
    reader: GroupReader<'_>,
    options: SearchOptions<'_>,
    query: &pb::Query,
    token: &PageToken,
    mut remaining_bytes: usize,
    response: &mut pb::SearchResponse,
) -> Result<(), ApiError> {
    let objects = detect(reader, query).await?;
    let searches: Vec<_> = objects
        .iter()
        .map(|object| search_object(reader, options, query, object, token))
        .collect();
    let results: Vec<PlanResult> = futures::stream::iter(searches)
        .buffered(MAX_CONCURRENT_SEARCHES)
        .try_collect()
        .await?;

    for (object, result) in objects.into_iter().zip(results) {
        let page = result
            .into_page(reader, options, token.clone(), &mut remaining_bytes)
            .await?;
        add_failures(
            response.coverage.get_or_insert_default(),
            page.coverage.unwrap_or_default(),
        );
        response.objects.push(pb::ObjectHits {
            label: object.label,
            score: object.score,
            r#box: object.r#box,
            hits: page.hits,
            truncated: page.truncated,
        });
    }
    response.timings.get_or_insert_default().total = options.started.elapsed().try_into().ok();
    Ok(())
}

/// Returns the most prominent objects in the query image.
async fn detect(reader: GroupReader<'_>, query: &pb::Query) -> Result<Vec<pb::DetectedObject>, ApiError> {
    let options = *query.objects.clone().unwrap_or_default();
    let field = select_field(reader.collection, &options)?;
    let labels = match field {
        Some(field) if options.labels.is_empty() => field.class_names().to_vec(),
        _ => options.labels,
    };

    let context = reader.context;
    let map = context.cluster().map().await?;
    let request = EncodeImageRequest {
        vector_space_id: detector_space_id(&map.models, field)?,
        content: image_content(reader, query).await?,
        client: context.client.0,
        objects: Some(pb::ObjectSettings {
            labels,
            min_score: options.min_score.or(Some(DEFAULT_MIN_SCORE)),
        }),
        ..Default::default()
    };
    // Leave time for a second node, in case the first one is frozen.
    let stall_timeout = DETECTION_STALL_TIMEOUT.min(context.deadline.remaining() / 2);
    let objects =
        any_node::send_with_stall_timeout(context, "detect objects", request, stall_timeout, |_, response| {
            Ok(response.objects)
        })
        .await?;

    let limit = match options.max_objects {
        0 => DEFAULT_MAX_OBJECTS,
        count => count as usize,
    };
    Ok(prominence::select(objects, limit))
}

/// Returns the field whose detector to use. Only a query with its own labels can do without one.
fn select_field<'a>(collection: &'a Collection, options: &pb::ObjectQuery) -> Result<Option<FieldView<'a>>, ApiError> {
    let is_selected =
        |field: &FieldView| field.is_objects() && (options.field.is_empty() || options.field == field.name);
    let field = collection.schema().user_fields().rfind(is_selected);
    if field.is_some() {
        return Ok(field);
    }

    let (path, problem) = if !options.field.is_empty() {
        (
            "query.objects.field",
            "is not one of the collection's fields of detected objects",
        )
    } else if options.labels.is_empty() {
        (
            "query.objects",
            "needs labels (--objects=LABEL,LABEL in the CLI), because the collection has no field of detected objects",
        )
    } else {
        return Ok(None);
    };
    Err(ApiError::invalid_field_with_reason(
        Reason::FieldNotFound,
        path,
        problem,
    ))
}

/// Identifies the model of `field`, or else the cluster's only detector.
fn detector_space_id(models: &[pb::Model], field: Option<FieldView>) -> Result<String, ApiError> {
    let is_selected = |model: &pb::Model| field.is_none_or(|field| field.model.is_empty() || field.model == model.name);
    let detectors: Vec<_> = models
        .iter()
        .filter(|model| is_detector(model) && is_selected(model))
        .collect();
    let problem = match detectors[..] {
        [detector] => return Ok(detector.vector_space.clone().unwrap_or_default().id),
        [] => "needs a detector: upload one with `omma model add owlvit`",
        _ => "is ambiguous, because the cluster has several detectors: add one of them to the collection",
    };
    Err(ApiError::invalid_field_with_reason(
        Reason::ModelNotFound,
        "query.objects",
        problem,
    ))
}

/// Returns the query's image file, or the thumbnail of its stored image.
async fn image_content(reader: GroupReader<'_>, query: &pb::Query) -> Result<Bytes, ApiError> {
    let content = match &query.target {
        Some(Target::Image(content)) => Some(content.clone()),
        Some(Target::ImageId(id)) => get::image(reader, id, &[THUMBNAIL]).await?.values.remove(&THUMBNAIL),
        _ => None,
    };
    content.ok_or_else(|| ApiError::invalid_field("query.image_id", "has no thumbnail: send the image file instead"))
}

/// Runs `query` with its image cropped to `object`.
async fn search_object(
    reader: GroupReader<'_>,
    options: SearchOptions<'_>,
    query: &pb::Query,
    object: &pb::DetectedObject,
    token: &PageToken,
) -> Result<PlanResult, ApiError> {
    let cropped_query = pb::Query {
        r#box: object.r#box,
        objects: None,
        facets: Vec::new(),
        include_total: false,
        ..query.clone()
    };
    let plan = plan_page(reader, options, &cropped_query, token).await?;
    Ok(execute(reader, &[plan], options).await?.pop().unwrap_or_default())
}
