//! The table of all routes, each with its RPC. The router, the OpenAPI document and a test of access rights use it.

use std::collections::{HashMap, HashSet};

use axum::Router;
use axum::body::Body;
use axum::extract::{FromRequestParts, Path};
use axum::http::{Method, Request, Response, StatusCode};
use axum::routing::{MethodFilter, get, on};
use futures::future::BoxFuture;
use omma_common::error::ApiError;
use omma_common::serve::ConnectInfo;
use serde_json::Value;
use tonic::Code;

use super::call::{Call, Gateway};
use super::examples::*;
use super::failure::RestError;
use super::page::PageConfig;
use super::request::RestRequest;
use super::response::Answer;
use super::{aliases, cluster, collections, conditions, images, ingest, list, openapi, page, search};

/// A route and its RPC.
pub(super) struct Route {
    pub(super) method: Method,
    pub(super) path: &'static str,
    /// The RPC's gRPC path.
    pub(super) rpc: &'static str,
    /// A unique name.
    pub(super) name: &'static str,
    pub(super) body_kind: BodyKind,
    /// Allowed parameters of the query string, besides [`COMMON_PARAMETERS`]; `None`: any.
    pub(super) parameters: Option<&'static [&'static str]>,
    /// An answer with all its fields, as JSON; [`JPEG`] if it is a picture.
    pub(super) example: &'static str,
    answer: fn(Call) -> BoxFuture<'static, Answer>,
}

/// Parameters that every route allows.
pub(super) const COMMON_PARAMETERS: [&str; 2] = ["consistency", "allow_partial"];
/// The one parameter that may be repeated.
const LIST_PARAMETER: &str = "by";

const PAGE: Option<&[&str]> = Some(&["page_size", "page_token"]);
const NONE: Option<&[&str]> = Some(&[]);
const EMBEDDING: Option<&[&str]> = Some(&["embedding"]);
const LIST: Option<&[&str]> = Some(&["filter", "prefix", "order", "order_by", "page_size", "page_token", "embedding"]);
const COUNT: Option<&[&str]> = Some(&["filter", "by", "max_values"]);
pub(super) const SEARCH: Option<&[&str]> = Some(&[
    "like",
    "text",
    "k",
    "filter",
    "min_score",
    "min_relevance",
    "accuracy",
    "group_by",
    "group_size",
    "attributes",
]);
/// Any parameter: each one is an attribute of the image.
const ANY: Option<&[&str]> = None;

/// The kind of a route's body, with an example of its JSON, or a list of several.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BodyKind {
    Nothing,
    Json(&'static str),
    /// A picture's bytes, a form with one picture, or JSON.
    Picture(&'static str),
    /// A form with pictures, or JSON.
    Pictures(&'static str),
    /// JSON in each line.
    Lines(&'static str),
}

use BodyKind::{Json, Lines, Nothing, Picture, Pictures};

impl BodyKind {
    /// Valid bodies, which together have all fields.
    pub(super) fn examples(self) -> Vec<Value> {
        match self {
            Nothing => Vec::new(),
            Json(text) | Picture(text) | Pictures(text) | Lines(text) => match serde_json::from_str(text) {
                Ok(Value::Array(all)) => all,
                one => vec![one.unwrap_or_default()],
            },
        }
    }
}

macro_rules! routes {
    ($($method:ident $path:literal = $rpc:literal, $answer:path, $body_kind:expr, $parameters:expr, $example:expr;)*) => {
        pub(super) const ROUTES: &[Route] = &[$(Route {
            method: Method::$method,
            path: $path,
            rpc: concat!("/omma.v1.", $rpc),
            name: stringify!($answer),
            body_kind: $body_kind,
            parameters: $parameters,
            example: $example,
            answer: |call| Box::pin($answer(call)),
        },)*];
    };
}

routes! {
    GET "/v1/collections" = "CollectionService/ListCollections", collections::list, Nothing, PAGE, COLLECTIONS;
    GET "/v1/collections/{collection}" = "CollectionService/GetCollection", collections::get, Nothing, NONE, COLLECTION;
    PUT "/v1/collections/{collection}" =
        "CollectionService/CreateCollection", collections::create, Json(NEW_COLLECTION), NONE, COLLECTION;
    PATCH "/v1/collections/{collection}" =
        "CollectionService/UpdateCollection", collections::update, Json(SETTINGS), NONE, UPDATED_COLLECTION;
    DELETE "/v1/collections/{collection}" = "CollectionService/DeleteCollection", collections::delete, Nothing, NONE, EMPTY;
    GET "/v1/aliases" = "CollectionService/ListAliases", aliases::list, Nothing, NONE, ALIASES;
    PUT "/v1/aliases/{alias}" = "CollectionService/SetAlias", aliases::set, Json(ALIASED), NONE, ALIAS;
    DELETE "/v1/aliases/{alias}" = "CollectionService/DeleteAlias", aliases::delete, Nothing, NONE, EMPTY;
    POST "/v1/collections/{collection}/images" = "ImageService/PutImages", images::put_many, Pictures(NEW_IMAGES), NONE, RESULTS;
    POST "/v1/collections/{collection}/ingest" = "ImageService/IngestImages", ingest::ingest, Lines(NEW_IMAGE), NONE, LINE;
    PUT "/v1/collections/{collection}/images/{id}" = "ImageService/PutImages", images::put, Picture(IMAGE_BODY), ANY, EFFECT;
    GET "/v1/collections/{collection}/images/{id}" = "ImageService/GetImage", images::get, Nothing, EMBEDDING, IMAGE;
    GET "/v1/collections/{collection}/images/{id}/thumbnail" =
        "ImageService/GetImage", images::thumbnail, Nothing, NONE, JPEG;
    DELETE "/v1/collections/{collection}/images/{id}" = "ImageService/DeleteImages", images::delete, Nothing, NONE, DELETED;
    POST "/v1/collections/{collection}/get" = "ImageService/BatchGetImages", images::get_many, Json(GET_IDS), NONE, IMAGES;
    POST "/v1/collections/{collection}/delete" = "ImageService/DeleteImages", images::delete_many, Json(IDS), NONE, DELETED;
    GET "/v1/collections/{collection}/images" = "ImageService/ListImages", list::list, Nothing, LIST, PAGE_OF_IMAGES;
    GET "/v1/collections/{collection}/count" = "ImageService/CountImages", list::count, Nothing, COUNT, COUNTS;
    POST "/v1/collections/{collection}/delete-matching" =
        "ImageService/DeleteMatchingImages", list::delete, Json(FILTER), NONE, DELETED_MATCHING;
    POST "/v1/collections/{collection}/search" = "SearchService/Search", search::search, Picture(QUERY), SEARCH, HITS;
    GET "/v1/collections/{collection}/search" = "SearchService/Search", search::like, Nothing, SEARCH, HITS;
    POST "/v1/collections/{collection}/search/batch" =
        "SearchService/BatchSearch", search::batch, Json(QUERIES), NONE, HITS_OF_EACH;
    GET "/v1/cluster" = "ClusterService/GetClusterStatus", cluster::status, Nothing, NONE, STATUS;
    PUT "/v1/cluster/group-count" = "ClusterService/SetGroupCount", cluster::set_group_count, Json(GROUP_COUNT), NONE, EMPTY;
    GET "/v1/cluster/moves" = "ClusterService/ListMoves", cluster::moves, Nothing, PAGE, MOVES;
    POST "/v1/cluster/moves/pause" = "ClusterService/PauseMoves", cluster::pause, Nothing, NONE, PAUSED;
    POST "/v1/cluster/moves/resume" = "ClusterService/ResumeMoves", cluster::resume, Nothing, NONE, PAUSED;
    POST "/v1/cluster/nodes/{node}/drain" = "ClusterService/DrainNode", cluster::drain, Nothing, NONE, NODE;
    POST "/v1/cluster/nodes/{node}/undrain" = "ClusterService/UndrainNode", cluster::undrain, Nothing, NONE, NODE;
    DELETE "/v1/cluster/nodes/{node}" = "ClusterService/RemoveNode", cluster::remove, Nothing, NONE, NODE;
}

/// Builds the router for everything that the port serves.
pub(super) fn router(gateway: &Gateway, page_config: PageConfig) -> Router {
    let mut router = Router::new();
    for route in ROUTES {
        let gateway = gateway.clone();
        let handler = async move |request| {
            let answer = answer(route, gateway.clone(), request).await;
            answer.unwrap_or_else(|failure| failure.answer(""))
        };
        // All methods in the table have a filter.
        let method = MethodFilter::try_from(route.method.clone()).unwrap_or(MethodFilter::GET);
        router = router.route(route.path, on(method, handler));
    }
    router
        .route("/v1/openapi.json", get(async || openapi::answer()))
        .route("/", get(async move || page_config.page()))
        .route(
            "/page/{name}",
            get(async |Path(name): Path<String>, request: Request<Body>| page::answer(&name, request.headers())),
        )
        .fallback(async || {
            not_found(
                "unknown path: /v1/openapi.json lists all routes; a proxy must remove its own prefix from the path",
            )
        })
        .method_not_allowed_fallback(async || {
            let message = "this path does not allow the method: /v1/openapi.json lists all routes";
            RestError::http(StatusCode::METHOD_NOT_ALLOWED, Code::Unimplemented, message).answer("")
        })
}

pub(super) fn not_found(message: &str) -> Response<Body> {
    RestError::http(StatusCode::NOT_FOUND, Code::NotFound, message).answer("")
}

async fn answer(route: &Route, gateway: Gateway, request: Request<Body>) -> Answer {
    let (mut parts, body) = request.into_parts();
    let path = Path::<HashMap<String, String>>::from_request_parts(&mut parts, &()).await;
    let Path(path) = path.map_err(|e| ApiError::field("path", format!("cannot be read: {e}")))?;
    let query: Vec<(String, String)> =
        form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes()).into_owned().collect();
    check_parameters(query.iter().map(|(name, _)| name), route.parameters)?;
    conditions::check(&route.method, route.path, &parts.headers)?;
    let connection = parts.extensions.remove::<ConnectInfo>();
    let rest_request = RestRequest { path, query, headers: parts.headers, ..Default::default() };
    (route.answer)(Call { gateway, rpc: route.rpc, connection, rest_request, body }).await
}

/// Refuses names that are neither among `known` nor [`COMMON_PARAMETERS`], and names that are repeated. `None`: all others
/// are attributes, whose repetitions make a list.
pub(super) fn check_parameters<'a>(
    names: impl Iterator<Item = &'a String>,
    known: Option<&[&str]>,
) -> Result<(), ApiError> {
    let options = [known.unwrap_or_default(), &COMMON_PARAMETERS].concat();
    let mut seen = HashSet::new();
    for name in names {
        let is_option = options.contains(&name.as_str());
        if !is_option && known.is_some() {
            let all = options.join(", ");
            return Err(ApiError::field(name, format!("is not a parameter of this path; allowed are {all}")));
        }
        if is_option && name != LIST_PARAMETER && !seen.insert(name) {
            return Err(repeated(name));
        }
    }
    Ok(())
}

/// The error for a parameter that has several values.
pub(super) fn repeated(name: &str) -> ApiError {
    let advice = if name == "filter" { "join the conditions with \"and\"" } else { "give it once" };
    ApiError::field(name, format!("is given more than once: {advice}"))
}
