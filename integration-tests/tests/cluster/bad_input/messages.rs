//! Messages that are too large, truncated or invalid, and streams whose clients disconnect.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use omma_common::error::Reason;
use omma_common::limits::{DEFAULT_MAX_IMAGE_BYTES, MAX_MESSAGE_BYTES};
use omma_integration_tests::client::{Client, by_vector, ids, image_with_content, request_id, vector_image};
use omma_integration_tests::cluster::Cluster;
use omma_integration_tests::rejection::Rejection;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, BatchSearchRequest, IngestImagesRequest, NewImage, Query, SearchRequest};
use tokio_stream::StreamExt;
use tonic::Code;

use super::TIMEOUT;

#[tokio::test(flavor = "multi_thread")]
async fn oversized_message_is_rejected() -> Result<()> {
    let client = Cluster::shared().await?.client()?;
    client.create("large", None).await?;
    let content = Bytes::from(vec![7; DEFAULT_MAX_IMAGE_BYTES - 1]);
    let images: Vec<_> = (0..3)
        .map(|i| image_with_content(&format!("p{i}"), content.clone()))
        .collect();
    ensure!(images.len() * content.len() > MAX_MESSAGE_BYTES);
    let rejection = Rejection::from_result(client.upsert("large", images).await)?;
    rejection.check(Reason::MessageTooLarge, "")?;
    ensure!(client.count("large").await? == 0);
    Ok(())
}

/// The client of a stream disconnects. Acknowledged images are stored, and each other one is stored completely or not
/// at all.
#[tokio::test(flavor = "multi_thread")]
async fn interrupted_stream_leaves_no_partial_writes() -> Result<()> {
    let client = Cluster::shared().await?.client()?;
    client.create("half-way", Some(64)).await?;
    let vector = |i: usize| (0..64).map(|j| if i == j { 1.0 } else { 0.0 }).collect::<Vec<f32>>();
    let requests = (0..64).map(move |i| IngestImagesRequest {
        collection: "half-way".to_owned(),
        sequence: i as u64,
        images: vec![vector_image(&format!("i{i}"), vector(i))],
        request_id: request_id(),
        ..Default::default()
    });

    // The stream never ends by itself.
    let requests = tokio_stream::iter(requests).chain(tokio_stream::pending());
    let mut acknowledged = Vec::new();
    {
        let mut responses = client.images().ingest_images(requests).await?.into_inner();
        while acknowledged.len() < 20 {
            let response = responses.next().await.context("the stream ended")??;
            acknowledged.extend(response.results.into_iter().map(|result| result.id));
        }
    }

    // Images that were in flight may still be stored, even while they are compared.
    let started_at = Instant::now();
    loop {
        tokio::time::sleep(Duration::from_millis(500)).await;
        let count = client.count("half-way").await?;
        let mut found_count = 0;
        let mut partially_written = Vec::new();
        for i in 0..64 {
            let id = format!("i{i}");
            let stored = client.get("half-way", &id).await?;
            ensure!(
                stored.is_some() || !acknowledged.contains(&id),
                "{id} was acknowledged but is missing"
            );
            let hits = client.search("half-way", by_vector(&vector(i)), 1).await?;
            let is_found = ids(&hits).first() == Some(&id.as_str());
            found_count += u64::from(is_found);
            if is_found != stored.is_some() {
                partially_written.push((id, stored, hits));
            }
        }
        if count == found_count && partially_written.is_empty() {
            return Ok(());
        }
        ensure!(
            started_at.elapsed() < TIMEOUT,
            "{count} images counted, {found_count} found, partially written: {partially_written:?}"
        );
    }
}

/// Sends a truncated frame, and one that is not valid Protobuf.
#[tokio::test(flavor = "multi_thread")]
async fn malformed_frames_fail_only_their_request() -> Result<()> {
    use prost::Message;
    let client = Cluster::shared().await?.client()?;
    client.create("frames", Some(2)).await?;
    let valid_request = IngestImagesRequest {
        collection: "frames".to_owned(),
        sequence: 1,
        images: vec![vector_image("whole", vec![1.0, 0.0])],
        request_id: String::new(),
        ..Default::default()
    };
    let valid_request = frame(&valid_request.encode_to_vec(), None);
    let truncated = frame(&[1; 100], Some(1000));
    let noise = frame(&[0xff; 100], None);
    for (description, tail) in [("cut off", truncated), ("noise", noise)] {
        let bytes = [valid_request.clone(), tail].concat();
        let code = send_raw(&client, "/omma.v1.ImageService/IngestImages", bytes)
            .await
            .context(description)?;
        ensure!(code != Code::Ok, "{description}: {code:?}");
        ensure!(
            client.get("frames", "whole").await?.is_some(),
            "{description}: the image before it is lost"
        );
    }
    ensure!(client.count("frames").await? == 1);
    Ok(())
}

/// An oversized response must fail with `MESSAGE_TOO_LARGE`, and not with an error that suggests a retry.
#[tokio::test(flavor = "multi_thread")]
async fn oversized_response_is_reported_as_too_large() -> Result<()> {
    let client = Cluster::shared().await?.client()?;
    client.create("large-responses", Some(2)).await?;
    let text = AttributeValue {
        kind: Some(Kind::StringValue("x".repeat(60_000))),
    };
    let images = (0..700).map(|i| {
        let (sine, cosine) = (std::f32::consts::TAU * i as f32 / 700.0).sin_cos();
        NewImage {
            attributes: [("text".to_owned(), text.clone())].into(),
            ..vector_image(&format!("l{i}"), vec![cosine, sine])
        }
    });

    for batch in images.collect::<Vec<_>>().chunks(200) {
        client.store("large-responses", batch.to_vec(), TIMEOUT).await?;
    }
    let query = |k| Query {
        target: Some(by_vector(&[1.0, 1.0])),
        k,
        ..Default::default()
    };
    let search = |k, include_attributes| SearchRequest {
        collection: "large-responses".to_owned(),
        query: Some(query(k)),
        include_attributes,
        ..Default::default()
    };
    let batch = BatchSearchRequest {
        collection: "large-responses".to_owned(),
        queries: vec![query(700); 4],
        include_attributes: true,
        ..Default::default()
    };

    // Even one shard group's part of the response exceeds the limit.
    let result = client.searches().batch_search(batch).await;
    let rejection = Rejection::from_status(&result.err().context("a batch response of 168 MB succeeded")?)?;
    ensure!(
        rejection.reason == Reason::MessageTooLarge.name() && !rejection.has_retry_info,
        "{rejection:?}"
    );

    let response = client.searches().search(search(700, true)).await?.into_inner();
    ensure!(response.truncated, "a response of 42 MB was not truncated");
    let response = client.searches().search(search(700, false)).await?.into_inner();
    ensure!(response.hits.len() > 600);
    let response = client.searches().search(search(50, true)).await?.into_inner();
    ensure!(response.hits.len() == 50);
    Ok(())
}

/// Builds a gRPC frame. If `length` is set, the header declares it instead of the real length.
fn frame(message: &[u8], length: Option<u32>) -> Vec<u8> {
    let length = length.unwrap_or(message.len() as u32);
    [&[0], length.to_be_bytes().as_slice(), message].concat()
}

/// Sends `body` unchanged; returns the `grpc-status`.
async fn send_raw(client: &Client, path: &str, body: Vec<u8>) -> Result<Code> {
    use http_body_util::{BodyExt, Full};
    use tower::{Service, ServiceExt};
    let request = http::Request::post(path)
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(tonic::body::Body::new(Full::new(Bytes::from(body))))?;
    let mut channel = client.channel();
    let response = channel.ready().await?.call(request).await?;
    let in_headers = response.headers().get("grpc-status").cloned();
    let body = response.into_body().collect().await?;
    let status = in_headers.or_else(|| body.trailers().and_then(|t| t.get("grpc-status").cloned()));
    Ok(Code::from_bytes(status.context("no grpc-status")?.as_bytes()))
}
