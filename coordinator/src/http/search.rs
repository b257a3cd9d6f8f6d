//! The routes of searches.

use omma_client::filter;
use omma_common::error::ApiError;
use omma_common::limits::{MAX_FILTER_BYTES, MAX_QUERIES};
use omma_proto::v1 as pb;
use omma_proto::v1::query::Target;
use prost_types::Duration;
use serde::Deserialize;
use serde_json::{Value, json};

use super::attributes;
use super::bounded;
use super::call::Call;
use super::failure::RestError;
use super::images::decoded;
use super::request::RestRequest;
use super::response::{Answer, json_response};
use super::routes::{SEARCH, check_parameters, repeated};
use super::unknown_attributes::UnknownAttributes;

/// Most bytes of a filter's text. Names and values may have [`MAX_FILTER_BYTES`], and there are operators between them.
const MAX_FILTER_TEXT: usize = 2 * MAX_FILTER_BYTES;

/// Most parts of one query.
const MAX_PARTS: usize = 16;

/// One query, from JSON or from a query string.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct JsonQuery {
    picture: Option<String>,
    embedding: Option<Vec<f32>>,
    like: Option<String>,
    text: Option<String>,
    #[serde(deserialize_with = "bounded::list::<_, _, MAX_PARTS>")]
    parts: Vec<QueryTermJson>,
    k: u32,
    filter: Option<String>,
    min_score: Option<f32>,
    min_relevance: Option<f32>,
    accuracy: Option<f32>,
    group_by: Option<String>,
    group_size: u32,
    attributes: bool,
}

/// One part of a query with several.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct QueryTermJson {
    picture: Option<String>,
    embedding: Option<Vec<f32>>,
    like: Option<String>,
    text: Option<String>,
    weight: Option<f32>,
}

impl QueryTermJson {
    /// `path` is the part's field, followed by a dot.
    fn message(self, path: &str) -> Result<pb::WeightedTarget, ApiError> {
        use pb::weighted_target::Target;
        let picture = self.picture.map(|text| decoded(&text, &format!("{path}picture"))).transpose()?;
        let embedding = self.embedding.map(|values| Target::Embedding(pb::Embedding { values }));
        let all =
            [picture.map(Target::Picture), embedding, self.like.map(Target::ImageId), self.text.map(Target::Text)];
        let mut given = all.into_iter().flatten();
        let target = given.next();
        if given.next().is_some() {
            let problem = "is an alternative to picture, embedding and text: give only one of these four";
            return Err(ApiError::field(format!("{path}like"), problem));
        }
        Ok(pb::WeightedTarget { target, weight: self.weight })
    }
}

impl JsonQuery {
    fn of_query(rest_request: &RestRequest) -> Result<Self, ApiError> {
        Ok(Self {
            like: rest_request.text("like").map(str::to_owned),
            text: rest_request.text("text").map(str::to_owned),
            k: rest_request.parsed("k")?.unwrap_or_default(),
            filter: rest_request.text("filter").map(str::to_owned),
            min_score: rest_request.parsed("min_score")?,
            min_relevance: rest_request.parsed("min_relevance")?,
            accuracy: rest_request.parsed("accuracy")?,
            group_by: rest_request.text("group_by").map(str::to_owned),
            group_size: rest_request.parsed("group_size")?.unwrap_or_default(),
            attributes: rest_request.parsed("attributes")?.unwrap_or_default(),
            ..Self::default()
        })
    }

    /// What `self` does not set is as in `other`.
    fn or(self, other: Self) -> Self {
        Self {
            picture: self.picture.or(other.picture),
            embedding: self.embedding.or(other.embedding),
            like: self.like.or(other.like),
            text: self.text.or(other.text),
            parts: self.parts,
            k: if self.k == 0 { other.k } else { self.k },
            filter: self.filter.or(other.filter),
            min_score: self.min_score.or(other.min_score),
            min_relevance: self.min_relevance.or(other.min_relevance),
            accuracy: self.accuracy.or(other.accuracy),
            group_by: self.group_by.or(other.group_by),
            group_size: if self.group_size == 0 { other.group_size } else { self.group_size },
            attributes: self.attributes || other.attributes,
        }
    }

    /// `path` is the query's field, followed by a dot.
    fn message(self, path: &str) -> Result<pb::Query, ApiError> {
        let Self { picture, embedding, like, text, .. } = self;
        let whole = QueryTermJson { picture, embedding, like, text, weight: None }.message(path)?;
        let target = match (whole.target, self.parts.is_empty()) {
            (target, true) => target.map(Target::from),
            (None, false) => {
                let part = |(i, part): (usize, QueryTermJson)| part.message(&format!("{path}parts[{i}]."));
                let parts = self.parts.into_iter().enumerate().map(part).collect::<Result<_, _>>()?;
                Some(Target::Mixture(pb::Mixture { parts }))
            }
            _ => return Err(ApiError::field(format!("{path}parts"), "cannot be combined with another target")),
        };
        let group_by = self.group_by.map(|attribute| pb::GroupBy { attribute, max_hits: self.group_size });
        Ok(pb::Query {
            target,
            k: self.k,
            min_score: self.min_score,
            min_relevance: self.min_relevance,
            accuracy: self.accuracy,
            filter: parsed_filter(self.filter, path)?,
            group_by,
        })
    }
}

/// Parses a filter in the command line's syntax; an empty text is no filter. `path` is the field of its parent,
/// followed by a dot.
pub(super) fn parsed_filter(text: Option<String>, path: &str) -> Result<Option<pb::Filter>, ApiError> {
    let bad = |problem| ApiError::field(format!("{path}filter"), problem);
    let Some(text) = text.filter(|text| !text.trim().is_empty()) else { return Ok(None) };
    if text.len() > MAX_FILTER_TEXT {
        return Err(bad(format!("has more than {MAX_FILTER_TEXT} bytes")));
    }
    filter::parse(&text).map(Some).map_err(|e| bad(format!("cannot be read: {e}")))
}

/// The body is the picture, unless it is JSON, a form, or the query string names an image. Options may be in the query
/// string, too; those of the body count more.
fn one(rest_request: &RestRequest) -> Result<pb::SearchRequest, ApiError> {
    if let Some(form) = &rest_request.form {
        check_parameters(rest_request.query.iter().chain(&form.texts).map(|(name, _)| name), SEARCH)?;
    }
    let mut wanted = JsonQuery::of_query(rest_request)?;
    if rest_request.is_json() {
        let body = rest_request.json::<JsonQuery>()?;
        // To ignore one of two filters would find images that the client has excluded.
        if body.filter.is_some() && wanted.filter.is_some() {
            return Err(repeated("filter"));
        }
        wanted = body.or(wanted);
    }
    let include_attributes = wanted.attributes;
    let mut query = wanted.message("")?;
    let picture = match &rest_request.form {
        Some(form) if !form.files.is_empty() => Some(form.only_picture()?),
        None if !rest_request.is_json() && !rest_request.body.is_empty() => Some(rest_request.body.clone()),
        _ => None,
    };
    if let Some(picture) = picture {
        if query.target.is_some() {
            let problem = "cannot be combined with text or like here: send them as \"parts\" in JSON";
            return Err(ApiError::field("picture", problem));
        }
        query.target = Some(Target::Picture(picture));
    }
    if query.target.is_none() {
        return Err(ApiError::field("picture", "is missing, and so are text, embedding, like and parts: give one"));
    }
    Ok(pb::SearchRequest {
        collection: rest_request.collection(),
        query: Some(query),
        consistency: rest_request.consistency()?,
        session_tokens: rest_request.session_tokens()?,
        allow_partial: rest_request.parsed("allow_partial")?.unwrap_or_default(),
        include_attributes,
    })
}

pub(super) async fn search(call: Call) -> Answer {
    let unknown = UnknownAttributes::new(&call);
    let noted = unknown.clone();
    let make = move |rest_request: &RestRequest| {
        let request = one(rest_request)?;
        noted.remember(request.query.as_ref().and_then(|query| query.filter.as_ref()));
        Ok(request)
    };
    let answer: pb::SearchResponse = match call.call_rpc(make).await {
        Ok(answer) => answer,
        Err(failure) => return Ok(failure.answer("query.")),
    };
    let mut hits = found(&answer);
    if answer.hits.is_empty() {
        unknown.add_to(&mut hits).await;
    }
    Ok(json_response(&hits))
}

/// As [`search`], with the whole query in the query string.
pub(super) async fn like(call: Call) -> Answer {
    search(call).await
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Batch {
    #[serde(deserialize_with = "bounded::list::<_, _, MAX_QUERIES>")]
    queries: Vec<JsonQuery>,
}

pub(super) async fn batch(call: Call) -> Answer {
    let make = |rest_request: &RestRequest| {
        let Batch { queries } = rest_request.json()?;
        // The protocol has one setting for all queries.
        let include_attributes = queries.iter().any(|query| query.attributes);
        let queries = queries.into_iter().enumerate().map(|(i, query)| query.message(&format!("queries[{i}].")));
        Ok(pb::BatchSearchRequest {
            collection: rest_request.collection(),
            queries: queries.collect::<Result<_, _>>()?,
            consistency: rest_request.consistency()?,
            session_tokens: rest_request.session_tokens()?,
            allow_partial: rest_request.parsed("allow_partial")?.unwrap_or_default(),
            include_attributes,
        })
    };
    let answer: pb::BatchSearchResponse = call.call_rpc(make).await?;
    let result = |result: &pb::BatchSearchResult| match (&result.error, &result.response) {
        (Some(error), _) if error.code != 0 => json!({ "error": RestError::from(error).to_json("") }),
        (_, response) => response.as_ref().map_or(Value::Null, found),
    };
    Ok(json_response(&json!({ "results": answer.results.iter().map(result).collect::<Vec<_>>() })))
}

fn found(answer: &pb::SearchResponse) -> Value {
    let hit = |hit: &pb::Hit| {
        let attributes = attributes::to_json(&hit.attributes);
        json!({ "id": hit.id, "score": hit.score, "relevance": hit.relevance, "attributes": attributes })
    };
    let (coverage, timings) = (answer.coverage.clone().unwrap_or_default(), answer.timings.unwrap_or_default());
    let failure = |f: &pb::GroupFailure| json!({ "group_id": f.group_id, "code": f.code, "message": f.message });
    json!({
        "hits": answer.hits.iter().map(hit).collect::<Vec<_>>(),
        "unknown_words": answer.unknown_words,
        "coverage": {
            "groups_asked": coverage.groups_asked,
            "groups_answered": coverage.groups_answered,
            "failures": coverage.failures.iter().map(failure).collect::<Vec<_>>(),
        },
        "timings": {
            "total_ms": millis(timings.total),
            "encode_ms": millis(timings.encode),
            "decode_ms": millis(timings.decode),
            "encode_queue_ms": millis(timings.encode_queue),
            "inference_ms": millis(timings.inference),
            "fan_out_ms": millis(timings.fan_out),
            "merge_ms": millis(timings.merge),
        },
    })
}

fn millis(duration: Option<Duration>) -> f64 {
    duration.map_or(0.0, |d| d.seconds as f64 * 1e3 + f64::from(d.nanos) / 1e6)
}
