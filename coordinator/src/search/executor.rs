//! Runs plans. Each group gets one call with all of them, and more for those that need further rounds.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use std::vec::IntoIter;

use futures::{StreamExt, TryStreamExt};
use omma_common::duplicates::stand_ins::{Vacancies, asks_for_hidden, conditions_on_hidden};
use omma_common::error::{ApiError, Reason};
use omma_common::file_attributes::Attributes;
use omma_common::ids::{FieldId, GroupId};
use omma_common::limits::MAX_ATTRIBUTES;
use omma_common::schema::Schema;
use omma_common::schema::image::Parts;
use omma_proto::internal::v1::{self as node, GroupHit, GroupHits, GroupQuery};
use omma_proto::v1 as pb;

use super::Plan;
use super::merge::Merge;
use super::page::{Found, PageHit};
use super::plan::Ranking;
use super::words;
use crate::context::Context;
use crate::metrics::PARTIAL;
use crate::reads::{hidden, unknown_attributes};
use crate::router::{Answers, GroupReader};
use crate::scatter::coverage::{accept, coverage, time_for_groups};
use crate::search::relevance::relevance;
use crate::validate::{self, filter};

/// Most plans whose stages run at once, for which thumbnails or embeddings are in memory.
const STAGED_AT_ONCE: usize = 4;
/// Hits that are grouped by more bytes of fingerprints take milliseconds to merge, so that happens outside the async workers.
const MANY_GROUPED_BYTES: usize = 64 << 10;

/// What a request asks for besides its queries.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Options<'a> {
    pub(super) begun: Instant,
    pub(crate) allow_partial: bool,
    include_attributes: bool,
    /// Empty: all.
    attribute_names: &'a [String],
    pub(super) include_thumbnail: bool,
}

impl<'a> Options<'a> {
    /// Checks the fields with these names of a request that begins now.
    pub(crate) fn new(
        include_attributes: bool,
        attribute_names: &'a [String],
        include_thumbnail: bool,
    ) -> Result<Self, ApiError> {
        validate::at_most(
            "attribute_names",
            ["has", "entries"],
            attribute_names.len(),
            "attribute names",
            MAX_ATTRIBUTES,
        )?;
        for (i, name) in attribute_names.iter().enumerate() {
            validate::attribute_name(&format!("attribute_names[{i}]"), name)?;
        }
        let include_attributes = include_attributes || !attribute_names.is_empty();
        Ok(Self {
            begun: Instant::now(),
            allow_partial: false,
            include_attributes,
            attribute_names,
            include_thumbnail,
        })
    }

    pub(super) fn chosen(self, mut attributes: Attributes) -> Attributes {
        attributes.retain(|name, _| self.attribute_names.is_empty() || self.attribute_names.contains(name));
        attributes
    }
}

/// What the groups have said besides their hits.
#[derive(Default)]
struct Report {
    /// Most groups that were asked in one round.
    asked: usize,
    /// The groups that did not answer in some round.
    failures: Vec<(GroupId, ApiError)>,
    /// Of the latest round: the number of images that lack each field, and the sum of the digests of the stand-ins.
    missing_counts: BTreeMap<FieldId, u64>,
    stand_ins_digest: u64,
    has_hidden: bool,
    /// The time of all rounds, and the part of it that merging has taken.
    searching: Duration,
    merging: Duration,
}

/// What each plan finds.
pub(crate) async fn execute(
    reader: GroupReader<'_>,
    plans: &[Plan],
    options: Options<'_>,
) -> Result<Vec<Found>, ApiError> {
    let known = reader.context.coordinator.vacancies.get(reader.collection.entry.uid);
    let (mut rankings, mut report) = retrieve(reader, plans, options, &known.vacancies).await?;
    let concerns_hidden = |plan: &Plan| !plan.include_hidden || plan.query.filter.as_ref().is_some_and(asks_for_hidden);
    if report.has_hidden && report.stand_ins_digest != known.digest && plans.iter().any(concerns_hidden) {
        let now = Box::pin(hidden::refresh(
            GroupReader {
                context: &for_groups(reader, options),
                ..reader
            },
            options.allow_partial,
        ))
        .await?;
        if now.vacancies != known.vacancies {
            (rankings, report) = Box::pin(retrieve(reader, plans, options, &now.vacancies)).await?;
        }
    }
    for (plan, ranking) in plans
        .iter()
        .zip(&mut rankings)
        .filter(|(plan, _)| report.has_hidden && !plan.include_hidden)
    {
        let asking = GroupReader {
            context: &for_groups(reader, options),
            ..reader
        };
        let within = hidden::within(
            asking,
            plan.query.filter.as_ref(),
            words::of(plan),
            options.allow_partial,
        );
        if let Some(within) = Box::pin(within).await? {
            let within = within.union(
                &reader
                    .context
                    .coordinator
                    .vacancies
                    .get(reader.collection.entry.uid)
                    .vacancies,
            );
            let again = Box::pin(retrieve(reader, std::slice::from_ref(plan), options, &within))
                .await?
                .0;
            again.into_iter().for_each(|found| *ranking = found);
        }
    }
    let staged = Vec::from_iter(
        plans
            .iter()
            .zip(&mut rankings)
            .map(|(plan, ranking)| run_stages(reader, plan, ranking)),
    );
    futures::stream::iter(staged)
        .buffer_unordered(STAGED_AT_ONCE)
        .try_collect::<()>()
        .await?;
    let respond = |(plan, ranking)| response(reader.collection.schema(), plan, ranking, &report, options);
    let mut responses = Vec::from_iter(plans.iter().zip(rankings).map(respond));
    if report.failures.is_empty() && responses.iter().any(|response| response.hits.is_empty()) {
        Box::pin(explain_empty(reader, plans, &mut responses)).await;
    }
    Ok(responses)
}

async fn run_stages(reader: GroupReader<'_>, plan: &Plan, ranking: &mut Ranking) -> Result<(), ApiError> {
    for stage in &plan.stages {
        stage.run(reader, ranking).await?;
    }
    ranking.hits.truncate(plan.k);
    Ok(())
}

/// Asks the groups until the hits of all plans are known.
async fn retrieve(
    reader: GroupReader<'_>,
    plans: &[Plan],
    options: Options<'_>,
    vacancies: &Vacancies,
) -> Result<(Vec<Ranking>, Report), ApiError> {
    let uses =
        |plan: &Plan| usize::from(!plan.include_hidden) + plan.query.filter.as_ref().map_or(0, conditions_on_hidden);
    reader
        .context
        .memory
        .reserve(vacancies.bytes() * plans.iter().map(uses).sum::<usize>())?;
    let query = |plan: &Plan| GroupQuery {
        limit: plan.depth() as u32,
        filter: plan.query.filter.clone().map(|filter| vacancies.resolve(filter)),
        excluded: (!plan.include_hidden).then(|| vacancies.hidden()),
        ..plan.query.clone()
    };
    let (begun, mut report, mut merges) = (
        Instant::now(),
        Report::default(),
        Vec::from_iter(plans.iter().map(query).map(Merge::new)),
    );
    let field_ids = if options.include_attributes {
        Parts::default().field_ids(reader.collection.schema())
    } else {
        Vec::new()
    };
    loop {
        let queries = Vec::from_iter(
            merges
                .iter()
                .filter(|merge| !merge.is_complete())
                .map(Merge::next_query),
        );
        if queries.is_empty() {
            report.searching = begun.elapsed();
            return Ok((merges.into_iter().map(Merge::into_ranking).collect(), report));
        }
        let request = node::SearchGroupRequest {
            queries,
            field_ids: field_ids.clone(),
            ..Default::default()
        };
        let answers = GroupReader {
            context: &for_groups(reader, options),
            ..reader
        }
        .all(&request, options.allow_partial)
        .await?;
        let answered = Instant::now();
        let mut groups = report.add(answers, request.queries.len(), options.allow_partial)?;
        let hits = groups.iter().flat_map(IntoIter::as_slice).flat_map(|found| &found.hits);
        let is_quick = hits.map(|hit| hit.collapsed_by.len()).sum::<usize>() <= MANY_GROUPED_BYTES;
        let add = move || {
            let open = merges.iter_mut().filter(|merge| !merge.is_complete());
            open.for_each(|merge| merge.add(groups.iter_mut().filter_map(Iterator::next).collect()));
            merges
        };
        merges = if is_quick {
            add()
        } else {
            reader.context.compute(add).await?
        };
        report.merging += answered.elapsed();
    }
}

/// The request with the deadline of the groups' answers.
fn for_groups(reader: GroupReader<'_>, options: Options) -> Context {
    let deadline = reader.context.deadline;
    reader
        .context
        .with_deadline(deadline.within(time_for_groups(deadline.left(), options.allow_partial)))
}

impl Report {
    /// Notes the answers of one round to so many `queries`. Returns the hits of each group, if there are enough answers.
    fn add(
        &mut self,
        answers: Answers<node::SearchGroupResponse>,
        queries: usize,
        allow_partial: bool,
    ) -> Result<Vec<IntoIter<GroupHits>>, ApiError> {
        let (asked, mut failures, mut groups) = (answers.len(), Vec::new(), Vec::new());
        (self.missing_counts, self.stand_ins_digest) = Default::default();
        for (group, answer) in answers {
            match answer {
                Ok(answer) if answer.hits.len() == queries => {
                    answer
                        .missing_counts
                        .into_iter()
                        .for_each(|(id, count)| *self.missing_counts.entry(id).or_default() += count);
                    self.stand_ins_digest = self.stand_ins_digest.wrapping_add(answer.stand_ins_digest);
                    self.has_hidden |= answer.has_hidden;
                    groups.push(answer.hits.into_iter());
                }
                Ok(answer) => {
                    let text = format!(
                        "shard group {group} gave {} answers to {queries} queries",
                        answer.hits.len()
                    );
                    failures.push((group, ApiError::new(Reason::Internal, text)));
                }
                Err(error) => failures.push((group, error)),
            }
        }
        if self.failures.is_empty() && !failures.is_empty() {
            PARTIAL.inc();
        }
        accept(asked, &failures, allow_partial)?;
        failures.retain(|(group, _)| self.failures.iter().all(|(known, _)| known != group));
        self.failures.extend(failures);
        self.asked = self.asked.max(asked).max(self.failures.len());
        Ok(groups)
    }
}

fn response(schema: Schema, plan: &Plan, ranking: Ranking, report: &Report, options: Options) -> Found {
    let field = |at: u32| schema.get(plan.knn(at)?.field_id);
    let used = Vec::from_iter((0..plan.query.retrievers.len() as u32).filter_map(field));
    let hit = |GroupHit {
                   id,
                   score,
                   r#box,
                   scores,
                   values,
                   collapsed_by,
                   matches,
               }| {
        let verified = ranking.verified.contains(&id);
        let relevance = plan
            .scale
            .map(|scale| if verified { 1.0 } else { relevance(scale, score) });
        let scores = scores
            .into_iter()
            .filter(|_| used.len() > 1)
            .filter_map(|(at, score)| Some((field(at)?.name.clone(), score)));
        let hit = pb::Hit {
            id,
            score,
            relevance,
            scores: scores.collect(),
            verified,
            r#box,
            matches,
            ..Default::default()
        };
        PageHit {
            hit,
            collapsed_by,
            values,
        }
    };
    let timings = pb::SearchTimings {
        total: options.begun.elapsed().try_into().ok(),
        encode: Some(plan.timings.encode.unwrap_or_default()),
        fan_out: report.searching.saturating_sub(report.merging).try_into().ok(),
        merge: report.merging.try_into().ok(),
        rerank: ranking.rerank_time.and_then(|took| took.try_into().ok()),
        ..plan.timings
    };
    let response = pb::SearchResponse {
        coverage: Some(coverage(report.asked, &report.failures)),
        timings: Some(timings),
        unknown_words: words::unknown(plan, &ranking.hits),
        reading: plan.reading.clone(),
        fields: plan
            .compared()
            .filter_map(|(_, knn)| Some(schema.get(knn.field_id)?.name.clone()))
            .collect(),
        missing_counts: used
            .iter()
            .copied()
            .chain(
                schema
                    .added()
                    .filter(|field| field.is_text() && words::of(plan).is_some()),
            )
            .filter_map(|field| Some((field.name.clone(), *report.missing_counts.get(&field.id)?)))
            .collect(),
        ..Default::default()
    };
    let is_full = plan.k > 0 && ranking.hits.len() == plan.k;
    let refusal = plan
        .refusal
        .clone()
        .filter(|_| ranking.hits.is_empty() && plan.query.shown.is_none());
    Found {
        hits: ranking.hits.into_iter().map(hit).collect(),
        is_full,
        refusal,
        response,
    }
}

/// Names the unknown attributes in the filters of those plans that have found nothing.
async fn explain_empty(reader: GroupReader<'_>, plans: &[Plan], found: &mut [Found]) {
    let empty = plans
        .iter()
        .zip(found)
        .filter(|(plan, found)| found.hits.is_empty() && plan.query.shown.is_none());
    let unmet =
        Vec::from_iter(empty.filter_map(|(plan, found)| Some((plan.query.filter.as_ref()?, &mut found.response))));
    let hints = unknown_attributes::hints(reader, &Vec::from_iter(unmet.iter().map(|(filter, _)| *filter))).await;
    for (filter, response) in unmet {
        let mut needed = filter::attributes(filter, false);
        // A date is looked for in all texts, and nobody has asked for those.
        if response
            .reading
            .as_ref()
            .is_some_and(|reading| !reading.filter.is_empty())
        {
            words::searched(reader.collection)
                .iter()
                .for_each(|name| _ = needed.remove(name));
        }
        let own = |names: &[String]| names.iter().filter(|name| needed.contains(*name)).cloned().collect();
        (response.unknown_attributes, response.mistyped_attributes) = (own(&hints.unknown), own(&hints.mistyped));
    }
}
