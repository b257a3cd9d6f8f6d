//! Tests all routes against a fake gRPC service that records each request and responds with `OVERLOADED` (HTTP 429).

mod every_field;
mod extra_route;
mod json_input;

use std::convert::Infallible;
use std::io::Read;
use std::sync::{Arc, LazyLock};

use axum::body::Body;
use axum::http::{Request, Response, StatusCode, header};
use bytes::Bytes;
use http_body_util::BodyExt;
use omma_common::error::{ApiError, Reason};
use omma_coordinator::access::Role;
use omma_coordinator::access::keys::{NewKey, new_key};
use omma_coordinator::{AccessArgs, LocalApi, RpcAccess, RpcService};
use omma_proto::v1 as pb;
use omma_validate::Limits;
use parking_lot::Mutex;
use serde_json::Value;
use tonic::body::Body as GrpcBody;
use tower::ServiceExt;

use super::endpoint::Route;
use super::extra_route::ExtraRoute;
use super::router::{HttpService, router};
use super::routes::built_in_routes;

static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(built_in_routes);

/// The gRPC path and body of each request that passed authorization.
type RequestLog = Arc<Mutex<Vec<(String, Bytes)>>>;

/// Builds a router that accepts `keys` and forwards requests to the fake service.
fn test_router(keys: &[&NewKey]) -> (HttpService, RequestLog) {
    test_router_with(keys, Vec::new())
}

fn test_router_with(keys: &[&NewKey], extra_routes: Vec<ExtraRoute>) -> (HttpService, RequestLog) {
    let file = Arc::new(tempfile::NamedTempFile::new().unwrap());
    let lines: String = keys.iter().map(|key| format!("{}\n", key.line)).collect();
    std::fs::write(file.path(), lines).unwrap();
    let access = AccessArgs {
        api_keys: Some(file.path().to_owned()),
        ..Default::default()
    };

    let request_log = RequestLog::default();
    let service_log = request_log.clone();
    let service = tower::service_fn(move |request: Request<GrpcBody>| {
        // Deleting the file would revoke its keys, so it lives as long as the service.
        let _keys_file = &file;
        let service_log = service_log.clone();
        async move {
            let path = request.uri().path().to_owned();
            let bytes = request.into_body().collect().await.unwrap().to_bytes();
            service_log.lock().push((path, bytes));
            Ok::<_, Infallible>(ApiError::new(Reason::Overloaded, "a test").to_status().into_http())
        }
    });

    let limits = Limits {
        max_message_bytes: 1 << 20,
        ..Limits::default()
    };
    let api = LocalApi::from_handlers(RpcService::new(service), &access, &limits).unwrap();
    (router(api, extra_routes, String::new()), request_log)
}

/// Starts building a request to `route` with the query string `query`. All path parameters are set to 1.
fn request(route: &Route, query: &str, key: Option<&NewKey>) -> axum::http::request::Builder {
    let path = route.path_parameters().fold(route.path.to_owned(), |path, name| {
        path.replace(&format!("{{{name}}}"), "1")
    });
    let request = Request::builder().method(&route.method).uri(format!("{path}?{query}"));
    let request = request.header(header::CONTENT_TYPE, "application/json");
    match key {
        Some(key) => request.header(header::AUTHORIZATION, format!("Bearer {}", key.key)),
        None => request,
    }
}

async fn status_and_reason(response: Response<Body>) -> (StatusCode, Value) {
    let status = response.status();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    (
        status,
        serde_json::from_slice::<Value>(&body).unwrap()["error"]["reason"].clone(),
    )
}

#[tokio::test]
async fn each_route_requires_the_roles_of_its_rpc() {
    let roles = [Role::Read, Role::Write, Role::Admin, Role::Backup];
    let all_collections = ["*".to_owned()];
    for route in ROUTES.iter() {
        let required_roles = RpcAccess::from_path(route.rpc).unwrap().roles;
        let authorized_key = new_key("with", &required_roles[..1], &all_collections, None).unwrap();
        let other_roles: Vec<_> = roles
            .into_iter()
            .filter(|other| !required_roles.contains(other))
            .collect();
        if other_roles.is_empty() {
            continue;
        }
        let unauthorized_key = new_key("without", &other_roles, &all_collections, None).unwrap();
        let (api, request_log) = test_router(&[&authorized_key, &unauthorized_key]);
        let send = |key| {
            api.clone()
                .oneshot(request(route, "", key).body(Body::empty()).unwrap())
        };

        let rejections = [
            (None, 401, "UNAUTHENTICATED"),
            (Some(&unauthorized_key), 403, "PERMISSION_DENIED"),
        ];
        for (key, status, reason) in rejections {
            let (actual_status, actual_reason) = status_and_reason(send(key).await.unwrap()).await;
            assert_eq!(
                (actual_status.as_u16(), actual_reason.as_str()),
                (status, Some(reason)),
                "{} {}",
                route.method,
                route.path
            );
        }
        assert!(
            request_log.lock().is_empty(),
            "{}: a rejected request reached the service",
            route.path
        );

        send(Some(&authorized_key)).await.unwrap();
        assert!(
            matches!(request_log.lock().as_slice(), [(rpc, _)] if rpc == route.rpc),
            "{}",
            route.path
        );
    }
}

#[test]
fn every_route_is_described_and_documented() {
    let document = super::openapi::document(&ROUTES);
    let reference = include_str!("../../../docs/reference/rest.md");
    let mut names = std::collections::BTreeSet::new();
    for route in ROUTES.iter() {
        let operation = &document["paths"][route.path][route.method.as_str().to_lowercase()];
        assert!(
            operation["description"]
                .as_str()
                .is_some_and(|description| description.ends_with('.')),
            "{operation}"
        );
        assert!(
            names.insert(operation["operationId"].to_string()),
            "duplicate operation ID: {operation}"
        );
        let line = format!("{} {}", route.method, route.path);
        assert!(
            reference.lines().any(|documented| documented == line),
            "{line} is not in docs/reference/rest.md"
        );
    }
}

/// Builds a multipart request like `curl -F`. Fields with a dot in their name are sent as files.
fn form_request(path: &str, fields: &[&str], key: &NewKey) -> Request<Body> {
    let field = |name: &&str| {
        let (name, file) = if name.contains('.') {
            ("image", format!("; filename=\"{name}\""))
        } else {
            (*name, "".into())
        };
        format!("--x\r\nContent-Disposition: form-data; name=\"{name}\"{file}\r\n\r\n5\r\n")
    };
    let request = Request::builder().method(if path.ends_with(".jpg") { "PUT" } else { "POST" });
    let request = request.uri(format!("/v1/collections/photos/{path}"));
    let request = request.header(header::CONTENT_TYPE, "multipart/form-data; boundary=x");
    let request = request.header(header::AUTHORIZATION, format!("Bearer {}", key.key));
    request
        .body(Body::from(fields.iter().map(field).collect::<String>() + "--x--\r\n"))
        .unwrap()
}

#[tokio::test]
async fn images_can_be_sent_as_forms() {
    let key = new_key("all", &[Role::Read, Role::Write], &["*".to_owned()], None).unwrap();
    let (api, request_log) = test_router(&[&key]);
    for (path, fields, status) in [
        ("images/a.jpg", &["a.jpg", "price"][..], 429),
        ("images/a.jpg", &["price"], 400),
        ("images/a.jpg", &["a.jpg", "b.jpg"], 400),
        ("images", &["a.jpg", "b.jpg", "price"], 429),
        ("search", &["a.jpg", "k"], 429),
        ("search", &["text", "k"], 429),
        ("search", &["a.jpg", "price"], 400),
        ("delete", &["ids"], 400),
    ] {
        let response = api.clone().oneshot(form_request(path, fields, &key)).await.unwrap();
        assert_eq!(response.status().as_u16(), status, "{path} {fields:?}");
        let request_log = std::mem::take(&mut *request_log.lock());
        assert_eq!(
            request_log.iter().any(|(_, bytes)| bytes.len() > 5),
            status == 429,
            "{path} {fields:?}: {request_log:?}"
        );
    }
}

/// Sends a REST request, and returns the gRPC message that reached the service, if any.
async fn forwarded_message<M: prost::Message + Default>(method: &str, path: &str, body: &str) -> Option<M> {
    let key = new_key("all", &[Role::Read, Role::Write, Role::Admin], &["*".to_owned()], None).unwrap();
    let (api, request_log) = test_router(&[&key]);
    let request = Request::builder().method(method).uri(path);
    let request = request.header(header::AUTHORIZATION, format!("Bearer {}", key.key));
    api.oneshot(request.body(Body::from(body.to_owned())).unwrap())
        .await
        .unwrap();
    let (_, bytes) = request_log.lock().pop()?;
    Some(M::decode(bytes.get(5..)?).unwrap())
}

#[tokio::test]
async fn fields_and_jobs_can_be_specified_in_urls() {
    let field = |name: &str, weight| pb::WeightedField {
        name: name.into(),
        weight,
    };
    let search = "/v1/collections/photos/search?image_id=a&field=one&field=two:0.5";
    for (body, expected) in [
        ("", vec![field("one", None), field("two", Some(0.5))]),
        (
            r#"{"fields": [{"name": "three", "weight": 2}]}"#,
            vec![field("three", Some(2.0))],
        ),
    ] {
        let request: pb::SearchRequest = forwarded_message("POST", search, body).await.unwrap();
        assert_eq!(request.query.unwrap().fields, expected);
    }

    let upsert_path = "/v1/collections/photos/images/a?embeddings=%7B%22mine%22:[0.5]%7D";
    let image = forwarded_message::<pb::UpsertImagesRequest>("PUT", upsert_path, "an image")
        .await
        .unwrap()
        .images
        .remove(0);
    assert_eq!(
        (&image.embeddings["mine"].values[..], image.attributes.len()),
        (&[0.5][..], 0)
    );
    assert_eq!(
        forwarded_message::<pb::PauseJobRequest>("POST", "/v1/jobs/17/pause", "")
            .await
            .unwrap()
            .job_id,
        17
    );
    assert_eq!(
        forwarded_message::<pb::GetJobRequest>("GET", "/v1/jobs/latest", "").await,
        None
    );
}

#[tokio::test]
async fn rejects_unexpected_bodies_and_oversized_form_attributes() {
    let key = new_key("all", &[Role::Read, Role::Write, Role::Admin], &["*".to_owned()], None).unwrap();
    let (api, request_log) = test_router(&[&key]);
    let without_body = ROUTES
        .iter()
        .filter(|route| ["GET", "DELETE"].contains(&route.method.as_str()));
    let with_filter = |route| {
        request(route, "", Some(&key))
            .body(Body::from(r#"{"filter": "a = 1"}"#))
            .unwrap()
    };
    let oversized_form = form_request("images", &["a.jpg", &"x".repeat(200_000)], &key);
    for request in without_body.map(with_filter).chain([oversized_form]) {
        let route = format!("{} {}", request.method(), request.uri());
        let (status, reason) = status_and_reason(api.clone().oneshot(request).await.unwrap()).await;
        assert_eq!(status, StatusCode::BAD_REQUEST, "{route}: {reason}");
    }
    assert!(request_log.lock().iter().all(|(_, bytes)| bytes.is_empty()));
}

#[tokio::test]
async fn errors_name_what_is_wrong_in_a_body() {
    let key = new_key("all", &[Role::Read, Role::Write, Role::Admin], &["*".to_owned()], None).unwrap();
    let (api, request_log) = test_router(&[&key]);
    for (path, body, status, expected_text) in [
        ("search?k=many", r#"{"image_id": "a"}"#, 400, "k cannot be"),
        ("search?k=-1", r#"{"image_id": "a"}"#, 400, "k cannot be read"),
        ("search", r#"{"image_id": "a", "image": ""}"#, 400, "image_id"),
        ("search", r#"{"photo": "a"}"#, 400, "`photo`"),
        (
            "search?k=1&k=2",
            r#"{"image_id": "a"}"#,
            400,
            "k is given more than once",
        ),
        (
            "search?filter=a%3D1",
            r#"{"image_id": "a", "filter": "b = 1"}"#,
            400,
            "filter is given more than once",
        ),
        (
            "images",
            r#"{"images": [{"id": "a", "content": "!"}]}"#,
            400,
            "images[0].content",
        ),
        (
            "images",
            r#"{"images": [{"id": "a", "attributes": {"a": null}}]}"#,
            400,
            "null",
        ),
        (
            "search?include_attributes=1",
            r#"{"image_id": "a"}"#,
            400,
            "include_attributes cannot be",
        ),
        ("search?field=a:much", r#"{"image_id": "a"}"#, 400, "NAME:WEIGHT"),
        ("search", r#"{"image_id": "a", "fields": [{"weight": 2}]}"#, 400, "name"),
        ("search?group_size=2", r#"{"image_id": "a"}"#, 400, "needs group_by"),
        (
            "delete",
            r#"{"collection": "other", "ids": ["a"]}"#,
            400,
            "collection does not belong",
        ),
        ("delete", r#"["other", ["a"]]"#, 400, "body"),
        ("delete", "[", 400, "body"),
        (
            "delete",
            &format!(r#"{{"ids": [{}""]}}"#, r#""","#.repeat(1024)),
            400,
            "ids has too many entries; at most 1000",
        ),
        ("delete", &" ".repeat(2 << 20), 413, "body"),
    ] {
        let request = Request::post(format!("/v1/collections/photos/{path}"))
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::AUTHORIZATION, format!("Bearer {}", key.key));
        let response = api
            .clone()
            .oneshot(request.body(Body::from(body.to_owned())).unwrap())
            .await
            .unwrap();
        assert_eq!(response.status().as_u16(), status, "{path}");
        let text = response.into_body().collect().await.unwrap().to_bytes();
        assert!(
            String::from_utf8_lossy(&text).contains(expected_text),
            "{expected_text}: {text:?}"
        );
    }
    assert!(
        request_log.lock().iter().all(|(_, bytes)| bytes.is_empty()),
        "{request_log:?}"
    );
}

#[tokio::test]
async fn gzip_bodies_are_decompressed_up_to_the_size_limit() {
    let key = new_key("key", &[Role::Read], &["*".to_owned()], None).unwrap();
    let (api, request_log) = test_router(&[&key]);
    let route = ROUTES
        .iter()
        .find(|route| route.rpc.ends_with("/Search") && route.method == "POST")
        .unwrap();
    let send = async |encoding: &str, body: &[u8]| {
        let request = request(route, "", Some(&key)).header(header::CONTENT_ENCODING, encoding);
        let mut compressed = Vec::new();
        let mut encoder = flate2::read::GzEncoder::new(body, flate2::Compression::fast());
        encoder.read_to_end(&mut compressed).unwrap();
        let body = Body::from(compressed);
        status_and_reason(api.clone().oneshot(request.body(body).unwrap()).await.unwrap())
            .await
            .1
    };
    assert_eq!(send("gzip", br#"{"text": "a cat"}"#).await, "OVERLOADED");
    assert!(request_log.lock()[0].1.windows(5).any(|bytes| bytes == b"a cat"));
    assert_eq!(send("gzip", &vec![b' '; 2 << 20]).await, "MESSAGE_TOO_LARGE");
    assert_eq!(send("br", b"{}").await, "INVALID_ARGUMENT");
}
