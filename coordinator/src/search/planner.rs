//! Turns a query into its plan.

use futures::future::join_all;
use omma_common::error::{ApiError, Reason};
use omma_common::filter::{all_of, any_has_words, any_of};
use omma_common::schema::FieldView;
use omma_common::{duplicates, plan};
use omma_proto::internal::v1::{Collapse, GroupQuery, ScoreScale};
use omma_proto::v1 as pb;
use omma_proto::v1::weighted_target::Target;
use prost::Message;

use super::choose::choose;
use super::encode::{Encoded, TermEncoder};
use super::plan::Stage;
use super::stages::{Diversify, DropHidden, Verify};
use super::words::{self, TextQuery};
use super::{Plan, Threshold, reading, retrievers};
use crate::reads::hidden;
use crate::router::GroupReader;
use crate::validate::{self, QueryTerm, filter};

/// The scale on which the score 1, which all images of a period have, is certain.
const ALL_MATCH: ScoreScale = ScoreScale {
    unrelated: 0.0,
    match_threshold: 0.1,
};

/// Checks a query and encodes its terms. `path` is its place in the request.
pub(crate) async fn plan(reader: GroupReader<'_>, path: &str, query: &pb::Query) -> Result<Plan, ApiError> {
    let mut terms = validate::terms(path, query, &reader.context.coordinator.limits)?;
    let (reading, period) = reading::parse_terms(&mut terms, query.parse_dates);
    let text_weight = validate::text_weight(&format!("{path}.text_weight"), query.text_weight)?;
    // Scans and screenshots have no time of taking, and IMG_2019 may have another.
    let written = reading
        .iter()
        .filter(|_| text_weight > 0.0)
        .filter_map(reading::as_written);
    let written = written.map(|date| any_has_words(&words::searched(reader.collection), date));
    let period = period.map(|taken| any_of(written.chain([taken])));
    let mut plan = of_terms(reader, path, query, terms, period, text_weight).await?;
    plan.reading = reading;

    let requirements = plan.kept_copy_requirements();
    plan.query.filter = Box::pin(hidden::resolve(reader, plan.query.filter.take(), &requirements)).await?;
    Ok(plan)
}

/// As [`plan`], but only what pictures show counts. What a query means must not depend on the images of the moment if
/// it is stored.
pub(crate) async fn plan_literally(reader: GroupReader<'_>, path: &str, query: &pb::Query) -> Result<Plan, ApiError> {
    of_terms(
        reader,
        path,
        query,
        validate::terms(path, query, &reader.context.coordinator.limits)?,
        None,
        0.0,
    )
    .await
}

/// `period`: the filter that some of its words have become. Without it, there are `terms`.
async fn of_terms(
    reader: GroupReader<'_>,
    path: &str,
    query: &pb::Query,
    terms: Vec<QueryTerm>,
    period: Option<pb::Filter>,
    text_weight: f32,
) -> Result<Plan, ApiError> {
    let limits = &reader.context.coordinator.limits;
    let at = |name: &str| format!("{path}.{name}");
    let filter = read_filter(reader, &at("filter"), query)?;
    let k = validate::k(&at("k"), query.k, limits)?;
    let min_score = validate::min_score(&at("min_score"), query.min_score)?;
    let min_relevance = validate::min_relevance(&at("min_relevance"), query.min_relevance)?;
    let accuracy = validate::accuracy(&at("accuracy"), query.accuracy)?;
    let diversity = validate::diversity(&at("diversity"), query.diversity)?;
    let collapse = collapse(reader, path, query)?;
    let drop_hidden = DropHidden::new(query.include_hidden, filter.as_ref()).map(boxed);
    let filter = [filter, period.clone()]
        .into_iter()
        .flatten()
        .reduce(|own, period| all_of([own, period]));
    if let ([], Some(period)) = (&terms[..], &period) {
        let all = GroupQuery {
            filter,
            collapse,
            ..plan::single(plan::condition(period.clone()), 0)
        };
        return Ok(Plan {
            query: all,
            k,
            scale: Some(ALL_MATCH),
            stages: drop_hidden.into_iter().collect(),
            ..Plan::default()
        });
    }
    // Words find no more with regions, and their calibration is that of whole pictures.
    let with_regions = !query.without_regions
        && terms
            .iter()
            .any(|term| term.weight > 0.0 && !matches!(term.target, Target::Text(_)));
    let takes_words = |field: FieldView| {
        reader
            .context
            .cluster()
            .traits(field)
            .is_none_or(|traits| traits.supports_text)
    };
    let fields = choose(path, reader.collection, &query.fields, &terms, takes_words)?;
    let encoded = encode(reader, path, &fields, &terms, with_regions).await;
    let common: Vec<_> = encoded
        .iter()
        .flatten()
        .flat_map(|one| &one.notes.common_words)
        .cloned()
        .collect();
    let words = TextQuery::new(reader.collection, &terms, &common, text_weight);
    let (mut plan, encoded) = with_words(encoded, words, &terms, with_regions)?;
    if plan.query.retrievers.is_empty() {
        return Ok(plan);
    }
    let own_image = |term: &QueryTerm| {
        if let Target::ImageId(id) = &term.target {
            Some(id.clone())
        } else {
            None
        }
    };
    plan.query = GroupQuery {
        filter,
        collapse,
        accuracy,
        excluded_ids: terms.iter().filter_map(own_image).collect(),
        treat_as_unseen: query.treat_as_unseen,
        ..plan.query
    };
    let has_box = terms.iter().any(|term| term.crop.is_some());
    let verify = encoded
        .first()
        .and_then(|_| Verify::new(&mut plan.query, &encoded, with_regions, has_box));
    let threshold = Threshold::new(min_score, min_relevance, plan.scale).ok_or_else(|| {
        ApiError::bad_field(
            Reason::NotCalibrated,
            at("min_relevance"),
            "cannot be used: the model is not calibrated for such a query",
        )
    })?;
    let diversify = Diversify::new(encoded.first().map_or(fields[0].0, |first| first.field), k, diversity);
    let stages = [
        drop_hidden,
        verify.map(boxed),
        Some(boxed(threshold)),
        diversify.map(boxed),
    ];
    Ok(Plan {
        k,
        stages: stages.into_iter().flatten().collect(),
        ..plan
    })
}

fn read_filter(reader: GroupReader<'_>, path: &str, query: &pb::Query) -> Result<Option<pb::Filter>, ApiError> {
    let Some(filter) = filter::read(path, query.filter.as_ref())? else {
        return Ok(None);
    };
    // Its parameters can make it much larger than its message.
    reader
        .context
        .memory
        .reserve(filter.encoded_len() + filter::listed(&filter) * size_of::<pb::AttributeValue>())?;
    Ok(Some(filter))
}

/// The retrievers of what the models have made of the `terms`, and of their `words`; none if nothing is left to search
/// for.
fn with_words<'a>(
    encoded: Result<Vec<Encoded<'a>>, ApiError>,
    words: Option<TextQuery>,
    terms: &[QueryTerm],
    with_regions: bool,
) -> Result<(Plan, Vec<Encoded<'a>>), ApiError> {
    const WORDS_NOT_TAKEN: [Reason; 3] = [Reason::NoEncoder, Reason::VectorSpaceMismatch, Reason::InvalidArgument];
    let encoded = match encoded {
        Ok(encoded) => encoded,
        Err(rejection) => {
            let are_texts = terms
                .iter()
                .all(|term| matches!(term.target, Target::Text(_)) && term.weight > 0.0);
            let Some(words) = words.filter(|_| are_texts && WORDS_NOT_TAKEN.contains(&rejection.reason)) else {
                return Err(rejection);
            };
            return Ok((
                Plan {
                    rejection: Some(rejection),
                    ..words.alone()
                },
                Vec::new(),
            ));
        }
    };
    let mut plan = retrievers::of(&encoded, with_regions);
    if encoded.iter().all(Encoded::is_unknown) {
        let alone = words.map(TextQuery::alone).unwrap_or_default();
        return Ok((
            Plan {
                unknown_words: plan.unknown_words,
                timings: plan.timings,
                ..alone
            },
            Vec::new(),
        ));
    }
    words.into_iter().for_each(|words| words.add_to(&mut plan));
    Ok((plan, encoded))
}

fn collapse(reader: GroupReader<'_>, path: &str, query: &pb::Query) -> Result<Option<Collapse>, ApiError> {
    let by = validate::group_by(
        &format!("{path}.group_by"),
        query.group_by.clone(),
        &reader.context.coordinator.limits,
    )?;
    match (query.collapse_duplicates, by) {
        (true, Some(_)) => Err(ApiError::field(
            format!("{path}.collapse_duplicates"),
            "cannot be combined with group_by",
        )),
        (true, None) => Ok(Some(one_of_each_group())),
        (false, by) => Ok(by.map(|pb::GroupBy { attribute, max_hits }| Collapse { attribute, max_hits })),
    }
}

/// See `Query.collapse_duplicates`.
pub(super) fn one_of_each_group() -> Collapse {
    Collapse {
        attribute: duplicates::state::GROUP.to_owned(),
        max_hits: 1,
    }
}

pub(super) fn boxed(stage: impl Stage + 'static) -> Box<dyn Stage> {
    Box::new(stage)
}

/// The query for each of the `fields` that can make something of it; at least one.
async fn encode<'a>(
    reader: GroupReader<'a>,
    path: &str,
    fields: &[(FieldView<'a>, f32)],
    terms: &[QueryTerm],
    with_regions: bool,
) -> Result<Vec<Encoded<'a>>, ApiError> {
    let encoders: Vec<_> = fields
        .iter()
        .map(|&(field, weight)| TermEncoder {
            reader,
            field,
            weight,
            with_regions,
        })
        .collect();
    let mut encoded = join_all(
        encoders
            .iter()
            .map(|encoder| encoder.encode(path, terms))
            .collect::<Vec<_>>(),
    )
    .await;
    // A model that knows none of the words is left out, like one that takes no words.
    if encoded.iter().flatten().any(|one| !one.is_unknown()) {
        encoded.retain(|one| {
            !one.as_ref()
                .map_or_else(|error| error.reason == Reason::InvalidArgument, Encoded::is_unknown)
        });
    }
    encoded.into_iter().collect()
}
