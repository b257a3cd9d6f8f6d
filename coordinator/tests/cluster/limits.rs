//! Tests that a single client cannot exhaust a coordinator's resources.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_common::error::{Reason, error_metadata, reason_of};
use omma_proto::codec::MAX_FIELDS;
use omma_proto::v1 as pb;
use omma_proto::v1::new_image::Data;
use prost::Message;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status, Streaming};

use crate::clients::{Clients, embedding_image, embedding_target, start_with_collection};
use crate::raw::RawCodec;
use crate::support::Cluster;

/// Connects from a different loopback address, so that the coordinator sees a separate client.
fn other_client(cluster: &Cluster) -> Clients {
    let address = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 2));
    Clients::from_channel(
        Endpoint::from_shared(cluster.address.clone())
            .unwrap()
            .local_address(Some(address))
            .connect_lazy(),
    )
}

fn ingest_request(sequence: u64, id: &str) -> pb::IngestImagesRequest {
    pb::IngestImagesRequest {
        collection: "c".into(),
        sequence,
        images: vec![embedding_image(id, [1.0; 4])],
        request_id: String::new(),
        ..Default::default()
    }
}

pub(crate) async fn wait_until(description: &str, mut condition: impl AsyncFnMut() -> bool) {
    let start = Instant::now();
    while !condition().await {
        assert!(start.elapsed() < Duration::from_secs(20), "{description}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn send(channel: &Channel, path: &'static str, message: Vec<u8>) -> Status {
    let mut grpc = tonic::client::Grpc::new(channel.clone());
    grpc.ready().await.unwrap();
    let path = tonic::codegen::http::uri::PathAndQuery::from_static(path);
    grpc.unary(Request::new(message), path, RawCodec).await.unwrap_err()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_with_millions_of_fields_is_rejected() {
    let (_cluster, mut clients) = start_with_collection().await;
    let empty_fields = [0x12, 0].repeat(10 << 20);
    for path in [
        "/omma.v1.SearchService/BatchSearch",
        "/omma.v1.ImageService/UpsertImages",
    ] {
        let rejection = send(&clients.channel, path, empty_fields.clone()).await;
        assert_eq!(
            (rejection.code(), reason_of(&rejection)),
            (Code::InvalidArgument, Some(Reason::MessageTooLarge))
        );
        assert_eq!(
            error_metadata(&rejection, "limit_name").as_deref(),
            Some("message fields")
        );
        assert_eq!(
            error_metadata(&rejection, "limit").as_deref(),
            Some(MAX_FIELDS.to_string().as_str())
        );
    }

    // The limit also applies to messages in a stream, here to the attributes of an image.
    let mut image = vec![0x1A];
    prost::encoding::encode_varint(empty_fields.len() as u64, &mut image);
    let stream = tokio_stream::iter([[image, [0x22, 0].repeat(10 << 20)].concat()]);
    let mut grpc = tonic::client::Grpc::new(clients.channel.clone());
    grpc.ready().await.unwrap();
    let path = tonic::codegen::http::uri::PathAndQuery::from_static("/omma.v1.ImageService/IngestImages");
    let mut responses: Streaming<usize> = grpc
        .streaming(Request::new(stream), path, RawCodec)
        .await
        .unwrap()
        .into_inner();
    let rejection = responses.message().await.unwrap_err();
    assert_eq!(reason_of(&rejection), Some(Reason::MessageTooLarge), "{rejection:?}");
    assert!(
        clients.search(embedding_target([1.0; 4]), |_| {}).await.is_ok(),
        "the connection should remain usable"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_use_memory_until_they_end_and_one_client_cannot_use_all() {
    let cluster = Cluster::start_with(|config| config.limits.request_memory_mib = 2).await;
    let mut clients = Clients::connect(&cluster);
    clients.create_collection("c").await;
    *cluster.control(1).delay.lock() = Duration::from_secs(1);
    let upsert = |mut clients: Clients, n: usize| {
        let content = Some(Data::Content(Bytes::from(vec![200; 300 << 10])));
        let image = pb::NewImage {
            id: cluster.id_in_group(1, n),
            data: content,
            ..Default::default()
        };
        async move { clients.upsert(vec![image]).await }
    };

    let burst = (0..12).map(|n| upsert(Clients::from_channel(clients.channel.clone()), n));
    let burst = tokio::spawn(futures::future::join_all(burst.collect::<Vec<_>>()));
    wait_until("the upserts have reached the node", async || {
        cluster.control(1).upserts.load(Ordering::SeqCst) >= 3
    })
    .await;
    upsert(other_client(&cluster), 20).await.unwrap();

    let (successes, failures): (Vec<_>, Vec<_>) = burst.await.unwrap().into_iter().partition(Result::is_ok);
    assert!(
        (3..=5).contains(&successes.len()),
        "{} of 12 were admitted",
        successes.len()
    );
    for rejection in failures.into_iter().filter_map(Result::err) {
        assert_eq!(reason_of(&rejection), Some(Reason::Overloaded), "{rejection:?}");
        assert_eq!(
            error_metadata(&rejection, "limit_name").as_deref(),
            Some("request-memory-mib")
        );
        assert!(tonic_types::StatusExt::get_details_retry_info(&rejection).is_some());
    }

    *cluster.control(1).delay.lock() = Duration::ZERO;
    for n in 0..12 {
        upsert(Clients::from_channel(clients.channel.clone()), n).await.unwrap();
    }
}

/// The stream applies backpressure instead of rejecting images: it reads the next one only when memory is available.
#[tokio::test(flavor = "multi_thread")]
async fn a_stream_reads_one_image_at_a_time_while_memory_is_short() {
    let cluster = Cluster::start_with(|config| config.limits.request_memory_mib = 1).await;
    let mut clients = Clients::connect(&cluster);
    clients.create_collection("c").await;
    *cluster.control(1).delay.lock() = Duration::from_millis(20);
    let requests: Vec<_> = (0..20)
        .map(|n| ingest_request(n, &cluster.id_in_group(1, n as usize)))
        .collect();
    let mut responses = clients
        .images
        .ingest_images(tokio_stream::iter(requests))
        .await
        .unwrap()
        .into_inner();
    let mut count = 0;
    while let Some(response) = responses.message().await.unwrap() {
        assert!(response.results[0].error.is_none());
        count += 1;
    }
    assert_eq!(
        (count, cluster.control(1).max_in_flight.load(Ordering::SeqCst)),
        (20, 1)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_whose_responses_are_not_read_ends() {
    let cluster = Cluster::start_with(|config| {
        config.limits.max_requests = 1;
        config.limits.idle_stream_seconds = 1;
    })
    .await;
    let mut clients = Clients::connect(&cluster);
    clients.create_collection("c").await;

    // Each response has a few hundred bytes, which quickly fills this flow control window.
    let endpoint = Endpoint::from_shared(cluster.address.clone())
        .unwrap()
        .initial_stream_window_size(1 << 10);
    let mut slow_reader = Clients::from_channel(endpoint.connect_lazy());
    let (sender, requests) = mpsc::channel(64);
    let send_task = tokio::spawn(async move {
        for n in 0.. {
            if sender.send(ingest_request(n, "")).await.is_err() {
                return;
            }
        }
    });
    let mut responses = slow_reader
        .images
        .ingest_images(ReceiverStream::new(requests))
        .await
        .unwrap()
        .into_inner();

    let rejection = clients.search(embedding_target([1.0; 4]), |_| {}).await.unwrap_err();
    assert_eq!(
        reason_of(&rejection),
        Some(Reason::Overloaded),
        "the stream should hold the only permit"
    );
    let mut searches = Clients::connect(&cluster);
    wait_until("the stream has released its permit", async || {
        searches.search(embedding_target([1.0; 4]), |_| {}).await.is_ok()
    })
    .await;

    let error = loop {
        match responses.message().await {
            Ok(response) => assert!(response.is_some(), "the stream ended without an error"),
            Err(error) => break error,
        }
    };
    assert_eq!(reason_of(&error), Some(Reason::DeadlineExceeded), "{error:?}");
    assert_eq!(
        error_metadata(&error, "limit_name").as_deref(),
        Some("idle-stream-seconds")
    );
    send_task.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_of_one_client_cannot_use_all_permits() {
    let cluster = Cluster::start_with(|config| config.limits.max_requests = 8).await;
    let mut clients = Clients::connect(&cluster);
    clients.create_collection("c").await;

    let mut streams = vec![];
    let rejection = loop {
        let (requests, idle_requests) = mpsc::channel(1);
        match clients.images.ingest_images(ReceiverStream::new(idle_requests)).await {
            Ok(stream) => streams.push((requests, stream.into_inner())),
            Err(rejection) => break rejection,
        }
    };
    assert_eq!(
        (streams.len(), reason_of(&rejection)),
        (5, Some(Reason::Overloaded)),
        "a client gets permits until fewer are free than it holds"
    );

    let mut other = other_client(&cluster);
    other.search(embedding_target([1.0; 4]), |_| {}).await.unwrap();
    let (_requests, idle_requests) = mpsc::channel(1);
    streams.push((
        _requests,
        other
            .images
            .ingest_images(ReceiverStream::new(idle_requests))
            .await
            .unwrap()
            .into_inner(),
    ));

    drop(streams);
    wait_until("the streams have released their permits", async || {
        clients.search(embedding_target([1.0; 4]), |_| {}).await.is_ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_responses_use_their_clients_memory() {
    let cluster = Cluster::start_with(|config| config.limits.request_memory_mib = 4).await;
    let mut clients = Clients::connect(&cluster);
    clients.create_collection("c").await;
    let mut image = embedding_image("a", [1.0; 4]);
    let text = pb::attribute_value::Kind::StringValue("x".repeat(1800));
    image
        .attributes
        .insert("text".into(), pb::AttributeValue { kind: Some(text) });
    clients.upsert(vec![image]).await.unwrap();

    // The response takes nearly half of the memory budget, and far exceeds the flow control window.
    let ids = vec!["a".to_owned(); 1000];
    let request = pb::BatchGetImagesRequest {
        collection: "c".into(),
        ids,
        ..Default::default()
    }
    .encode_to_vec();
    let endpoint = Endpoint::from_shared(cluster.address.clone())
        .unwrap()
        .initial_stream_window_size(1 << 10);
    let mut grpc = tonic::client::Grpc::new(endpoint.connect_lazy());
    let mut get = async || {
        grpc.ready().await.unwrap();
        let path = tonic::codegen::http::uri::PathAndQuery::from_static("/omma.v1.ImageService/BatchGetImages");
        grpc.server_streaming(Request::new(request.clone()), path, RawCodec)
            .await
            .map(tonic::Response::into_inner)
    };

    let mut unread_response = get().await.unwrap();
    let rejection = get().await.unwrap_err();
    assert_eq!(reason_of(&rejection), Some(Reason::Overloaded), "{rejection:?}");
    assert_eq!(
        error_metadata(&rejection, "limit_name").as_deref(),
        Some("request-memory-mib")
    );
    other_client(&cluster)
        .search(embedding_target([1.0; 4]), |_| {})
        .await
        .unwrap();
    assert!(
        unread_response
            .message()
            .await
            .unwrap()
            .is_some_and(|bytes| bytes > 1_800_000)
    );
    wait_until("the response's memory is released", async || get().await.is_ok()).await;
}
