//! Tests that the handler of an extra route runs only after its RPC has succeeded.

use axum::http::HeaderValue;

use super::*;
use crate::extra_route::{ResponseFormat, RouteSpec};

const SPEC: RouteSpec = RouteSpec {
    path: "/v1/collections/{collection}/extra",
    operation_id: "Extra",
    description: "A test.",
    parameters: None,
    response: ResponseFormat::File("text/plain"),
    credentials: None,
};

fn unreachable_route(spec: RouteSpec) -> ExtraRoute {
    ExtraRoute::get::<pb::GetCollectionRequest, pb::GetCollectionResponse>(spec, |_, _| {
        panic!("the handler ran although its RPC failed")
    })
}

#[tokio::test]
async fn the_handler_does_not_run_if_its_rpc_is_denied_or_fails() {
    let reader = new_key("reader", &[Role::Read], &["*".to_owned()], None).unwrap();
    let writer = new_key("writer", &[Role::Write], &["*".to_owned()], None).unwrap();
    let route = unreachable_route(SPEC).0;
    let (api, request_log) = test_router_with(&[&reader, &writer], vec![unreachable_route(SPEC)]);

    for (key, reason, rpc_count) in [
        (None, "UNAUTHENTICATED", 0),
        (Some(&writer), "PERMISSION_DENIED", 0),
        (Some(&reader), "OVERLOADED", 1),
    ] {
        let request = request(&route, "", key).body(Body::empty()).unwrap();
        let response = api.clone().oneshot(request).await.unwrap();
        assert_eq!(status_and_reason(response).await.1, reason);
        assert_eq!(request_log.lock().len(), rpc_count, "{reason}");
    }
}

#[tokio::test]
async fn credentials_that_a_route_supplies_are_checked() {
    let reader = new_key("reader", &[Role::Read], &["*".to_owned()], None).unwrap();
    let spec = RouteSpec {
        credentials: Some(|_| Ok(Some(HeaderValue::from_static("Bearer unknown")))),
        ..SPEC
    };
    let (api, _) = test_router_with(&[&reader], vec![unreachable_route(spec)]);

    let request = request(&unreachable_route(spec).0, "", Some(&reader));
    let response = api.oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
    assert_eq!(status_and_reason(response).await.1, "UNAUTHENTICATED");
}

#[test]
#[should_panic(expected = "no public RPC takes")]
fn a_route_needs_an_rpc_of_the_table() {
    ExtraRoute::get::<pb::GetImageRequest, pb::Image>(SPEC, |_, _| unreachable!());
}
