//! Looks for a query's picture in the thumbnails of its best hits.
//!
//! A small thing changes even the embedding of its region only a little, so its scene is often near the top, but not first.
//! Its pixels tell for certain, and also where exactly it is.

use std::collections::{HashMap, HashSet};
use std::time::Instant;

use omma_common::error::ApiError;
use omma_common::topk::rank;
use omma_proto::internal::v1::{LocatePictureRequest, ScoreScale, VectorQuery};
use omma_proto::v1 as pb;

use super::search::search_groups;
use super::{any_node, get};
use crate::router::GroupReader;
use crate::scatter::merge::{EncodedQuery, RequestOptions};
use crate::scatter::relevance::relevance;

/// Most images that are looked at.
const CANDIDATES: usize = 24;
/// Most of them that are chosen by their best regions. As these are discounted, they may be far down among the hits.
const BY_REGION: usize = 20;
/// An image is looked at if a region of it scores at most this much less than the best whole picture. So a query that is a whole
/// picture itself is mostly spared the time.
const LEEWAY: f32 = 0.03;
/// A hit with a higher score is the query itself, and says nothing about what else there is.
const ITSELF: f32 = 0.99;
/// A box with a larger area is the whole picture.
const NEARLY_ALL: f32 = 0.95;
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
    options: &RequestOptions,
    query: &EncodedQuery,
    answer: &mut pb::SearchResponse,
) -> Result<(), ApiError> {
    let (begun, mut by_region) = (Instant::now(), Vec::new());
    if let Some(regions) = only_regions(query) {
        by_region = search_groups(reader, &[regions], options).await?.swap_remove(0).hits;
    }
    let ids = candidates(query, &answer.hits, &by_region);
    if !ids.is_empty() {
        let places = locate(reader, query, ids).await?;
        by_region.retain(|hit| places.contains_key(&hit.id) && answer.hits.iter().all(|known| known.id != hit.id));
        answer.hits.extend(by_region);
        raise(&mut answer.hits, &places, query.scale);
        answer.timings.get_or_insert_default().second_look = begun.elapsed().try_into().ok();
    }
    answer.timings.get_or_insert_default().total = options.begun.elapsed().try_into().ok();
    answer.hits.retain(|hit| query.min_score.is_none_or(|least| hit.score >= least));
    answer.hits.truncate(query.k);
    Ok(())
}

/// The query for the images with the best regions, by their plain cosines.
fn only_regions(query: &EncodedQuery) -> Option<EncodedQuery> {
    let whole = query.vectors.iter().find(|vector| vector.regions_id != 0)?;
    let vectors = vec![VectorQuery { vector_id: whole.regions_id, regions_id: 0, weight: 1.0, ..whole.clone() }];
    Some(EncodedQuery { vectors, k: BY_REGION, min_score: None, by: None, ..query.clone() })
}

/// The ids of the images that are worth a look.
fn candidates(query: &EncodedQuery, hits: &[pb::Hit], by_region: &[pb::Hit]) -> Vec<String> {
    let is_one_vector = query.vectors.len() == 1;
    // Another image cannot join hits that are limited per value, or whose scores are of several vectors.
    let can_be_hit = |id: &String| (is_one_vector && query.by.is_none()) || hits.iter().any(|hit| hit.id == *id);
    let best_whole =
        hits.iter().map(|hit| hit.score).find(|score| *score < ITSELF).filter(|_| is_one_vector && !query.has_box);
    let promising =
        by_region.iter().filter(|hit| can_be_hit(&hit.id) && best_whole.is_none_or(|best| hit.score > best - LEEWAY));
    let (others, mut seen) = (if query.has_box { hits } else { &[] }, HashSet::new());
    let ids = others.iter().take(CANDIDATES - BY_REGION).chain(promising).chain(others).map(|hit| &hit.id);
    ids.filter(|id| seen.insert(*id)).take(CANDIDATES).cloned().collect()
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
            (hit.located, hit.r#box, hit.relevance) = (
                true,
                Some(*place).filter(|part| part.width * part.height < NEARLY_ALL),
                scale.map(|scale| relevance(scale, hit.score)),
            );
        }
    }
    hits.sort_by(|a, b| rank(a.score, &a.id, b.score, &b.id));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_regions_that_rival_the_whole_pictures_are_looked_at_unless_a_box_asks() {
        let hits = |all: &[(&str, f32)]| -> Vec<_> {
            all.iter()
                .map(|(id, score)| pb::Hit { id: (*id).to_owned(), score: *score, ..Default::default() })
                .collect()
        };
        let (wholes, regions) =
            (hits(&[("own", 1.0), ("a", 0.7), ("b", 0.6)]), hits(&[("x", 0.75), ("b", 0.69), ("a", 0.5)]));
        let chosen = |query: EncodedQuery| candidates(&query, &wholes, &regions).join(" ");
        let plain = EncodedQuery { vectors: vec![VectorQuery::default()], ..Default::default() };
        assert_eq!(chosen(plain.clone()), "x b");
        assert_eq!(chosen(EncodedQuery { has_box: true, ..plain.clone() }), "own a b x");
        assert_eq!(chosen(EncodedQuery { by: Some(pb::GroupBy::default()), ..plain.clone() }), "b");
        assert_eq!(chosen(EncodedQuery { vectors: vec![VectorQuery::default(); 2], ..plain }), "b a");
    }
}
