//! Counts the facets of a search that hides or merges images, so that each count is the total that a filter for its
//! value returns. This module retrieves the input, and [`super::candidates`] explains and does the counting.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::Instant;

use omma_cluster::duplicates::state::{CONTENT_KEY_ATTRIBUTE, KEPT_COPY_ATTRIBUTE};
use omma_cluster::plan::{filter_retriever, single_retriever_query};
use omma_common::error::{ApiError, Reason};
use omma_common::filter::{any_of, ids, is_in};
use omma_common::limits::MAX_TOTAL;
use omma_proto::attributes::integer;
use omma_proto::v1::FacetCounts;
use omma_proto_internal::v1::{GroupHit, GroupQuery, Summaries};

use super::candidates::{Candidates, CopySet, CountRules, HiddenCopies, kept_copy_key};
use super::{base_query, prepend_verified_hits};
use crate::search::plan::{Ranking, ResultSetPlan};
use crate::search::ranker::Ranker;
use crate::search::stages::{MergeMoments, boxed};
use crate::search::{Plan, Threshold};

/// The limit on [`Candidates::step_count`], which only long lists reach. This many steps take about 0.2 seconds.
const MAX_STEPS: usize = 4_000_000;
/// The maximum number of requests for kept copies. Each settles one copy set of every hidden image.
const MAX_LOOKUP_ROUNDS: usize = 32;

/// Returns the facets of `plan`, or `None` if they would take too much work. `verified` has the hits that belong to the
/// result set regardless of their scores.
pub(super) async fn count_facets(
    ranker: &mut Ranker<'_>,
    plan: &Plan,
    set_plan: &ResultSetPlan,
    verified: Ranking,
) -> Result<Option<Vec<FacetCounts>>, ApiError> {
    // Each retrieval overwrites these counts, but the response must have those of the query itself.
    let missing_counts = std::mem::take(&mut ranker.report.missing_counts);
    let result = try_count_facets(ranker, plan, set_plan, verified).await;
    ranker.report.missing_counts = missing_counts;
    match result {
        Err(error) if error.reason == Reason::MessageTooLarge => Ok(None),
        result => result,
    }
}

async fn try_count_facets(
    ranker: &mut Ranker<'_>,
    plan: &Plan,
    set_plan: &ResultSetPlan,
    verified: Ranking,
) -> Result<Option<Vec<FacetCounts>>, ApiError> {
    let rules = CountRules {
        facets: set_plan.options.facets.clone(),
        collapse: plan.query.collapse.clone(),
        merge_moments: plan.moments.as_ref().and_then(|moments| moments.merge_moments),
    };
    let query = candidate_query(plan, set_plan, &rules);
    let attributes = query.summaries.clone().unwrap_or_default().attributes;
    let Some(hits) = retrieve_all(ranker, query.clone()).await? else {
        return Ok(None);
    };
    let hits = prepend_verified_hits(ranker, &query, verified, hits).await?.hits;

    let mut copies = Some(Vec::new());
    if set_plan.stages.drop_hidden.is_some() {
        copies = retrieve_copies(ranker, &query, &hits, &attributes).await?;
    }
    let Some(copies) = copies else { return Ok(None) };

    let context = ranker.reader.context;
    let started = Instant::now();
    let hit_count = hits.len();
    let memory = context.memory.clone();
    let decode = move || {
        let candidates = Candidates::new(hits, copies, &attributes, rules)?;
        if candidates.step_count() > MAX_STEPS {
            return Ok(None);
        }
        memory.reserve(candidates.decoded_bytes())?;
        let rounds = split_into_rounds(candidates.copy_sets());
        Ok::<_, ApiError>((rounds.len() <= MAX_LOOKUP_ROUNDS).then_some((candidates, rounds)))
    };
    let Some((candidates, rounds)) = context.run_blocking(decode).await?? else {
        return Ok(None);
    };

    let mut hidden_copies = HiddenCopies::new();
    for copy_sets in rounds {
        hidden_copies.extend(find_hidden_copies(ranker, &query, set_plan, &candidates, copy_sets).await?);
    }
    let facets = context.run_blocking(move || candidates.count(&hidden_copies)).await??;
    ranker.steps.record("facets", started, hit_count);
    Ok(Some(facets))
}

/// Builds the query for the summaries of all images that match, whether or not they are hidden or merged.
fn candidate_query(plan: &Plan, set_plan: &ResultSetPlan, rules: &CountRules) -> GroupQuery {
    let mut attributes: BTreeSet<&str> = rules.facets.iter().map(|facet| facet.attribute.as_str()).collect();
    attributes.extend(rules.collapse.iter().map(|collapse| collapse.attribute.as_str()));
    if set_plan.stages.drop_hidden.is_some() {
        attributes.extend([KEPT_COPY_ATTRIBUTE, CONTENT_KEY_ATTRIBUTE]);
    }

    let mut query = GroupQuery {
        summaries: Some(Summaries {
            attributes: attributes.into_iter().map(str::to_owned).collect(),
            ..Summaries::default()
        }),
        collapse: None,
        min_unboosted_score: set_plan.stages.threshold.map(Threshold::min_unverified_score),
        ..base_query(&plan.query)
    };
    if rules.merge_moments.is_some() {
        MergeMoments::request_frames(&mut query, MAX_TOTAL);
    }
    query
}

/// Returns all hits of `query`, or `None` if there are [`MAX_TOTAL`] or more.
async fn retrieve_all(ranker: &mut Ranker<'_>, query: GroupQuery) -> Result<Option<Vec<GroupHit>>, ApiError> {
    let plan = Plan {
        query,
        k: MAX_TOTAL,
        ..Plan::default()
    };
    let hits = ranker.rank(&plan).await?.hits;
    Ok((hits.len() < MAX_TOTAL).then_some(hits))
}

/// Returns the summaries of all images that match the filter and share a kept copy with a marked hit, or are that kept
/// copy. Their scores do not matter. Returns `None` if there are too many.
async fn retrieve_copies(
    ranker: &mut Ranker<'_>,
    query: &GroupQuery,
    hits: &[GroupHit],
    attributes: &[String],
) -> Result<Option<Vec<GroupHit>>, ApiError> {
    let mut keys = BTreeSet::new();
    for hit in hits {
        keys.extend(kept_copy_key(hit, attributes)?);
    }
    if keys.is_empty() {
        return Ok(Some(Vec::new()));
    }

    let has_key = |attribute| is_in(attribute, keys.iter().copied().map(integer));
    let is_copy = any_of([has_key(KEPT_COPY_ATTRIBUTE), has_key(CONTENT_KEY_ATTRIBUTE)]);
    let copy_query = GroupQuery {
        filter: query.filter.clone(),
        summaries: query.summaries.clone(),
        ..single_retriever_query(filter_retriever(is_copy), Plan::UNSET_LIMIT)
    };
    retrieve_all(ranker, copy_query).await
}

/// Distributes the copy sets so that those of one round have different keys, and do not affect each other.
fn split_into_rounds(copy_sets: BTreeSet<CopySet>) -> Vec<Vec<CopySet>> {
    let mut rounds: Vec<Vec<CopySet>> = Vec::new();
    let mut next_round_by_key = HashMap::<i64, usize>::new();
    for copy_set in copy_sets {
        let round = next_round_by_key.entry(copy_set.key).or_default();
        if *round == rounds.len() {
            rounds.push(Vec::new());
        }
        rounds[*round].push(copy_set);
        *round += 1;
    }
    rounds
}

/// Runs the stage that drops hidden images, as if the filter of `query` matched only the images of `copy_sets`.
async fn find_hidden_copies(
    ranker: &mut Ranker<'_>,
    query: &GroupQuery,
    set_plan: &ResultSetPlan,
    candidates: &Candidates,
    copy_sets: Vec<CopySet>,
) -> Result<HiddenCopies, ApiError> {
    let positions = copy_sets.iter().flat_map(|copy_set| &copy_set.positions);
    let ranking = Ranking {
        hits: positions.map(|position| candidates.image(*position).clone()).collect(),
        ..Ranking::default()
    };
    let plan = Plan {
        query: GroupQuery {
            filter: Some(ids(ranking.top_ids(usize::MAX))),
            ..query.clone()
        },
        k: ranking.hits.len(),
        stages: set_plan.stages.drop_hidden.into_iter().map(boxed).collect(),
        ..Plan::default()
    };
    let visible = ranker.finish(&plan, ranking).await?.hits;
    let visible_ids: HashSet<String> = visible.into_iter().map(|hit| hit.id).collect();

    let with_hidden_positions = |copy_set: CopySet| {
        let mut hidden = copy_set.positions.clone();
        hidden.retain(|position| !visible_ids.contains(&candidates.image(*position).id));
        (copy_set, hidden)
    };
    Ok(copy_sets.into_iter().map(with_hidden_positions).collect())
}
