//! The search routes.
//!
//! A query's target is the image, embedding or text to search with. A field holds one model's embeddings of the
//! stored images. Regions are parts of an image that have their own embeddings.

mod options;

use std::collections::BTreeSet;

use omma_common::error::ApiError;
use omma_common::filter;
use omma_common::limits::{MAX_BOOSTS, MAX_QUERIES, MAX_SEARCH_FACETS, MAX_TARGETS, MAX_VECTOR_FIELDS};
use omma_proto::v1::query::Target;
use omma_proto::{json, v1 as pb};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use self::options::query_options;
use super::boxes::JsonBox;
use super::endpoint::{BodyKind, Endpoint, schema_properties};
use super::error::RestResult;
use super::facets::JsonFacet;
use super::gateway::RestCall;
use super::images::decode_base64;
use super::json_input::{self, Input};
use super::request::{NO_FIELD_PATH_PREFIX, RestRequest, check_json_complexity, repeated_parameter_error};

query_options! {
    /// A search query. Set one of `image`, `embedding`, `image_id`, `text` and `targets`, or `keywords`, or both.
    #[derive(Debug, Default, Deserialize, JsonSchema)]
    #[serde(deny_unknown_fields, default)]
    #[schemars(rename = "Query")]
    struct JsonQuery;

    #[schemars(with = "Option<json::Base64>")]
    image: Option<String>,
    embedding: Option<Vec<f32>>,
    /// The ID of a stored image to search with. The image itself is excluded from the hits.
    image_id: Option<String>,
    /// A text query. It is matched against the images' content, the text recognized in them, and their names.
    text: Option<String>,
    /// Text for keyword search (BM25) that is not embedded. It can accompany an image or an embedding, or stand alone.
    keywords: Option<String>,
    /// Searches with only this region of the query image.
    r#box: Option<JsonBox>,
    /// Up to 16 targets, which are combined as a weighted sum.
    #[serde(deserialize_with = "json::list_of::<_, _, MAX_TARGETS>")]
    targets: Vec<JsonTarget>,
    /// Up to 8 fields to search, whose scores are fused into one ranking. Defaults to the collection's default field.
    #[serde(deserialize_with = "json::list_of::<_, _, MAX_VECTOR_FIELDS>")]
    fields: Vec<WeightedField>,
    /// The number of hits: 1 to 1000, default 10.
    k: u32 => k,
    /// Returns only images that match this filter.
    filter: Option<pb::Filter> => filter,
    /// The minimum score of a hit: -1 to 1.
    min_score: Option<f32> => min_score,
    /// The minimum relevance of a hit: 0 to 1. Use 0.5 to get only good matches.
    min_relevance: Option<f32> => min_relevance,
    /// Trades latency for recall, as a multiple of the default search depth: 0.1 to 100.
    accuracy: Option<f32> => accuracy,
    /// How much hits should differ from each other: 0 to 1.
    diversity: Option<f32> => diversity,
    /// The weight of keyword matches in hybrid search: 0 to 100, default 1.
    text_weight: Option<f32> => text_weight,
    /// Turns a date in the query text, such as "in March 2022", into a filter on the capture time (`taken`).
    parse_dates: bool => parse_dates,
    /// Applies the negations in the query text, such as "without a hat", which models ignore.
    parse_negations: bool => parse_negations,
    /// Returns only images that have every word of `keywords`, or else of the query text.
    require_all_words: bool => require_all_words,
    /// Up to 16 further attributes for keyword search, such as `tag` or `title^3`.
    #[serde(deserialize_with = "json::list")]
    text_attributes: Vec<String> => text_attributes,
    /// Finds and scores the stored images as a subscription with this query would.
    as_subscription: bool => as_subscription,
    /// The attribute to group by. Each of its values gets at most `group_size` hits.
    group_by: Option<String>,
    /// The maximum number of hits per group: 1 to 1000, default 1.
    group_size: u32,
    /// Returns only the best hit of each duplicate group.
    collapse_duplicates: bool => collapse_duplicates,
    /// Merges neighboring video frames into one hit, whose `moment` has their start and end.
    moments: bool => moments,
    /// Includes hidden duplicates.
    include_hidden: bool => include_hidden,
    /// Compares only whole images, even if the collection has regions.
    without_regions: bool => without_regions,
    /// Detects objects in the query image, and also returns the hits for each of them. Implied by any object option.
    objects: bool,
    /// The field whose detector and labels to use. Defaults to the newest field of detected objects.
    object_field: Option<String>,
    /// Up to 100 objects to detect, such as `shoe`, instead of the field's labels.
    #[serde(deserialize_with = "json::list")]
    object_labels: Vec<String>,
    /// The minimum score of a detected object: 0 to 1, default 0.01.
    min_object_score: Option<f32>,
    /// The maximum number of objects to search for: 1 to 16, default 8.
    max_objects: Option<u32>,
    /// Searches as if the image `image_id` had never been indexed. Used to measure recall.
    treat_as_unseen: bool => treat_as_unseen,
    /// Up to 8 boosts, which raise or lower hits by their attributes.
    #[serde(deserialize_with = "json::list_of::<_, _, MAX_BOOSTS>")]
    boosts: Vec<pb::Boost> => boosts,
    /// Returns the size of the result set: the best hits, up to `max_total`. With this option, `facets` or `order_by`,
    /// `min_relevance` defaults to 0.5 in a calibrated semantic search.
    include_total: bool => include_total,
    /// Up to 16 facets of the result set. An attribute's name stands for its 10 most frequent values.
    #[serde(deserialize_with = "json::list_of::<_, _, MAX_SEARCH_FACETS>")]
    facets: Vec<JsonFacet>,
    /// Sorts the result set by an attribute. Prefix its name with `-` for descending order.
    order_by: Option<String>,
    /// The maximum size of the result set: 1 to 10,000, default 1000.
    max_total: Option<u32>,
    /// Returns the parts of each hit's score, and the work of each step.
    explain: bool => explain,
    /// Returns the attributes of the hits.
    include_attributes: bool,
    /// Returns only these attributes of the hits: up to 64.
    #[serde(deserialize_with = "json::list")]
    attribute_names: Vec<String>,
    /// Returns the thumbnails of the hits.
    include_thumbnail: bool,
    /// The `next_page_token` of the previous page of the same query. Not supported in batch searches.
    page_token: Option<String>,
}

/// A field to search, with its weight in the ranking.
#[derive(Debug, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct WeightedField {
    name: String,
    /// The weight: 0.001 to 100, default 1.
    weight: Option<f32>,
}

impl WeightedField {
    /// Parses `NAME` or `NAME:WEIGHT`.
    fn parse(text: &str) -> Result<Self, ApiError> {
        let (name, weight) = text
            .split_once(':')
            .map_or((text, None), |(name, weight)| (name, Some(weight)));
        let invalid_weight = |_| ApiError::invalid_field("field", "must be NAME or NAME:WEIGHT, such as siglip2:0.5");
        Ok(Self {
            name: name.to_owned(),
            weight: weight.map(str::parse).transpose().map_err(invalid_weight)?,
        })
    }
}

/// The form of a [`JsonQuery`]'s lists of objects in query strings and multipart forms.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
struct ListParameters {
    /// A field to search, as `NAME` or `NAME:WEIGHT`. Repeat the parameter to fuse several fields into one ranking.
    field: Vec<String>,
    /// A boost, as a filter expression or a JSON object. The parameter can be repeated.
    #[serde(deserialize_with = "json::list_of::<_, _, MAX_BOOSTS>")]
    boost: Vec<String>,
    /// A facet, as an attribute name or a JSON object. The parameter can be repeated.
    #[serde(deserialize_with = "json::list_of::<_, _, MAX_SEARCH_FACETS>")]
    facet: Vec<String>,
}

/// Parses the values of the repeated parameter `name`. Each is a JSON object, or else is passed to `from_shorthand`.
fn parse_objects<T: DeserializeOwned>(
    name: &str,
    values: &[String],
    from_shorthand: fn(&str) -> T,
) -> Result<Vec<T>, ApiError> {
    check_json_complexity(name, values.concat().as_bytes())?;
    let parse = |text: &String| {
        if !text.trim_start().starts_with('{') {
            return Ok(from_shorthand(text));
        }
        json_input::parse(Input::Parameter(name), text.as_bytes(), "cannot be read")
    };
    values.iter().map(parse).collect()
}

fn filter_boost(expression: &str) -> pb::Boost {
    pb::Boost {
        filter: Some(filter::text(expression, [])),
        ..Default::default()
    }
}

/// Parses `NAME`, or `-NAME` for descending order.
fn parse_order_by(text: &str) -> pb::OrderBy {
    pb::OrderBy {
        attribute: text.strip_prefix('-').unwrap_or(text).to_owned(),
        descending: text.starts_with('-'),
    }
}

/// Returns the schema of the search routes' query parameters.
fn parameter_schema(generator: &mut SchemaGenerator) -> Schema {
    let mut schemas = schema_properties(JsonQuery::json_schema(generator));
    schemas.extend(schema_properties(ListParameters::json_schema(generator)));
    json_schema!({ "properties": schemas })
}

/// One target of a multi-target query. Set exactly one of `image`, `embedding`, `image_id` and `text`.
#[derive(Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
#[schemars(rename = "WeightedTarget")]
struct JsonTarget {
    #[schemars(with = "Option<json::Base64>")]
    image: Option<String>,
    embedding: Option<Vec<f32>>,
    image_id: Option<String>,
    text: Option<String>,
    r#box: Option<JsonBox>,
    /// The weight: -100 to 100 but not 0, default 1. A negative weight ranks similar images lower.
    weight: Option<f32>,
}

impl JsonTarget {
    /// Converts the target to its protobuf form. `path` is the prefix of field paths in errors, such as `targets[0].`.
    fn into_proto(self, path: &str) -> Result<pb::WeightedTarget, ApiError> {
        use pb::weighted_target::Target;
        let image = self
            .image
            .map(|text| decode_base64(&text, &format!("{path}image")))
            .transpose()?;
        let embedding = self.embedding.map(|values| Target::Embedding(pb::Embedding { values }));
        let candidates = [
            image.map(Target::Image),
            embedding,
            self.image_id.map(Target::ImageId),
            self.text.map(Target::Text),
        ];

        let mut targets = candidates.into_iter().flatten();
        let target = targets.next();
        if targets.next().is_some() {
            let message = "conflicts with another target: set only one of image, embedding, image_id and text";
            return Err(ApiError::invalid_field(format!("{path}image_id"), message));
        }
        Ok(pb::WeightedTarget {
            target,
            weight: self.weight,
            r#box: self.r#box.map(|json_box| json_box.0),
        })
    }
}

impl JsonQuery {
    /// Reads a query from the query string and the text fields of a form.
    fn from_parameters(rest_request: &RestRequest) -> Result<Self, ApiError> {
        let ListParameters { field, boost, facet } = rest_request.parse_parameters()?;
        let fields = field.iter().map(|text| WeightedField::parse(text));
        Ok(Self {
            fields: fields.collect::<Result<_, _>>()?,
            boosts: parse_objects("boost", &boost, filter_boost)?,
            facets: parse_objects("facet", &facet, JsonFacet::from_attribute)?,
            ..rest_request.parse_parameters()?
        })
    }

    /// Converts the query to its protobuf form. `path` is the prefix of field paths in errors, such as `queries[0].`.
    fn into_proto(mut self, path: &str) -> Result<pb::Query, ApiError> {
        let plain_options = self.take_plain_options();
        if self.page_token.is_some_and(|token| !token.is_empty()) {
            return Err(ApiError::invalid_field(
                format!("{path}page_token"),
                "cannot be used in a batch: send this query alone",
            ));
        }

        let single_target = JsonTarget {
            image: self.image,
            embedding: self.embedding,
            image_id: self.image_id,
            text: self.text,
            ..Default::default()
        };
        let target = single_target.into_proto(path)?.target.map(Target::from);
        let targets = self
            .targets
            .into_iter()
            .enumerate()
            .map(|(i, target)| target.into_proto(&format!("{path}targets[{i}].")))
            .collect::<Result<_, _>>()?;

        if self.group_by.is_none() && self.group_size != 0 {
            return Err(ApiError::invalid_field(format!("{path}group_size"), "needs group_by"));
        }
        let group_by = self.group_by.map(|attribute| pb::GroupBy {
            attribute,
            max_hits: self.group_size,
        });
        let fields = self
            .fields
            .into_iter()
            .map(|WeightedField { name, weight }| pb::WeightedField { name, weight });

        let objects = pb::ObjectQuery {
            field: self.object_field.unwrap_or_default(),
            labels: self.object_labels,
            min_score: self.min_object_score,
            max_objects: self.max_objects.unwrap_or_default(),
        };
        let detects_objects = self.objects || objects != pb::ObjectQuery::default();

        Ok(pb::Query {
            target,
            targets,
            fields: fields.collect(),
            group_by,
            r#box: self.r#box.map(|json_box| json_box.0),
            keywords: self.keywords.unwrap_or_default(),
            facets: self.facets.into_iter().map(|facet| facet.0).collect(),
            order_by: self.order_by.as_deref().map(parse_order_by),
            max_total: self.max_total.unwrap_or_default(),
            objects: detects_objects.then(|| Box::new(objects)),
            ..plain_options
        })
    }
}

/// Returns the field of a [`JsonQuery`] that overrides a query parameter.
fn body_field(parameter: &str) -> Option<&str> {
    match parameter {
        "field" => Some("fields"),
        "boost" => Some("boosts"),
        "facet" => Some("facets"),
        // Overriding one filter with the other would return images that the client meant to exclude.
        "filter" => None,
        _ => Some(parameter),
    }
}

/// Builds a search request from the query string and an optional body, which is JSON, a multipart form or an image
/// file. Options in a JSON body override those in the query string.
fn build_request(rest_request: &RestRequest) -> Result<pb::SearchRequest, ApiError> {
    rest_request.check_parameter_names()?;
    let rest_request = &rest_request.without_overridden_parameters(body_field)?;
    let mut json_query = JsonQuery::from_parameters(rest_request)?;
    if rest_request.is_json() {
        let body = rest_request.parse_json_body::<JsonQuery>()?;
        if body.filter.is_some() && json_query.filter.is_some() {
            return Err(repeated_parameter_error("filter"));
        }
        json_query = body.with_defaults(json_query);
    }

    // In gRPC, the output options and the page token belong to the request rather than to the query.
    let request = pb::SearchRequest {
        include_attributes: json_query.include_attributes,
        attribute_names: std::mem::take(&mut json_query.attribute_names),
        include_thumbnail: json_query.include_thumbnail,
        page_token: json_query.page_token.take().unwrap_or_default(),
        ..rest_request.parse_parameters()?
    };
    let mut query = json_query.into_proto(NO_FIELD_PATH_PREFIX)?;

    // The query image may also be uploaded as the file of a multipart form, or as the raw request body.
    let image = match &rest_request.form {
        Some(form) if !form.files.is_empty() => Some(form.single_file()?),
        None if !rest_request.is_json() && !rest_request.body.is_empty() => Some(rest_request.body.clone()),
        _ => None,
    };
    if let Some(image) = image {
        if query.target.is_some() || !query.targets.is_empty() {
            let message = "cannot be combined with text or image_id here: send them as \"targets\" in JSON";
            return Err(ApiError::invalid_field("image", message));
        }
        query.target = Some(Target::Image(image));
    }
    if query.target.is_none() && query.targets.is_empty() && query.keywords.is_empty() {
        return Err(ApiError::invalid_field(
            "image",
            "is missing: set one of image, text, keywords, embedding, image_id and targets",
        ));
    }
    Ok(pb::SearchRequest {
        query: Some(query),
        ..request
    })
}

/// Returns the endpoint for GET searches, which take the query from the query string.
pub(super) fn get_endpoint() -> Endpoint {
    let endpoint = Endpoint::new::<pb::SearchResponse>(|call| Box::pin(serve_search(call)))
        .with_operation_id("SearchByParameters");
    Endpoint {
        extra_parameters: Some(parameter_schema),
        ..endpoint
    }
}

/// Returns the endpoint for POST searches, which also accept a body.
pub(super) fn post_endpoint() -> Endpoint {
    Endpoint {
        operation_id: None,
        body: BodyKind::ImageFile(SchemaGenerator::subschema_for::<JsonQuery>),
        ..get_endpoint()
    }
}

async fn serve_search(call: RestCall) -> RestResult {
    let result = call.respond_json::<_, pb::SearchResponse>(build_request).await;
    // A REST request has no enclosing `query` object, so an error about `query.k` is reported for `k`.
    Ok(result.unwrap_or_else(|error| error.to_response_without_prefix("query.")))
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Queries {
    #[serde(deserialize_with = "json::list_of::<_, _, MAX_QUERIES>")]
    queries: Vec<JsonQuery>,
}

pub(super) fn batch_endpoint() -> Endpoint {
    let endpoint = Endpoint::new::<pb::BatchSearchResponse>(|call| Box::pin(serve_batch(call)));
    Endpoint {
        body: BodyKind::Json(SchemaGenerator::subschema_for::<Queries>),
        ..endpoint
    }
}

async fn serve_batch(call: RestCall) -> RestResult {
    let build_message = |rest_request: &RestRequest| {
        let Queries { queries } = rest_request.parse_json_body()?;
        // The RPC has one set of output options for the whole batch, so use the union over all queries.
        let include_attributes = queries
            .iter()
            .any(|query| query.include_attributes && query.attribute_names.is_empty());
        let mut attribute_names = BTreeSet::new();
        if !include_attributes {
            attribute_names.extend(queries.iter().flat_map(|query| query.attribute_names.clone()));
        }
        let include_thumbnail = queries.iter().any(|query| query.include_thumbnail);

        let queries = queries
            .into_iter()
            .enumerate()
            .map(|(i, query)| query.into_proto(&format!("queries[{i}].")));
        let queries = queries.collect::<Result<_, _>>()?;
        Ok(pb::BatchSearchRequest {
            queries,
            include_attributes,
            attribute_names: attribute_names.into_iter().collect(),
            include_thumbnail,
            ..rest_request.parse_parameters()?
        })
    };
    call.respond_json::<_, pb::BatchSearchResponse>(build_message).await
}
