//! The routes of searches.

use omma_common::error::ApiError;
use omma_common::limits::{MAX_QUERIES, MAX_VECTORS};
use omma_proto::v1::query::Target;
use omma_proto::{json, v1 as pb};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::Deserialize;

use super::boxes::JsonBox;
use super::call::Call;
use super::endpoint::{BodyKind, Endpoint, properties};
use super::images::decoded;
use super::request::{RestRequest, repeated};
use super::response::{Answer, json_response};

/// Most parts of one query.
const MAX_PARTS: usize = 16;

/// What to search for: one of `picture`, `embedding`, `like`, `text` and `parts`.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
#[schemars(rename = "Query")]
struct JsonQuery {
    #[schemars(with = "Option<json::Base64>")]
    picture: Option<String>,
    embedding: Option<Vec<f32>>,
    /// The id of a stored image, which is not among the hits.
    like: Option<String>,
    /// Words that describe the images.
    text: Option<String>,
    /// Only this part of the picture, or of the stored image, is the query.
    r#box: Option<JsonBox>,
    /// Up to 16 targets, which are added up by their weights.
    #[serde(deserialize_with = "json::list_of::<_, _, MAX_PARTS>")]
    parts: Vec<QueryTermJson>,
    /// The named vectors to compare: up to 8, which give one ranking. Empty: the collection's default vector.
    #[serde(deserialize_with = "json::list_of::<_, _, MAX_VECTORS>")]
    vectors: Vec<WeightedVector>,
    /// Number of hits: 1 to 1000; 0 means 10.
    k: u32,
    /// Only finds images whose attributes satisfy it.
    filter: Option<pb::Filter>,
    /// Leaves out hits with a lower score: -1 to 1.
    min_score: Option<f32>,
    /// Leaves out hits with a lower relevance: 0 to 1. With 0.5, only images that really match remain.
    min_relevance: Option<f32>,
    /// How thoroughly to look, as a multiple of what is usual: 0.1 to 100.
    accuracy: Option<f32>,
    /// How much hits should differ from each other: 0 to 1.
    diversity: Option<f32>,
    /// An attribute. Each of its values gets at most `group_size` hits.
    group_by: Option<String>,
    /// 1 to 1000; 0 means 1.
    group_size: u32,
    /// Only the best hit of each group of duplicates.
    distinct: bool,
    /// Also finds duplicates that were hidden.
    hidden: bool,
    /// Compares only whole images, even if the collection has regions.
    without_regions: bool,
    /// Returns the attributes of the hits.
    attributes: bool,
}

/// A named vector in a query.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct WeightedVector {
    name: String,
    /// 0.001 to 100. Absent: 1.
    weight: Option<f32>,
}

impl WeightedVector {
    fn parse(text: &str) -> Result<Self, ApiError> {
        let (name, weight) = text.split_once(':').map_or((text, None), |(name, weight)| (name, Some(weight)));
        let wrong = |_| ApiError::field("vector", "must be NAME or NAME:WEIGHT, such as siglip2:0.5");
        Ok(Self { name: name.to_owned(), weight: weight.map(str::parse).transpose().map_err(wrong)? })
    }
}

/// How a query string or a form says [`JsonQuery::vectors`].
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
struct VectorParameters {
    /// A named vector to compare, as `NAME` or `NAME:WEIGHT`. Several give one ranking.
    vector: Vec<String>,
}

/// The schema of all parameters of a search.
fn parameters(generator: &mut SchemaGenerator) -> Schema {
    let mut all = properties(JsonQuery::json_schema(generator));
    all.extend(properties(VectorParameters::json_schema(generator)));
    json_schema!({ "properties": all })
}

/// One part of a query with several.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
#[schemars(rename = "QueryPart")]
struct QueryTermJson {
    #[schemars(with = "Option<json::Base64>")]
    picture: Option<String>,
    embedding: Option<Vec<f32>>,
    like: Option<String>,
    text: Option<String>,
    r#box: Option<JsonBox>,
    /// -100 to 100, but not 0. A negative weight avoids similar images. Absent: 1.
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
        Ok(pb::WeightedTarget { target, weight: self.weight, r#box: self.r#box.map(|given| given.0) })
    }
}

impl JsonQuery {
    /// What `self` does not set is as in `other`.
    fn or(self, other: Self) -> Self {
        Self {
            picture: self.picture.or(other.picture),
            embedding: self.embedding.or(other.embedding),
            like: self.like.or(other.like),
            text: self.text.or(other.text),
            r#box: self.r#box.or(other.r#box),
            without_regions: self.without_regions || other.without_regions,
            parts: self.parts,
            vectors: if self.vectors.is_empty() { other.vectors } else { self.vectors },
            k: if self.k == 0 { other.k } else { self.k },
            filter: self.filter.or(other.filter),
            min_score: self.min_score.or(other.min_score),
            min_relevance: self.min_relevance.or(other.min_relevance),
            accuracy: self.accuracy.or(other.accuracy),
            diversity: self.diversity.or(other.diversity),
            group_by: self.group_by.or(other.group_by),
            group_size: if self.group_size == 0 { other.group_size } else { self.group_size },
            distinct: self.distinct || other.distinct,
            hidden: self.hidden || other.hidden,
            attributes: self.attributes || other.attributes,
        }
    }

    /// `path` is the query's field, followed by a dot.
    fn message(self, path: &str) -> Result<pb::Query, ApiError> {
        let Self { picture, embedding, like, text, .. } = self;
        let whole = QueryTermJson { picture, embedding, like, text, ..Default::default() }.message(path)?;
        let target = match (whole.target, self.parts.is_empty()) {
            (target, true) => target.map(Target::from),
            (None, false) => {
                let part = |(i, part): (usize, QueryTermJson)| part.message(&format!("{path}parts[{i}]."));
                let parts = self.parts.into_iter().enumerate().map(part).collect::<Result<_, _>>()?;
                Some(Target::Mixture(pb::Mixture { parts }))
            }
            _ => return Err(ApiError::field(format!("{path}parts"), "cannot be combined with another target")),
        };
        if self.group_by.is_none() && self.group_size != 0 {
            return Err(ApiError::field(format!("{path}group_size"), "needs group_by"));
        }
        let group_by = self.group_by.map(|attribute| pb::GroupBy { attribute, max_hits: self.group_size });
        let vectors =
            self.vectors.into_iter().map(|WeightedVector { name, weight }| pb::WeightedVector { name, weight });
        Ok(pb::Query {
            target,
            vectors: vectors.collect(),
            k: self.k,
            min_score: self.min_score,
            min_relevance: self.min_relevance,
            accuracy: self.accuracy,
            diversity: self.diversity,
            filter: self.filter,
            group_by,
            distinct: self.distinct,
            include_hidden: self.hidden,
            r#box: self.r#box.map(|given| given.0),
            without_regions: self.without_regions,
        })
    }
}

/// The body is the picture, unless it is JSON, a form, or the query string names an image. Options may be in the query
/// string, too; those of the body count more.
fn one(rest_request: &RestRequest) -> Result<pb::SearchRequest, ApiError> {
    rest_request.check_names()?;
    let mut wanted: JsonQuery = rest_request.parameters()?;
    let VectorParameters { vector } = rest_request.parameters()?;
    wanted.vectors = vector.iter().map(|text| WeightedVector::parse(text)).collect::<Result<_, _>>()?;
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
    Ok(pb::SearchRequest { query: Some(query), include_attributes, ..rest_request.parameters()? })
}

/// A search whose query is in the query string.
pub(crate) fn by_parameters() -> Endpoint {
    let endpoint = Endpoint::new::<pb::SearchResponse>("SearchByParameters", |call| Box::pin(serve_one(call)));
    Endpoint { more_parameters: Some(parameters), ..endpoint }
}

pub(crate) fn by_body() -> Endpoint {
    Endpoint { name: "", body: BodyKind::Picture(SchemaGenerator::subschema_for::<JsonQuery>), ..by_parameters() }
}

async fn serve_one(call: Call) -> Answer {
    let found = call.call_rpc::<_, pb::SearchResponse>(one).await;
    Ok(found.map_or_else(|failure| failure.answer("query."), |found| json_response(&found)))
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Queries {
    #[serde(deserialize_with = "json::list_of::<_, _, MAX_QUERIES>")]
    queries: Vec<JsonQuery>,
}

pub(crate) fn batch() -> Endpoint {
    let endpoint = Endpoint::new::<pb::BatchSearchResponse>("", |call| Box::pin(serve_batch(call)));
    Endpoint { body: BodyKind::Json(SchemaGenerator::subschema_for::<Queries>), ..endpoint }
}

async fn serve_batch(call: Call) -> Answer {
    let make = |rest_request: &RestRequest| {
        let Queries { queries } = rest_request.json()?;
        // The protocol has one setting for all queries.
        let include_attributes = queries.iter().any(|query| query.attributes);
        let queries = queries.into_iter().enumerate().map(|(i, query)| query.message(&format!("queries[{i}].")));
        let queries = queries.collect::<Result<_, _>>()?;
        Ok(pb::BatchSearchRequest { queries, include_attributes, ..rest_request.parameters()? })
    };
    Ok(json_response(&call.call_rpc::<_, pb::BatchSearchResponse>(make).await?))
}
