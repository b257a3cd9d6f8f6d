//! Tests that opening a video does not compete with rendering images.

use std::time::Duration;

use axum::http::HeaderMap;
use http_body_util::Full;

use super::*;
use crate::http::originals::OriginalSource;
use crate::originals::{OriginalFile, OriginalVideo, Originals};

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

#[tokio::test]
async fn opening_a_video_takes_no_render_permit() {
    let limiters = Limiters::new(&Default::default());
    let _all_permits = [limiters.renders.acquire(1).await, limiters.renders.acquire(2).await];
    let authenticator = Authenticator::new(&AccessArgs::default()).unwrap();
    let mut gateway = Gateway::new(tower::service_fn(empty_response), 1 << 20, limiters, authenticator);
    gateway.original_source = Some(OriginalSource::new(Arc::new(MissingFiles), watch::channel(None).1));
    let web_ui_config = WebUiConfig {
        hides_image_hosts: false,
        endpoint: String::new(),
        cluster_map: watch::channel(None).1,
    };
    let api = router(&RPC_TABLE.routes, &gateway, web_ui_config);

    let request = Request::get("/v1/collections/a/images/b/playback")
        .body(Body::empty())
        .unwrap();
    let response = tokio::time::timeout(Duration::from_secs(30), api.oneshot(request))
        .await
        .unwrap()
        .unwrap();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    assert!(String::from_utf8_lossy(&body).contains("no such video"), "{body:?}");
}
