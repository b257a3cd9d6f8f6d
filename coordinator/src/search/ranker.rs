//! Ranks the images for a plan: retrieves and merges the hits of all shard groups, and runs the plan's stages.
//!
//! - A plan is one compiled query. Its stages are post-processing steps, which rerank or drop the merged hits.
//! - A retrieval fetches the top hits of a plan. A stage may request another retrieval if too few hits remain.
//! - A round is one request to every shard group. A retrieval usually takes a single round.

use std::collections::BTreeSet;
use std::time::Instant;

use omma_cluster::schema::image::ImageSelection;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::FieldId;
use omma_proto_internal::v1::{GroupHit, GroupHits, GroupQuery, SearchGroupRequest};

use super::merge::HitMerger;
use super::plan::{Ranking, Retrieval, StageContext, StageOutcome};
use super::report::FanOutReport;
use super::steps::Steps;
use super::{Plan, SearchOptions};
use crate::context::Context;
use crate::router::GroupReader;

/// The maximum number of retrievals for one plan: the first one, and those that its stages request.
pub(super) const MAX_RETRIEVALS: usize = 3;
/// When hits are collapsed by an attribute, each hit carries fingerprints (hashes) of its values. If their total
/// size exceeds this limit, the merge takes milliseconds, and therefore runs on a blocking thread.
const MAX_INLINE_MERGE_BYTES: usize = 64 << 10;
/// A merge of more hits than this also runs on a blocking thread.
const MAX_INLINE_MERGE_HITS: usize = 8192;

/// Runs the retrievals and stages of one query, and records their outcome.
pub(super) struct Ranker<'a> {
    pub(super) reader: GroupReader<'a>,
    pub(super) options: SearchOptions<'a>,
    pub(super) report: &'a mut FanOutReport,
    pub(super) steps: &'a mut Steps,
}

impl Ranker<'_> {
    /// Returns the final hits of `plan`.
    pub(super) async fn rank(&mut self, plan: &Plan) -> Result<Ranking, ApiError> {
        let ranking = self.retrieve(plan, plan.first_retrieval()).await?;
        self.finish(plan, ranking).await
    }

    pub(super) async fn retrieve(&mut self, plan: &Plan, retrieval: Retrieval) -> Result<Ranking, ApiError> {
        let retrievals = vec![(plan, retrieval)];
        let mut rankings = Box::pin(retrieve(self.reader, self.options, retrievals, self.report)).await?;
        Ok(rankings.pop().unwrap_or_default())
    }

    /// Runs the stages of `plan` on the result of its first retrieval, and returns the top `k` hits. If a stage
    /// requests another retrieval, all stages start again with its hits.
    pub(super) async fn finish(&mut self, plan: &Plan, mut ranking: Ranking) -> Result<Ranking, ApiError> {
        for retrieval_number in 1..=MAX_RETRIEVALS {
            self.steps.add_all(ranking.steps.take());
            let outcome = self.run_stages(plan, retrieval_number, &mut ranking).await?;
            let StageOutcome::Retrieve(retrieval) = outcome else {
                ranking.hits.truncate(plan.k);
                return Ok(ranking);
            };
            ranking = self.retrieve(plan, retrieval).await?;
        }

        let message = format!("a search stage requested more than {MAX_RETRIEVALS} retrievals");
        Err(ApiError::new(Reason::Internal, message))
    }

    async fn run_stages(
        &mut self,
        plan: &Plan,
        retrieval_number: usize,
        ranking: &mut Ranking,
    ) -> Result<StageOutcome, ApiError> {
        let mut context = StageContext {
            reader: self.reader,
            options: self.options,
            plan,
            retrieval_number,
            report: self.report,
        };
        for stage in &plan.stages {
            let started = Instant::now();
            let hit_count = ranking.hits.len();
            let outcome = stage.run(&mut context, ranking).await?;
            self.steps.record(stage.name(), started, hit_count);
            if matches!(outcome, StageOutcome::Retrieve(_)) {
                return Ok(outcome);
            }
        }
        Ok(StageOutcome::Done)
    }
}

/// Queries all shard groups until the hits of every retrieval are known. Only collapsed queries can need more
/// than one round, to replace the hits that exceed the limit per attribute value.
pub(super) async fn retrieve(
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
        if plan.query.summaries.is_none() {
            field_ids.extend(plan.stages.iter().flat_map(|stage| stage.field_ids()));
        }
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
    let mut hit_count = 0;
    let mut fingerprint_bytes = 0;
    for hit in hits_by_group.iter().flatten().flat_map(|result| &result.hits) {
        hit_count += 1;
        fingerprint_bytes += hit.collapse_fingerprints.len();
    }
    // The router has already reserved the encoded size of the hits.
    context.memory.reserve(hit_count * size_of::<GroupHit>())?;

    let add_hits = move || {
        let mut groups: Vec<_> = hits_by_group.into_iter().map(Vec::into_iter).collect();
        for merger in mergers.iter_mut().filter(|merger| !merger.is_complete()) {
            merger.add_round(groups.iter_mut().filter_map(Iterator::next).collect());
        }
        mergers
    };
    if hit_count <= MAX_INLINE_MERGE_HITS && fingerprint_bytes <= MAX_INLINE_MERGE_BYTES {
        Ok(add_hits())
    } else {
        context.run_blocking(add_hits).await
    }
}
