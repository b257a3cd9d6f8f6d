//! Recommends images: clusters the likes into interests, searches for each of them, and lets them take turns.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Instant;

use omma_common::duplicates::marks;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_IDS;
use omma_common::vector::{normalise, to_bytes};
use omma_learn::{Interest, hubs_last, nearest};
use omma_proto::internal::v1::{Calibration, VectorQuery};
use omma_proto::v1 as pb;

use super::mixture::{self, Term};
use super::search::search_groups;
use super::{compute, diversity, filter, get, unknown_attributes, validate};
use crate::cluster_map::Collection;
use crate::context::Context;
use crate::router::GroupReader;
use crate::scatter::merge::{EncodedQuery, RequestOptions};

/// Most interests, each of which is a search.
const MAX_INTERESTS: usize = 16;
/// The weight of an interest's dislikes, if that of its likes is 1.
const DISLIKE_WEIGHT: f32 = 0.5;
/// So many of an interest's best candidates are compared with each other.
const NEIGHBOURHOOD: usize = 40;

/// Images, and the embedding of each.
#[derive(Default)]
struct Embedded {
    ids: Vec<String>,
    embeddings: Vec<Vec<f32>>,
}

pub(super) async fn recommend(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::RecommendRequest>,
) -> Result<pb::RecommendResponse, ApiError> {
    let (begun, freshness) = (Instant::now(), validate::freshness(request.consistency, &request.session_tokens)?);
    let (common, vector) = checked(&context, &collection, &request)?;
    let options =
        RequestOptions { begun, freshness, allow_partial: false, include_attributes: request.include_attributes };
    let reader = GroupReader { context: &context, collection: &collection, freshness: &options.freshness };
    let (likes, dislikes, unknown_ids) = read_history(reader, vector, &request).await?;
    let calibration = context.cluster().traits(vector).and_then(|traits| traits.calibration).unwrap_or_default();
    let (vector_id, likes) = (vector.id, Arc::new(likes));
    let (clustered, k) = (likes.clone(), common.k);
    let (interests, queries) = compute(move || plan(&clustered, &dislikes, vector_id, calibration, &common)).await?;
    let history: HashSet<String> = request.likes.iter().chain(&request.dislikes).cloned().collect();
    let mut found = Box::pin(candidates(reader, &queries, &history, &options)).await?;
    for (query, answer) in queries.iter().zip(&mut found) {
        Box::pin(diversity::choose(reader, query, &mut answer.hits)).await?;
    }
    if queries[0].diversity == 0.0 {
        Box::pin(put_hubs_last(reader, vector, &mut found)).await?;
    }
    let unseen_count = found.first().map_or(0, |answer| answer.unseen_count);
    let hits = take_turns(&interests, found.into_iter().map(|answer| answer.hits).collect(), k);
    let hits = Box::pin(explained(reader, vector, &likes, hits)).await?;
    let unmet = Vec::from_iter(queries[0].filter.as_ref().filter(|_| hits.is_empty()));
    let unknown_attributes = Box::pin(unknown_attributes::find(reader, &unmet)).await;
    Ok(pb::RecommendResponse { hits, unknown_ids, vector: vector.name.clone(), unseen_count, unknown_attributes })
}

/// The candidates of each query that are not in the `history`. Leaving out an id costs a hit, so at first a query only leaves out
/// those of its own interest, and has room for a few others.
async fn candidates(
    reader: GroupReader<'_>,
    queries: &[EncodedQuery],
    history: &HashSet<String>,
    options: &RequestOptions,
) -> Result<Vec<pb::SearchResponse>, ApiError> {
    let with_room =
        |query: EncodedQuery| EncodedQuery { k: query.k + query.k.min(history.len() - query.without.len()), ..query };
    let asked: Vec<_> = queries.iter().map(diversity::widened).map(with_room).collect();
    let mut found = search_groups(reader, &asked, options).await?;
    for ((query, asked), answer) in queries.iter().zip(&asked).zip(&mut found) {
        let may_have_more = answer.hits.len() == asked.k;
        answer.hits.retain(|hit| !history.contains(&hit.id));
        if may_have_more && answer.hits.len() < query.k {
            let again = [EncodedQuery { without: history.iter().cloned().collect(), ..diversity::widened(query) }];
            let reader = GroupReader { context: &reader.context.for_step(), ..reader };
            *answer = search_groups(reader, &again, options).await?.pop().unwrap_or_default();
        }
    }
    Ok(found)
}

/// Reorders the best candidates of each interest; see [`hubs_last`].
async fn put_hubs_last(
    reader: GroupReader<'_>,
    vector: &pb::NamedVector,
    found: &mut [pb::SearchResponse],
) -> Result<(), ApiError> {
    let best =
        |answer: &mut pb::SearchResponse| Vec::from_iter(answer.hits.drain(..NEIGHBOURHOOD.min(answer.hits.len())));
    let best = Vec::from_iter(found.iter_mut().map(best));
    let ids: BTreeSet<String> = best.iter().flatten().map(|hit| hit.id.clone()).collect();
    let known = get::embeddings(reader, vector, ids.into_iter().collect()).await?;
    let reordered = move |mut hits: Vec<pb::Hit>| {
        // The others were deleted meanwhile.
        hits.retain(|hit| known.contains_key(&hit.id));
        let (scores, embeddings): (Vec<_>, Vec<_>) = hits.iter().map(|hit| (hit.score, &known[&hit.id][..])).unzip();
        Vec::from_iter(hubs_last(&scores, &embeddings).into_iter().map(|at| std::mem::take(&mut hits[at])))
    };
    let best = compute(move || Vec::from_iter(best.into_iter().map(reordered))).await?;
    found.iter_mut().zip(best).for_each(|(answer, best)| drop(answer.hits.splice(..0, best)));
    Ok(())
}

/// What the searches of all interests have in common, and their vector.
fn checked<'a>(
    context: &Context,
    collection: &'a Collection,
    request: &pb::RecommendRequest,
) -> Result<(EncodedQuery, &'a pb::NamedVector), ApiError> {
    validate::count("likes", request.likes.len(), "ids", MAX_IDS)?;
    validate::at_most(
        "dislikes",
        ["and likes have", "entries"],
        request.likes.len() + request.dislikes.len(),
        "ids",
        MAX_IDS,
    )?;
    for (field, ids) in [("likes", &request.likes), ("dislikes", &request.dislikes)] {
        ids.iter().enumerate().try_for_each(|(i, id)| validate::image_id(&format!("{field}[{i}]"), id))?;
    }
    let liked: HashSet<&String> = request.likes.iter().collect();
    if let Some(i) = request.dislikes.iter().position(|id| liked.contains(id)) {
        return Err(ApiError::field(format!("dislikes[{i}]"), "is among the likes, too"));
    }
    let name = if request.vector.is_empty() { &collection.entry.default_vector } else { &request.vector };
    validate::collection_name("vector", name)?;
    let vector = collection.whole_vector("vector", name)?;
    let query = EncodedQuery {
        k: validate::k("k", request.k, &context.coordinator.limits)?,
        filter: filter::read("filter", request.filter.as_ref())?,
        diversity: validate::diversity("diversity", request.diversity)?,
        by: request.distinct.then(|| pb::GroupBy { attribute: marks::GROUP.to_owned(), max_hits: 1 }),
        names: vec![vector.name.clone()],
        ..EncodedQuery::default()
    };
    Ok((query, vector))
}

/// The likes, the dislikes, and the ids that are neither because they have no embedding.
async fn read_history(
    reader: GroupReader<'_>,
    vector: &pb::NamedVector,
    request: &pb::RecommendRequest,
) -> Result<(Embedded, Embedded, Vec<String>), ApiError> {
    let all: BTreeSet<&String> = request.likes.iter().chain(&request.dislikes).collect();
    let mut known = get::embeddings(reader, vector, all.iter().copied().cloned().collect()).await?;
    let unknown = all.into_iter().filter(|id| !known.contains_key(*id)).cloned().collect();
    let [likes, dislikes] = [&request.likes, &request.dislikes].map(|ids| {
        let (ids, embeddings) = ids.iter().filter_map(|id| known.remove_entry(id)).unzip();
        Embedded { ids, embeddings }
    });
    if likes.ids.is_empty() {
        let text =
            format!("none of the likes is an image with the vector {:?}, not even {:?}", vector.name, request.likes[0]);
        return Err(ApiError::new(Reason::ImageNotFound, text));
    }
    Ok((likes, dislikes, unknown))
}

/// The interests, and the query of each. Pure.
fn plan(
    likes: &Embedded,
    dislikes: &Embedded,
    vector_id: u32,
    calibration: Calibration,
    common: &EncodedQuery,
) -> (Vec<Interest>, Vec<EncodedQuery>) {
    let (scale, dimension) = (calibration.pictures, likes.embeddings[0].len());
    // Two kinds of fruit are alike, too, and still two interests.
    let same = scale.map(|scale| 1.0 - (1.0 - scale.alike) / 4.0);
    let interests = omma_learn::interests(&likes.embeddings, MAX_INTERESTS.min(common.k), same);
    let term = |mut embedding: Vec<f32>, weight| {
        normalise(&mut embedding, dimension).ok().map(|()| Term { embedding, weight, is_text: false })
    };
    // A dislike that resembles no like says nothing about them.
    let is_related = |(_, score): &(usize, f32)| scale.is_none_or(|scale| 2.0 * score > scale.unrelated + scale.alike);
    let nearest_like =
        |dislike: &Vec<f32>| nearest(likes.embeddings.iter().map(Vec::as_slice), dislike).filter(is_related);
    let nearest_likes: Vec<_> = dislikes.embeddings.iter().map(nearest_like).collect();
    let k = if common.diversity > 0.0 { common.k } else { common.k.max(NEIGHBOURHOOD) };
    let query = |interest: &Interest| {
        let (mut avoided, mut without) =
            (vec![0.0; dimension], Vec::from_iter(interest.likes.iter().map(|at| likes.ids[*at].clone())));
        for at in (0..nearest_likes.len())
            .filter(|at| nearest_likes[*at].is_some_and(|(like, _)| interest.likes.contains(&like)))
        {
            avoided.iter_mut().zip(&dislikes.embeddings[at]).for_each(|(sum, number)| *sum += number);
            without.push(dislikes.ids[at].clone());
        }
        let terms = Vec::from_iter(term(interest.sum.clone(), 1.0).into_iter().chain(term(avoided, -DISLIKE_WEIGHT)));
        let first = || (likes.embeddings[interest.likes[0]].clone(), scale);
        let (embedding, scale) = mixture::sum(&terms, calibration, dimension).unwrap_or_else(first);
        let vectors =
            vec![VectorQuery { vector_id, embedding: to_bytes(&embedding), weight: 1.0, ..Default::default() }];
        EncodedQuery { k, vectors, scale, without, ..common.clone() }
    };
    let queries = interests.iter().map(query).collect();
    (interests, queries)
}

/// Up to `k` different ones of the hits that were `found` for each interest. Each comes with its interest.
fn take_turns(interests: &[Interest], found: Vec<Vec<pb::Hit>>, k: usize) -> Vec<(&Interest, pb::Hit)> {
    let mut seen = HashSet::new();
    let weights: Vec<usize> = interests.iter().map(|interest| interest.likes.len()).collect();
    let (mut left, mut hits): (Vec<_>, _) = (found.into_iter().map(Vec::into_iter).collect(), Vec::new());
    for turn in omma_learn::turns(&weights) {
        if hits.len() == k || left.iter().all(|hits| hits.len() == 0) {
            break;
        }
        hits.extend(left[turn].find(|hit| seen.insert(hit.id.clone())).map(|hit| (&interests[turn], hit)));
    }
    hits
}

/// Names the like of its interest that each hit is nearest to.
async fn explained(
    reader: GroupReader<'_>,
    vector: &pb::NamedVector,
    likes: &Arc<Embedded>,
    hits: Vec<(&Interest, pb::Hit)>,
) -> Result<Vec<pb::Hit>, ApiError> {
    let unclear = hits.iter().filter(|(interest, _)| interest.likes.len() > 1).map(|(_, hit)| hit.id.clone());
    let embeddings: HashMap<_, _> = get::embeddings(reader, vector, unclear.collect()).await?;
    let (likes, hits) =
        (likes.clone(), Vec::from_iter(hits.into_iter().map(|(interest, hit)| (interest.likes.clone(), hit))));
    let explain = move |(own, hit): (Vec<usize>, pb::Hit)| {
        let candidates = own.iter().map(|at| likes.embeddings[*at].as_slice());
        let best = embeddings.get(&hit.id).and_then(|embedding| nearest(candidates, embedding)).map_or(0, |(at, _)| at);
        pb::Hit { because_of: likes.ids[own[best]].clone(), ..hit }
    };
    compute(move || hits.into_iter().map(explain).collect()).await
}
