//! Routes the requests of the HTTP port.

use std::collections::HashMap;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::{FromRequestParts, Path};
use axum::http::{HeaderValue, Request, StatusCode};
use axum::routing::{MethodFilter, get, on};
use omma_common::error::ApiError;
use omma_server::serve::ConnectInfo;
use schemars::SchemaGenerator;
use tonic::Code;

use super::endpoint::{BodyKind, Route};
use super::error::{RestError, not_found};
use super::gateway::{Gateway, RestCall};
use super::request::{RestRequest, RouteSchema};
use super::response::{RestResult, json_response};
use super::web_ui::WebUiConfig;
use super::{assets, conditions, openapi};
use crate::access::REST_ROUTE_HEADER;

/// Builds the router for the REST API, the OpenAPI document and the web UI.
pub(super) fn router(routes: &'static [Route], gateway: &Gateway, web_ui_config: WebUiConfig) -> Router {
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
        let handler = async move |request| {
            let result = handle_request(route, schema.clone(), gateway.clone(), request).await;
            result.unwrap_or_else(|error| error.to_response())
        };
        // The conversion fails only for nonstandard methods, which no route uses.
        let method = MethodFilter::try_from(route.method.clone()).unwrap_or(MethodFilter::GET);
        router = router.route(route.path, on(method, handler));
    }

    let document = Arc::new(openapi::document(routes));
    router
        .route("/v1/openapi.json", get(async move || json_response(&*document)))
        .route("/", get(async move || web_ui_config.index_page()))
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
