//! Routes the requests of the HTTP port.

use std::collections::HashMap;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::{FromRequestParts, Path};
use axum::http::{Request, StatusCode};
use axum::routing::{MethodFilter, get, on};
use omma_common::error::ApiError;
use omma_common::serve::ConnectInfo;
use schemars::SchemaGenerator;
use tonic::Code;

use super::call::{Call, Gateway};
use super::endpoint::{BodyKind, Route};
use super::failure::{RestError, not_found};
use super::page::PageConfig;
use super::request::{Known, RestRequest};
use super::response::{Answer, json_response};
use super::{assets, conditions, openapi};

/// Builds the router for everything that the port serves.
pub(super) fn router(routes: &'static [Route], gateway: &Gateway, page_config: PageConfig) -> Router {
    let mut router = Router::new();
    for route in routes {
        let gateway = gateway.clone();
        let generator = &mut SchemaGenerator::default();
        let known = Arc::new(Known {
            path: route.path_schemas(generator),
            parameters: route.parameters(generator),
            body: route.body_fields(generator),
        });
        let handler = async move |request| {
            let answer = answer(route, known.clone(), gateway.clone(), request).await;
            answer.unwrap_or_else(|failure| failure.answer(""))
        };
        // All methods in the table have a filter.
        let method = MethodFilter::try_from(route.method.clone()).unwrap_or(MethodFilter::GET);
        router = router.route(route.path, on(method, handler));
    }
    let document = Arc::new(openapi::document(routes));
    router
        .route("/v1/openapi.json", get(async move || json_response(&*document)))
        .route("/", get(async move || page_config.page()))
        .route(
            "/page/{name}",
            get(async |Path(name): Path<String>, request: Request<Body>| assets::serve(&name, request.headers())),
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

async fn answer(route: &Route, known: Arc<Known>, gateway: Gateway, request: Request<Body>) -> Answer {
    let (mut parts, body) = request.into_parts();
    let path = Path::<HashMap<String, String>>::from_request_parts(&mut parts, &()).await;
    let Path(path) = path.map_err(|e| ApiError::field("path", format!("cannot be read: {e}")))?;
    let query = form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes())
        .into_owned()
        .collect();
    conditions::check(&route.method, route.path, &parts.headers)?;
    // It may have a filter or a condition.
    if matches!(route.endpoint.body, BodyKind::Nothing) && body.size_hint().lower() > 0 {
        return Err(ApiError::field("body", "would be ignored: this route takes none").into());
    }
    let connection = parts.extensions.remove::<ConnectInfo>();
    let rest_request = RestRequest {
        path,
        query,
        known,
        headers: parts.headers,
        ..Default::default()
    };
    if !route.endpoint.takes_attributes {
        rest_request.check_names()?;
    }
    (route.endpoint.serve)(Call {
        gateway,
        rpc: route.rpc,
        is_read: route.is_read,
        connection,
        rest_request,
        body,
    })
    .await
}
