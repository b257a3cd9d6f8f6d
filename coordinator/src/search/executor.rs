//! Executes plans: retrieves and merges the hits of all shard groups, and then runs each plan's stages.
//!
//! - A plan is one compiled query. Its stages are post-processing steps, which rerank or drop the merged hits.
//! - A retrieval fetches the top hits of a plan. A stage may request another retrieval if too few hits remain.
//! - A round is one request to every shard group. A retrieval usually takes a single round.

use std::collections::BTreeSet;
use std::time::Instant;

use futures::{StreamExt, TryStreamExt};
use omma_common::error::{ApiError, Reason};
use omma_common::ids::FieldId;
use omma_common::schema::image::ImageSelection;
use omma_proto::internal::v1::{GroupHits, GroupQuery, SearchGroupRequest};

use super::merge::HitMerger;
use super::page::PlanResult;
use super::plan::{Ranking, Retrieval, StageContext, StageOutcome};
use super::report::FanOutReport;
use super::{Plan, SearchOptions, response};
use crate::context::Context;
use crate::router::GroupReader;

/// The maximum number of plans whose stages run concurrently. Stages hold thumbnails or embeddings in memory.
const MAX_CONCURRENT_PLANS: usize = 4;
/// The maximum number of retrievals for one plan: the first one, and those that its stages request.
const MAX_RETRIEVALS: usize = 3;
/// When hits are collapsed by an attribute, each hit carries fingerprints (hashes) of its values. If their total
/// size exceeds this limit, the merge takes milliseconds, and therefore runs on a blocking thread.
const MAX_INLINE_MERGE_BYTES: usize = 64 << 10;

/// Executes `plans`, and returns their results in the same order. The first retrieval sends all plans in one request
/// per group.
///
/// # Errors
/// Fails if a stage fails, or if a shard group fails and `options` does not allow partial results.
pub(crate) async fn execute(
    reader: GroupReader<'_>,
    plans: &[Plan],
    options: SearchOptions<'_>,
) -> Result<Vec<PlanResult>, ApiError> {
    let mut report = FanOutReport::new(options.allow_partial);
    let retrievals: Vec<_> = plans.iter().map(|plan| (plan, plan.first_retrieval())).collect();
    let rankings = retrieve(reader, options, retrievals, &mut report).await?;

    let pending_results: Vec<_> = plans
        .iter()
        .zip(rankings)
        .map(|(plan, ranking)| finish_plan(reader, options, plan, ranking, report.clone()))
        .collect();
    let mut results: Vec<PlanResult> = futures::stream::iter(pending_results)
        .buffered(MAX_CONCURRENT_PLANS)
        .try_collect()
        .await?;

    // A result may be empty because the filter misspells an attribute's name, or compares the attribute with a value of
    // the wrong type. If so, tell the client.
    if report.all_groups_responded() && results.iter().any(|result| result.hits.is_empty()) {
        Box::pin(response::add_hints_to_empty_results(reader, plans, &mut results)).await;
    }
    Ok(results)
}

/// Runs the stages of a plan. If one of them requests another retrieval, all stages start again with its hits.
async fn finish_plan(
    reader: GroupReader<'_>,
    options: SearchOptions<'_>,
    plan: &Plan,
    mut ranking: Ranking,
    mut report: FanOutReport,
) -> Result<PlanResult, ApiError> {
    for retrieval_number in 1..=MAX_RETRIEVALS {
        let mut context = StageContext {
            reader,
            options,
            plan,
            retrieval_number,
            report: &mut report,
        };
        let StageOutcome::Retrieve(retrieval) = run_stages(&mut context, &mut ranking).await? else {
            ranking.hits.truncate(plan.k);
            return Ok(response::build(
                reader.collection.schema(),
                plan,
                ranking,
                &report,
                options,
            ));
        };

        let mut rankings = Box::pin(retrieve(reader, options, vec![(plan, retrieval)], &mut report)).await?;
        ranking = rankings.pop().unwrap_or_default();
    }

    let message = format!("a search stage requested more than {MAX_RETRIEVALS} retrievals");
    Err(ApiError::new(Reason::Internal, message))
}

async fn run_stages(context: &mut StageContext<'_>, ranking: &mut Ranking) -> Result<StageOutcome, ApiError> {
    let plan = context.plan;
    for stage in &plan.stages {
        if let StageOutcome::Retrieve(retrieval) = stage.run(context, ranking).await? {
            return Ok(StageOutcome::Retrieve(retrieval));
        }
    }
    Ok(StageOutcome::Done)
}

/// Queries all shard groups until the hits of every retrieval are known. Only collapsed queries can need more
/// than one round, to replace the hits that exceed the limit per attribute value.
async fn retrieve(
    reader: GroupReader<'_>,
    options: SearchOptions<'_>,
    retrievals: Vec<(&Plan, Retrieval)>,
    report: &mut FanOutReport,
) -> Result<Vec<Ranking>, ApiError> {
    let mut field_ids = BTreeSet::<FieldId>::new();
    if options.include_attributes {
        field_ids.extend(ImageSelection::default().field_ids(reader.collection.schema()));
    }
    let mut mergers = Vec::new();
    for (plan, retrieval) in retrievals {
        field_ids.extend(plan.stages.iter().flat_map(|stage| stage.field_ids()));
        mergers.push(HitMerger::new(GroupQuery {
            limit: retrieval.limit as u32,
            excluded: retrieval.excluded,
            ..plan.query.clone()
        }));
    }

    while !mergers.iter().all(HitMerger::is_complete) {
        let incomplete_mergers = mergers.iter().filter(|merger| !merger.is_complete());
        let request = SearchGroupRequest {
            queries: incomplete_mergers.map(HitMerger::next_query).collect(),
            field_ids: field_ids.iter().copied().collect(),
            ..Default::default()
        };

        let started = Instant::now();
        let context = options.fan_out_context(reader.context);
        let fan_out_reader = GroupReader {
            context: &context,
            ..reader
        };
        let results = fan_out_reader.scatter(&request, options.allow_partial).await?;
        report.fan_out_time += started.elapsed();

        let started = Instant::now();
        let hits_by_group = report.record_hits(results, request.queries.len())?;
        mergers = merge_round(reader.context, mergers, hits_by_group).await?;
        report.merge_time += started.elapsed();
    }
    Ok(mergers.into_iter().map(HitMerger::into_ranking).collect())
}

/// Adds the hits of one round to the incomplete merges. For each shard group, `hits_by_group` has one entry per
/// incomplete merge, in the same order.
async fn merge_round(
    context: &Context,
    mut mergers: Vec<HitMerger>,
    hits_by_group: Vec<Vec<GroupHits>>,
) -> Result<Vec<HitMerger>, ApiError> {
    let all_hits = hits_by_group.iter().flatten().flat_map(|result| &result.hits);
    let fingerprint_bytes: usize = all_hits.map(|hit| hit.collapse_fingerprints.len()).sum();

    let add_hits = move || {
        let mut groups: Vec<_> = hits_by_group.into_iter().map(Vec::into_iter).collect();
        for merger in mergers.iter_mut().filter(|merger| !merger.is_complete()) {
            merger.add_round(groups.iter_mut().filter_map(Iterator::next).collect());
        }
        mergers
    };
    if fingerprint_bytes <= MAX_INLINE_MERGE_BYTES {
        Ok(add_hits())
    } else {
        context.run_blocking(add_hits).await
    }
}
