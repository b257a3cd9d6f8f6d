//! The routes of searches.

use std::collections::BTreeSet;

use omma_common::error::ApiError;
use omma_common::limits::{MAX_QUERIES, MAX_TERMS, MAX_VECTOR_FIELDS};
use omma_proto::v1::query::Target;
use omma_proto::{json, v1 as pb};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::Deserialize;

use super::boxes::JsonBox;
use super::call::Call;
use super::endpoint::{BodyKind, Endpoint, properties};
use super::images::decoded;
use super::request::{RestRequest, repeated};
use super::response::Answer;

/// What to search for: one of `picture`, `embedding`, `image_id`, `text` and `terms`.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
#[schemars(rename = "Query")]
struct JsonQuery {
    #[schemars(with = "Option<json::Base64>")]
    picture: Option<String>,
    embedding: Option<Vec<f32>>,
    /// The id of a stored image, which is not among the hits.
    image_id: Option<String>,
    /// What the images show, what is written in them, or what they are called.
    text: Option<String>,
    /// Only this part of the picture, or of the stored image, is the query.
    r#box: Option<JsonBox>,
    /// Up to 16 targets, which are added up by their weights.
    #[serde(deserialize_with = "json::list_of::<_, _, MAX_TERMS>")]
    terms: Vec<JsonTerm>,
    /// The fields to compare: up to 8, which give one ranking. Empty: the collection's default field.
    #[serde(deserialize_with = "json::list_of::<_, _, MAX_VECTOR_FIELDS>")]
    fields: Vec<WeightedField>,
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
    /// How much it counts that the texts of an image have the query's words: 0 to 100. Absent: 1.
    text_weight: Option<f32>,
    /// Turns a date in the query text, such as "in March 2022", into a filter on `taken`.
    parse_dates: bool,
    /// An attribute. Each of its values gets at most `group_size` hits.
    group_by: Option<String>,
    /// 1 to 1000; 0 means 1.
    group_size: u32,
    /// Only the best hit of each group of duplicates.
    collapse_duplicates: bool,
    /// Also finds duplicates that were hidden.
    include_hidden: bool,
    /// Compares only whole images, even if the collection has regions.
    without_regions: bool,
    /// For measuring recall: searches as if the index had never had the image `image_id`.
    leave_one_out: bool,
    /// Returns the attributes of the hits.
    include_attributes: bool,
    /// Returns only these attributes of the hits: up to 64.
    #[serde(deserialize_with = "json::list")]
    attribute_names: Vec<String>,
    /// Returns the thumbnails of the hits.
    include_thumbnail: bool,
    /// The `next_page_token` of the previous page of the same query. Not in a batch.
    page_token: Option<String>,
}

/// A field in a query.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct WeightedField {
    name: String,
    /// 0.001 to 100. Absent: 1.
    weight: Option<f32>,
}

impl WeightedField {
    fn parse(text: &str) -> Result<Self, ApiError> {
        let (name, weight) = text
            .split_once(':')
            .map_or((text, None), |(name, weight)| (name, Some(weight)));
        let wrong = |_| ApiError::field("field", "must be NAME or NAME:WEIGHT, such as siglip2:0.5");
        Ok(Self {
            name: name.to_owned(),
            weight: weight.map(str::parse).transpose().map_err(wrong)?,
        })
    }
}

/// How a query string or a form says [`JsonQuery::fields`].
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
struct FieldParameters {
    /// A field to compare, as `NAME` or `NAME:WEIGHT`. Several give one ranking.
    field: Vec<String>,
}

/// The schema of all parameters of a search.
fn parameters(generator: &mut SchemaGenerator) -> Schema {
    let mut all = properties(JsonQuery::json_schema(generator));
    all.extend(properties(FieldParameters::json_schema(generator)));
    json_schema!({ "properties": all })
}

/// One term of a query with several.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
#[schemars(rename = "Term")]
struct JsonTerm {
    #[schemars(with = "Option<json::Base64>")]
    picture: Option<String>,
    embedding: Option<Vec<f32>>,
    image_id: Option<String>,
    text: Option<String>,
    r#box: Option<JsonBox>,
    /// -100 to 100, but not 0. A negative weight avoids similar images. Absent: 1.
    weight: Option<f32>,
}

impl JsonTerm {
    /// `path` is the term's field, followed by a dot.
    fn message(self, path: &str) -> Result<pb::WeightedTarget, ApiError> {
        use pb::weighted_target::Target;
        let picture = self
            .picture
            .map(|text| decoded(&text, &format!("{path}picture")))
            .transpose()?;
        let embedding = self.embedding.map(|values| Target::Embedding(pb::Embedding { values }));
        let all = [
            picture.map(Target::Image),
            embedding,
            self.image_id.map(Target::ImageId),
            self.text.map(Target::Text),
        ];
        let mut given = all.into_iter().flatten();
        let target = given.next();
        if given.next().is_some() {
            let problem = "is an alternative to picture, embedding and text: give only one of these four";
            return Err(ApiError::field(format!("{path}image_id"), problem));
        }
        Ok(pb::WeightedTarget {
            target,
            weight: self.weight,
            r#box: self.r#box.map(|given| given.0),
        })
    }
}

impl JsonQuery {
    /// What `self` does not set is as in `other`.
    fn or(self, other: Self) -> Self {
        Self {
            picture: self.picture.or(other.picture),
            embedding: self.embedding.or(other.embedding),
            image_id: self.image_id.or(other.image_id),
            text: self.text.or(other.text),
            r#box: self.r#box.or(other.r#box),
            without_regions: self.without_regions || other.without_regions,
            leave_one_out: self.leave_one_out || other.leave_one_out,
            terms: self.terms,
            fields: if self.fields.is_empty() {
                other.fields
            } else {
                self.fields
            },
            k: if self.k == 0 { other.k } else { self.k },
            filter: self.filter.or(other.filter),
            min_score: self.min_score.or(other.min_score),
            min_relevance: self.min_relevance.or(other.min_relevance),
            accuracy: self.accuracy.or(other.accuracy),
            diversity: self.diversity.or(other.diversity),
            text_weight: self.text_weight.or(other.text_weight),
            parse_dates: self.parse_dates || other.parse_dates,
            group_by: self.group_by.or(other.group_by),
            group_size: if self.group_size == 0 {
                other.group_size
            } else {
                self.group_size
            },
            collapse_duplicates: self.collapse_duplicates || other.collapse_duplicates,
            include_hidden: self.include_hidden || other.include_hidden,
            include_attributes: self.include_attributes || other.include_attributes,
            attribute_names: [self.attribute_names, other.attribute_names].concat(),
            include_thumbnail: self.include_thumbnail || other.include_thumbnail,
            page_token: self.page_token.or(other.page_token),
        }
    }

    /// `path` is the query's field, followed by a dot.
    fn message(self, path: &str) -> Result<pb::Query, ApiError> {
        if self.page_token.is_some_and(|token| !token.is_empty()) {
            return Err(ApiError::field(
                format!("{path}page_token"),
                "cannot be used in a batch: send this query alone",
            ));
        }
        let Self {
            picture,
            embedding,
            image_id,
            text,
            ..
        } = self;
        let whole = JsonTerm {
            picture,
            embedding,
            image_id,
            text,
            ..Default::default()
        }
        .message(path)?;
        let term = |(i, term): (usize, JsonTerm)| term.message(&format!("{path}terms[{i}]."));
        let target = whole.target.map(Target::from);
        let terms = self.terms.into_iter().enumerate().map(term).collect::<Result<_, _>>()?;
        if self.group_by.is_none() && self.group_size != 0 {
            return Err(ApiError::field(format!("{path}group_size"), "needs group_by"));
        }
        let group_by = self.group_by.map(|attribute| pb::GroupBy {
            attribute,
            max_hits: self.group_size,
        });
        let fields = self
            .fields
            .into_iter()
            .map(|WeightedField { name, weight }| pb::WeightedField { name, weight });
        Ok(pb::Query {
            target,
            targets: terms,
            fields: fields.collect(),
            k: self.k,
            min_score: self.min_score,
            min_relevance: self.min_relevance,
            accuracy: self.accuracy,
            diversity: self.diversity,
            text_weight: self.text_weight,
            parse_dates: self.parse_dates,
            filter: self.filter,
            group_by,
            collapse_duplicates: self.collapse_duplicates,
            include_hidden: self.include_hidden,
            r#box: self.r#box.map(|given| given.0),
            without_regions: self.without_regions,
            treat_as_unseen: self.leave_one_out,
        })
    }
}

/// The body is the picture, unless it is JSON, a form, or the query string names an image. Options may be in the query
/// string, too; those of the body count more.
fn one(rest_request: &RestRequest) -> Result<pb::SearchRequest, ApiError> {
    rest_request.check_names()?;
    let mut wanted: JsonQuery = rest_request.parameters()?;
    let FieldParameters { field } = rest_request.parameters()?;
    wanted.fields = field
        .iter()
        .map(|text| WeightedField::parse(text))
        .collect::<Result<_, _>>()?;
    if rest_request.is_json() {
        let body = rest_request.json::<JsonQuery>()?;
        // To ignore one of two filters would find images that the client has excluded.
        if body.filter.is_some() && wanted.filter.is_some() {
            return Err(repeated("filter"));
        }
        wanted = body.or(wanted);
    }
    let request = pb::SearchRequest {
        include_attributes: wanted.include_attributes,
        attribute_names: std::mem::take(&mut wanted.attribute_names),
        include_thumbnail: wanted.include_thumbnail,
        page_token: wanted.page_token.take().unwrap_or_default(),
        ..rest_request.parameters()?
    };
    let mut query = wanted.message("")?;
    let picture = match &rest_request.form {
        Some(form) if !form.files.is_empty() => Some(form.only_picture()?),
        None if !rest_request.is_json() && !rest_request.body.is_empty() => Some(rest_request.body.clone()),
        _ => None,
    };
    if let Some(picture) = picture {
        if query.target.is_some() || !query.targets.is_empty() {
            let problem = "cannot be combined with text or image_id here: send them as \"terms\" in JSON";
            return Err(ApiError::field("picture", problem));
        }
        query.target = Some(Target::Image(picture));
    }
    if query.target.is_none() && query.targets.is_empty() {
        return Err(ApiError::field(
            "picture",
            "is missing, and so are text, embedding, image_id and terms: give one",
        ));
    }
    Ok(pb::SearchRequest {
        query: Some(query),
        ..request
    })
}

/// A search whose query is in the query string.
pub(crate) fn by_parameters() -> Endpoint {
    let endpoint = Endpoint::new::<pb::SearchResponse>("SearchByParameters", |call| Box::pin(serve_one(call)));
    Endpoint {
        more_parameters: Some(parameters),
        ..endpoint
    }
}

pub(crate) fn by_body() -> Endpoint {
    Endpoint {
        name: "",
        body: BodyKind::Picture(SchemaGenerator::subschema_for::<JsonQuery>),
        ..by_parameters()
    }
}

async fn serve_one(call: Call) -> Answer {
    let found = call.answer_json::<_, pb::SearchResponse>(one).await;
    Ok(found.unwrap_or_else(|failure| failure.answer("query.")))
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Queries {
    #[serde(deserialize_with = "json::list_of::<_, _, MAX_QUERIES>")]
    queries: Vec<JsonQuery>,
}

pub(crate) fn batch() -> Endpoint {
    let endpoint = Endpoint::new::<pb::BatchSearchResponse>("", |call| Box::pin(serve_batch(call)));
    Endpoint {
        body: BodyKind::Json(SchemaGenerator::subschema_for::<Queries>),
        ..endpoint
    }
}

async fn serve_batch(call: Call) -> Answer {
    let make = |rest_request: &RestRequest| {
        let Queries { queries } = rest_request.json()?;
        // The protocol has one setting for all queries.
        let include_attributes = queries
            .iter()
            .any(|query| query.include_attributes && query.attribute_names.is_empty());
        let names = queries
            .iter()
            .flat_map(|query| &query.attribute_names)
            .filter(|_| !include_attributes);
        let attribute_names = BTreeSet::from_iter(names).into_iter().cloned().collect();
        let include_thumbnail = queries.iter().any(|query| query.include_thumbnail);
        let queries = queries
            .into_iter()
            .enumerate()
            .map(|(i, query)| query.message(&format!("queries[{i}].")));
        let queries = queries.collect::<Result<_, _>>()?;
        Ok(pb::BatchSearchRequest {
            queries,
            include_attributes,
            attribute_names,
            include_thumbnail,
            ..rest_request.parameters()?
        })
    };
    call.answer_json::<_, pb::BatchSearchResponse>(make).await
}
