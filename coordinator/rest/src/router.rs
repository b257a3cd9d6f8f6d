//! Routes the requests of the HTTP port.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::{FromRequestParts, Path};
use axum::http::{HeaderValue, Request, Response, StatusCode};
use axum::routing::{MethodFilter, get, on};
use omma_common::error::ApiError;
use omma_coordinator::LocalApi;
use omma_coordinator::access::REST_ROUTE_HEADER;
use omma_server::serve::ConnectInfo;
use schemars::SchemaGenerator;
use tonic::Code;
use tower::ServiceExt;
use tower::util::BoxCloneSyncService;

use super::endpoint::{BodyKind, Route};
use super::error::{RestError, RestResult, not_found};
use super::extra_route::ExtraRoute;
use super::gateway::{Gateway, RestCall};
use super::id_path::{escape_id, id_suffixes};
use super::request::{RestRequest, RouteSchema};
use super::response::json_response;
use super::routes::built_in_routes;
use super::web_ui::WebUiConfig;
use super::{assets, conditions, openapi};

pub(super) type HttpService = BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>;

/// Builds the service for the REST API, the OpenAPI document and the web UI, which shows `grpc_endpoint` in examples.
/// Unlike [`server`](crate::server), it does not check the host and the origin of a request.
pub fn router(api: LocalApi, extra_routes: Vec<ExtraRoute>, grpc_endpoint: String) -> HttpService {
    let mut routes = built_in_routes();
    routes.extend(extra_routes.into_iter().map(|extra| extra.0));
    let web_ui_config = WebUiConfig {
        endpoint: grpc_endpoint,
        hides_image_hosts: api.requires_credentials(),
    };
    let router = axum_router(&routes, Gateway::new(api), web_ui_config);

    // An image ID in the path may contain slashes. Escape them, so that the router sees the ID as one path segment.
    let suffixes: Arc<[_]> = id_suffixes(&routes).into();
    BoxCloneSyncService::new(router.map_request(move |mut request: Request<Body>| {
        escape_id(request.uri_mut(), &suffixes);
        request
    }))
}

fn axum_router(routes: &[Route], gateway: Gateway, web_ui_config: WebUiConfig) -> Router {
    let mut router = Router::new();
    for route in routes {
        let gateway = gateway.clone();
        let generator = &mut SchemaGenerator::default();
        let schema = Arc::new(RouteSchema {
            path: route.path_schemas(generator),
            parameters: route.query_schemas(generator),
            body: route.body_schemas(generator),
            file_part: route.endpoint.file_part,
        });
        let shared_route = Arc::new(route.clone());
        let handler = async move |request| {
            let result = handle_request(&shared_route, schema.clone(), gateway.clone(), request).await;
            result.unwrap_or_else(|error| error.to_response())
        };
        // The conversion fails only for nonstandard methods, which no route uses.
        let method = MethodFilter::try_from(route.method.clone()).unwrap_or(MethodFilter::GET);
        router = router.route(route.path, on(method, handler));
    }

    let document = Arc::new(openapi::document(routes));
    router
        .route("/v1/openapi.json", get(async move || json_response(&*document)))
        .route(
            "/",
            get(async move || web_ui_config.index_page(&gateway.api.image_url_templates())),
        )
        .route(
            "/assets/{name}",
            get(async |Path(name): Path<String>, request: Request<Body>| assets::serve(&name, request.headers())),
        )
        .fallback(async || {
            not_found(
                "unknown path: /v1/openapi.json lists all routes; a proxy must remove its own prefix from the path",
            )
        })
        .method_not_allowed_fallback(async || {
            let message = "this path does not allow the method: /v1/openapi.json lists all routes";
            RestError::with_http_status(StatusCode::METHOD_NOT_ALLOWED, Code::Unimplemented, message).to_response()
        })
}

async fn handle_request(
    route: &Route,
    schema: Arc<RouteSchema>,
    gateway: Gateway,
    request: Request<Body>,
) -> RestResult {
    let (mut parts, body) = request.into_parts();
    let path = Path::<HashMap<String, String>>::from_request_parts(&mut parts, &()).await;
    let Path(path) = path.map_err(|e| ApiError::invalid_field("path", format!("cannot be read: {e}")))?;
    let query = form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes())
        .into_owned()
        .collect();

    conditions::check_preconditions_supported(&route.method, route.path, &parts.headers)?;
    // Ignoring an unexpected body would be dangerous, because it may contain a filter or a precondition.
    if matches!(route.endpoint.body, BodyKind::Empty) && body.size_hint().lower() > 0 {
        return Err(ApiError::invalid_field("body", "is not allowed: this route takes no body").into());
    }

    parts
        .headers
        .insert(REST_ROUTE_HEADER, HeaderValue::from_static(route.path));
    let connection = parts.extensions.remove::<ConnectInfo>();
    let rest_request = RestRequest {
        path,
        query,
        schema,
        headers: parts.headers,
        ..Default::default()
    };
    // Reject unknown query parameters, unless the route stores them as image attributes.
    if !route.endpoint.has_attributes_in_query {
        rest_request.check_parameter_names()?;
    }

    (route.endpoint.serve)(RestCall {
        gateway,
        rpc: route.rpc,
        is_read: route.is_read,
        connection,
        rest_request,
        body,
    })
    .await
}
