//! Tests the routes against a fake gRPC service that responds to every RPC with an empty message.

mod web_ui_types;

use std::convert::Infallible;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, Request, Response, header};
use http_body_util::{BodyExt, Full};
use omma_coordinator::access::Role;
use omma_coordinator::access::keys::new_key;
use omma_coordinator::{AccessArgs, LocalApi, RpcService};
use omma_proto::v1 as pb;
use omma_validate::Limits;
use serde_json::Value;
use tonic::body::Body as GrpcBody;
use tower::ServiceExt;

use super::*;

const PATHS: [&str; 5] = [
    "/v1/collections/{collection}/images/{id}/original",
    "/v1/collections/{collection}/images/{id}/download",
    "/v1/collections/{collection}/images/{id}/playback",
    "/v1/collections/{collection}/images/{id}/playback-ticket",
    "/v1/collections/{collection}/activities",
];

#[derive(Debug)]
struct MissingFiles;

impl Originals for MissingFiles {
    fn render(&self, _: &str, _: &pb::Image, _: u32) -> Result<Vec<u8>, String> {
        Err("no such image".to_owned())
    }

    fn open(&self, _: &str, _: &pb::Image) -> Result<OriginalFile, String> {
        Err("no such file".to_owned())
    }

    fn open_video(&self, _: &str, _: &pb::Image) -> Result<Box<dyn OriginalVideo>, String> {
        Err("no such video".to_owned())
    }
}

/// Responds to any RPC with an empty message.
fn empty_response(_: Request<GrpcBody>) -> std::future::Ready<Result<Response<GrpcBody>, Infallible>> {
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", header::HeaderValue::from_static("0"));
    let body = Full::new(Bytes::from_static(&[0; 5])).with_trailers(std::future::ready(Some(Ok(trailers))));
    std::future::ready(Ok(Response::new(GrpcBody::new(body))))
}

/// Sends a GET request to a server with `routes`, and returns the status and the JSON body of the response.
async fn get(routes: Vec<ExtraRoute>, access: &AccessArgs, path: &str, key: Option<&str>) -> (u16, Value) {
    let handlers = RpcService::new(tower::service_fn(empty_response));
    let api = LocalApi::from_handlers(handlers, access, &Limits::default()).unwrap();
    let mut request = Request::get(path.replace("{collection}", "a").replace("{id}", "b/c"));
    if let Some(key) = key {
        request = request.header(header::AUTHORIZATION, format!("Bearer {key}"));
    }

    let response = omma_rest::router(api, routes, String::new()).oneshot(request.body(Body::empty()).unwrap());
    let response = tokio::time::timeout(Duration::from_secs(30), response)
        .await
        .unwrap()
        .unwrap();
    let status = response.status().as_u16();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    (status, serde_json::from_slice(&body).unwrap())
}

async fn openapi_document() -> Value {
    get(without_application(), &AccessArgs::default(), "/v1/openapi.json", None)
        .await
        .1
}

#[tokio::test]
async fn each_route_requires_the_read_role() {
    let all_collections = ["*".to_owned()];
    let reader = new_key("with", &[Role::Read], &all_collections, None).unwrap();
    let other = new_key(
        "without",
        &[Role::Write, Role::Admin, Role::Backup],
        &all_collections,
        None,
    )
    .unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), format!("{}\n{}\n", reader.line, other.line)).unwrap();
    let access = AccessArgs {
        api_keys: Some(file.path().to_owned()),
        ..Default::default()
    };

    let routes = || with_application(Arc::new(MissingFiles), Activities::default());
    assert_eq!(routes().len(), PATHS.len());
    for path in PATHS {
        assert_eq!(get(routes(), &access, path, None).await.0, 401, "{path}");
        assert_eq!(get(routes(), &access, path, Some(&other.key)).await.0, 403, "{path}");
        let (status, body) = get(routes(), &access, path, Some(&reader.key)).await;
        assert!(status == 200 || body.to_string().contains("no such"), "{path}: {body}");
    }
}

#[tokio::test]
async fn without_the_application_there_are_no_originals_and_no_activities() {
    let access = AccessArgs::default();
    let [file_paths @ .., activities_path] = PATHS;
    for path in file_paths {
        let (status, body) = get(without_application(), &access, path, None).await;
        assert_eq!(status, 404, "{path}");
        assert!(
            body.to_string().contains("start `omma serve` with --originals"),
            "{body}"
        );
    }
    let (_, body) = get(without_application(), &access, activities_path, None).await;
    assert_eq!(body["activities"], Value::Array(Vec::new()));
}

#[tokio::test]
async fn every_route_is_described_and_documented() {
    let document = openapi_document().await;
    let reference = include_str!("../../../../docs/reference/rest.md");
    for path in PATHS {
        let description = &document["paths"][path]["get"]["description"];
        assert!(description.as_str().is_some_and(|text| text.ends_with('.')), "{path}");
        let line = format!("GET {path}");
        assert!(
            reference.lines().any(|documented| documented == line),
            "{line} is not in docs/reference/rest.md"
        );
    }

    let paths = document["paths"].as_object().unwrap().values();
    let mut names = std::collections::BTreeSet::new();
    for operation in paths.flat_map(|methods| methods.as_object().unwrap().values()) {
        assert!(
            names.insert(operation["operationId"].to_string()),
            "duplicate operation ID: {operation}"
        );
    }
}

#[tokio::test]
async fn opening_a_video_takes_no_render_permit() {
    let reader = OriginalReader::new(Some(Arc::new(MissingFiles)));
    let renders = &reader.limiters.renders;
    let _all_permits = [renders.acquire(1).await, renders.acquire(2).await];

    let routes = routes(reader.clone(), Activities::default());
    let (_, body) = get(
        routes,
        &AccessArgs::default(),
        "/v1/collections/a/images/b/playback",
        None,
    )
    .await;
    assert!(body.to_string().contains("no such video"), "{body:?}");
}
