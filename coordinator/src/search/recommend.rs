//! Recommends images: clusters the likes into interests, searches for each of them, and lets them take turns.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use omma_common::error::{ApiError, Reason};
use omma_common::limits::{MAX_IDS, MAX_PAGE_BYTES};
use omma_common::plan::{self, Collapser};
use omma_common::schema::FieldView;
use omma_common::vector::{normalise, to_bytes};
use omma_learn::{Interest, nearest_neighbor};
use omma_proto::internal::v1::{Calibration, GetKeptCopiesRequest, GroupQuery, ScoreScale};
use omma_proto::v1 as pb;

use super::page::{Found, PageHit};
use super::planner::boxed;
use super::stages::{Diversify, DropHidden, HubsLast};
use super::terms::{self, Term};
use super::{Options, PageToken, Plan, execute};
use crate::reads::{get, hidden};
use crate::router::GroupReader;
use crate::search::planner::one_of_each_group;
use crate::validate::{self, filter};

/// Most interests, each of which is a search.
const MAX_INTERESTS: usize = 16;
/// The weight of an interest's dislikes, if that of its likes is 1.
const DISLIKE_WEIGHT: f32 = 0.5;
/// Images, and the embedding of each.
#[derive(Default)]
struct Embedded {
    ids: Vec<String>,
    embeddings: Vec<Vec<f32>>,
}

pub(crate) async fn recommend(
    reader: GroupReader<'_>,
    request: &pb::RecommendRequest,
) -> Result<pb::RecommendResponse, ApiError> {
    let options = Options::new(
        request.include_attributes,
        &request.attribute_names,
        request.include_thumbnail,
    )?;
    check_history(request)?;
    let name = if request.field.is_empty() {
        &reader.collection.entry.default_field
    } else {
        &request.field
    };
    validate::collection_name("field", name)?;
    let field = reader.collection.vector("field", name)?;
    let k = validate::k("k", request.k, &reader.context.coordinator.limits)?;
    let filter = filter::read("filter", request.filter.as_ref())?;
    let diversity = validate::diversity("diversity", request.diversity)?;
    let same = pb::Query {
        filter: filter.clone(),
        collapse_duplicates: request.collapse_duplicates,
        ..Default::default()
    };
    let token = PageToken::first(&request.collection, reader.collection, &same)
        .at(&request.page_token, &reader.context.coordinator.limits)?;

    let kept_copy_requirements = GetKeptCopiesRequest {
        field_ids: vec![field.id],
        ..Default::default()
    };
    let filter = Box::pin(hidden::resolve(reader, filter, &kept_copy_requirements)).await?;
    let (likes, dislikes, unknown_ids) = read_history(reader, field, request).await?;
    let likes = Arc::new(likes);
    let calibration = reader.context.cluster().calibration(field);
    let clustered = Arc::clone(&likes);
    let (interests, aims) = reader
        .context
        .compute(move || interests(&clustered, &dislikes, k, calibration))
        .await?;
    let plan = |(embedding, scale): Aim| {
        let query = GroupQuery {
            filter: filter.clone(),
            collapse: request.collapse_duplicates.then(one_of_each_group),
            excluded_ids: request.likes.iter().chain(&request.dislikes).cloned().collect(),
            shown: token.shown.clone(),
            ..plan::single(plan::knn(field.id, to_bytes(&embedding)), 0)
        };
        // Interests may share hits, so each brings more than its share.
        let (k, stage) = match Diversify::new(field, k, diversity) {
            Some(stage) => (k, boxed(stage)),
            None => (
                k.max(HubsLast::NEIGHBORHOOD),
                boxed(HubsLast {
                    field: field.name.clone(),
                }),
            ),
        };
        let drop_hidden = DropHidden::new(false, filter.as_ref()).map(boxed);
        Plan {
            query,
            k,
            scale,
            stages: drop_hidden.into_iter().chain([stage]).collect(),
            ..Plan::default()
        }
    };
    let plans: Vec<_> = aims.into_iter().map(plan).collect();
    let mut found = Box::pin(execute(reader, &plans, options)).await?;
    let hits = take_turns(
        &interests,
        found
            .iter_mut()
            .map(|response| std::mem::take(&mut response.hits))
            .collect(),
        k,
    );
    let hits = Box::pin(explained(reader, field, &likes, hits)).await?;
    let found = Found {
        is_full: hits.len() == k,
        hits,
        ..found.pop().unwrap_or_default()
    };
    let mut room = MAX_PAGE_BYTES - unknown_ids.iter().map(String::len).sum::<usize>();
    let page = found.page(reader, options, token, &mut room).await?;
    Ok(pb::RecommendResponse {
        hits: page.hits,
        unknown_ids,
        field: field.name.clone(),
        missing_counts: page.missing_counts,
        unknown_attributes: page.unknown_attributes,
        mistyped_attributes: page.mistyped_attributes,
        next_page_token: page.next_page_token,
        truncated: page.truncated,
    })
}

fn check_history(request: &pb::RecommendRequest) -> Result<(), ApiError> {
    validate::count("likes", request.likes.len(), "ids", MAX_IDS)?;
    validate::at_most(
        "dislikes",
        ["and likes have", "entries"],
        request.likes.len() + request.dislikes.len(),
        "ids",
        MAX_IDS,
    )?;
    for (field, ids) in [("likes", &request.likes), ("dislikes", &request.dislikes)] {
        ids.iter()
            .enumerate()
            .try_for_each(|(i, id)| validate::image_id(&format!("{field}[{i}]"), id))?;
    }
    let liked: HashSet<&String> = request.likes.iter().collect();
    match request.dislikes.iter().position(|id| liked.contains(id)) {
        Some(i) => Err(ApiError::field(format!("dislikes[{i}]"), "is among the likes, too")),
        None => Ok(()),
    }
}

/// The likes, the dislikes, and the ids that are neither because they have no embedding.
async fn read_history(
    reader: GroupReader<'_>,
    field: FieldView<'_>,
    request: &pb::RecommendRequest,
) -> Result<(Embedded, Embedded, Vec<String>), ApiError> {
    let all: BTreeSet<&String> = request.likes.iter().chain(&request.dislikes).collect();
    let mut known = get::embeddings(reader, field, &all.iter().copied().cloned().collect::<Vec<_>>()).await?;
    let unknown = all.into_iter().filter(|id| !known.contains_key(*id)).cloned().collect();
    let [likes, dislikes] = [&request.likes, &request.dislikes].map(|ids| {
        let (ids, embeddings) = ids.iter().filter_map(|id| known.remove_entry(id)).unzip();
        Embedded { ids, embeddings }
    });
    if likes.ids.is_empty() {
        let text = format!(
            "none of the likes is an image with the field {:?}, not even {:?}",
            field.name, request.likes[0]
        );
        return Err(ApiError::new(Reason::ImageNotFound, text));
    }
    Ok((likes, dislikes, unknown))
}

/// The embedding that is searched for, and what its scores mean.
type Aim = (Vec<f32>, Option<ScoreScale>);

/// Up to `k` interests, and the aim of each. Pure.
fn interests(likes: &Embedded, dislikes: &Embedded, k: usize, calibration: Calibration) -> (Vec<Interest>, Vec<Aim>) {
    let scale = calibration.images;
    let dimension = likes.embeddings[0].len();
    // Two kinds of fruit are alike, too, and still two interests.
    let same = scale.map(|scale| 1.0 - (1.0 - scale.match_threshold) / 4.0);
    let interests = omma_learn::cluster_interests(&likes.embeddings, MAX_INTERESTS.min(k), same);
    let term = |mut embedding: Vec<f32>, weight| {
        normalise(&mut embedding, dimension).ok().map(|()| Term {
            embedding,
            weight,
            is_text: false,
        })
    };
    // A dislike that resembles no like says nothing about them.
    let is_related =
        |(_, score): &(usize, f32)| scale.is_none_or(|scale| 2.0 * score > scale.unrelated + scale.match_threshold);
    let nearest_like =
        |dislike: &Vec<f32>| nearest_neighbor(likes.embeddings.iter().map(Vec::as_slice), dislike).filter(is_related);
    let nearest_likes: Vec<_> = dislikes.embeddings.iter().map(nearest_like).collect();
    let aim = |interest: &Interest| {
        let mut avoided = vec![0.0; dimension];
        for at in (0..nearest_likes.len())
            .filter(|at| nearest_likes[*at].is_some_and(|(like, _)| interest.likes.contains(&like)))
        {
            avoided
                .iter_mut()
                .zip(&dislikes.embeddings[at])
                .for_each(|(sum, number)| *sum += number);
        }
        let terms: Vec<_> = term(interest.embedding_sum.clone(), 1.0)
            .into_iter()
            .chain(term(avoided, -DISLIKE_WEIGHT))
            .collect();
        let first = || (likes.embeddings[interest.likes[0]].clone(), scale);
        terms::sum(&terms, calibration, dimension).unwrap_or_else(first)
    };
    let aims = interests.iter().map(aim).collect();
    (interests, aims)
}

/// Up to `k` different ones of the hits that were `found` for each interest. Each comes with its interest.
fn take_turns(interests: &[Interest], found: Vec<Vec<PageHit>>, k: usize) -> Vec<(&Interest, PageHit)> {
    let mut seen = HashSet::new();
    let mut groups = Collapser::new(1);
    let weights: Vec<usize> = interests.iter().map(|interest| interest.likes.len()).collect();
    let mut left: Vec<_> = found.into_iter().map(Vec::into_iter).collect();
    let mut hits = Vec::new();
    for turn in omma_learn::interleave_by_weight(&weights) {
        if hits.len() == k || left.iter().all(|hits| hits.len() == 0) {
            break;
        }
        let is_new = |one: &PageHit| seen.insert(one.hit.id.clone()) && groups.try_admit(&one.collapsed_by);
        hits.extend(left[turn].find(is_new).map(|hit| (&interests[turn], hit)));
    }
    hits
}

/// Names the like of its interest that each hit is nearest to.
async fn explained(
    reader: GroupReader<'_>,
    field: FieldView<'_>,
    likes: &Arc<Embedded>,
    hits: Vec<(&Interest, PageHit)>,
) -> Result<Vec<PageHit>, ApiError> {
    let unclear = hits
        .iter()
        .filter(|(interest, _)| interest.likes.len() > 1)
        .map(|(_, one)| one.hit.id.clone());
    let embeddings: HashMap<_, _> = get::embeddings(reader, field, &unclear.into_iter().collect::<Vec<_>>()).await?;
    let likes = likes.clone();
    let hits: Vec<_> = hits
        .into_iter()
        .map(|(interest, hit)| (interest.likes.clone(), hit))
        .collect();
    let explain = move |(
        own,
        PageHit {
            hit,
            collapsed_by,
            values,
        },
    ): (Vec<usize>, PageHit)| {
        let candidates = own.iter().map(|at| likes.embeddings[*at].as_slice());
        let best = embeddings
            .get(&hit.id)
            .and_then(|embedding| nearest_neighbor(candidates, embedding))
            .map_or(0, |(at, _)| at);
        PageHit {
            hit: pb::Hit {
                seed_id: likes.ids[own[best]].clone(),
                ..hit
            },
            collapsed_by,
            values,
        }
    };
    reader
        .context
        .compute(move || hits.into_iter().map(explain).collect())
        .await
}
