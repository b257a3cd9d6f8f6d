//! Looks for a query's picture in the thumbnails of its best hits.
//!
//! A small thing changes even the embedding of its region only a little, so its scene is often near the top, but not first.
//! Its pixels tell for certain, and also where exactly it is.

use std::collections::HashMap;
use std::time::Instant;

use omma_common::error::ApiError;
use omma_common::topk::rank;
use omma_proto::internal::v1::{LocatePictureRequest, ScoreScale};
use omma_proto::v1 as pb;

use super::{any_node, get};
use crate::router::GroupReader;
use crate::scatter::merge::EncodedQuery;
use crate::scatter::relevance::relevance;

/// Hits that are looked at.
const CANDIDATES: usize = 20;
/// What is left of a located hit's distance from the score 1. It keeps the order among such hits.
const DISTANCE_LEFT: f32 = 0.1;

/// The query for the shard groups. If a second look may follow, that can raise hits that `query` would leave out.
pub(super) fn widened(query: &EncodedQuery) -> EncodedQuery {
    match query.thumbnail.is_empty() {
        true => query.clone(),
        false => EncodedQuery { k: query.k.max(CANDIDATES), min_score: None, ..query.clone() },
    }
}

/// Turns the answer to the [`widened`] query into that to `query`. It has a thumbnail.
pub(super) async fn take(
    reader: GroupReader<'_>,
    query: &EncodedQuery,
    answer: &mut pb::SearchResponse,
) -> Result<(), ApiError> {
    let (begun, candidates) = (Instant::now(), &answer.hits[..answer.hits.len().min(CANDIDATES)]);
    // A whole picture mostly finds whole pictures, and is spared the time.
    if candidates.iter().any(|hit| query.has_box || hit.r#box.is_some()) {
        let places = locate(reader, query, candidates.iter().map(|hit| hit.id.clone()).collect()).await?;
        raise(&mut answer.hits, &places, query.scale);
        let (timings, took) = (answer.timings.get_or_insert_default(), begun.elapsed());
        let before: std::time::Duration = timings.total.unwrap_or_default().try_into().unwrap_or_default();
        (timings.second_look, timings.total) = (took.try_into().ok(), (before + took).try_into().ok());
    }
    answer.hits.retain(|hit| query.min_score.is_none_or(|least| hit.score >= least));
    answer.hits.truncate(query.k);
    Ok(())
}

/// Where the query's picture is in those of the images that have it.
async fn locate(
    reader: GroupReader<'_>,
    query: &EncodedQuery,
    ids: Vec<String>,
) -> Result<HashMap<String, pb::BoundingBox>, ApiError> {
    let wanted = pb::BatchGetImagesRequest { ids, include_thumbnail: true, ..Default::default() };
    let images = get::images(reader, &wanted, false).await?.into_iter().filter(|image| !image.thumbnail.is_empty());
    let (ids, thumbnails): (Vec<_>, Vec<_>) = images.map(|image| (image.id, image.thumbnail.into())).unzip();
    let request = LocatePictureRequest { part: query.thumbnail.clone(), thumbnails, client: reader.context.client.0 };
    let found = any_node::ask(reader.context, "take a second look", request, |_, answer| Ok(answer.boxes)).await?;
    Ok((0..).zip(ids).filter_map(|(position, id)| Some((id, *found.get(&position)?))).collect())
}

/// Gives the located hits their places, and scores that put them first.
fn raise(hits: &mut [pb::Hit], places: &HashMap<String, pb::BoundingBox>, scale: Option<ScoreScale>) {
    for hit in hits.iter_mut() {
        if let Some(place) = places.get(&hit.id) {
            hit.score = 1.0 - DISTANCE_LEFT * (1.0 - hit.score);
            (hit.located, hit.r#box, hit.relevance) =
                (true, Some(*place), scale.map(|scale| relevance(scale, hit.score)));
        }
    }
    hits.sort_by(|a, b| rank(a.score, &a.id, b.score, &b.id));
}
