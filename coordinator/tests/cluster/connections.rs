//! Tests the limits on connections per address, and on connection age.

use std::time::Duration;

use omma_common::error::{Reason, reason_of};
use omma_proto::v1 as pb;
use omma_proto::v1::cluster_service_client::ClusterServiceClient;
use omma_proto::v1::image_service_client::ImageServiceClient;
use tokio::net::TcpSocket;
use tokio_stream::StreamExt;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Status, Streaming};
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;

use crate::limits::wait_until;
use crate::support::Cluster;

/// Connects from the loopback address `source`.
async fn connect_from(cluster: &Cluster, source: &'static str) -> Channel {
    let address = cluster.address.trim_start_matches("http://").parse().unwrap();
    let connect = move |_: Uri| async move {
        let socket = TcpSocket::new_v4()?;
        socket.bind(source.parse().unwrap())?;
        Ok::<_, std::io::Error>(hyper_util::rt::TokioIo::new(socket.connect(address).await?))
    };
    let endpoint = Endpoint::from_shared(cluster.address.clone()).unwrap();
    endpoint
        .connect_with_connector(tower::service_fn(connect))
        .await
        .unwrap()
}

/// Opens an ingest stream that never sends a message, which keeps its connection busy.
async fn open_idle_stream(channel: Channel) -> Result<Streaming<pb::IngestImagesResponse>, Status> {
    let requests = tokio_stream::pending::<pb::IngestImagesRequest>();
    Ok(ImageServiceClient::new(channel)
        .ingest_images(requests)
        .await?
        .into_inner())
}

async fn get_status(channel: Channel) -> Result<(), Status> {
    ClusterServiceClient::new(channel)
        .get_cluster_status(pb::GetClusterStatusRequest {})
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn one_address_cannot_take_all_connections() {
    let cluster = Cluster::start_with(|config| config.connections.max_connections = 4).await;
    let existing_client = connect_from(&cluster, "127.0.0.3:0").await;
    get_status(existing_client.clone()).await.unwrap();

    let mut streams = Vec::new();
    for _ in 0..10 {
        streams.push(open_idle_stream(connect_from(&cluster, "127.0.0.2:0").await).await);
    }

    get_status(existing_client)
        .await
        .expect("the existing connection should stay open");
    get_status(connect_from(&cluster, "127.0.0.4:0").await)
        .await
        .expect("a new address should be able to connect");
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_end_with_an_old_connection_and_continue_on_a_new_one() {
    let cluster = Cluster::start_with(|config| config.connections.max_connection_age_seconds = 1).await;
    let channel = Endpoint::from_shared(cluster.address.clone()).unwrap().connect_lazy();
    let start = std::time::Instant::now();
    for _ in 0..2 {
        // The first request after a connection has expired may still be sent on it, and fail.
        let mut stream = match open_idle_stream(channel.clone()).await {
            Ok(stream) => stream,
            Err(error) if error.code() == Code::Cancelled => open_idle_stream(channel.clone()).await.unwrap(),
            Err(other) => panic!("{other:?}"),
        };
        let error = stream.message().await.unwrap_err();
        assert_eq!(reason_of(&error), Some(Reason::ShuttingDown), "{error:?}");
    }

    // The second stream got a new connection with a full lifetime, which has up to 10 % of jitter.
    assert!(
        start.elapsed() >= Duration::from_millis(2 * (900 + 1000)),
        "{:?}",
        start.elapsed()
    );
}

/// Reflection echoes the request in its response, so the request size must be limited.
#[tokio::test(flavor = "multi_thread")]
async fn large_messages_to_reflection_are_rejected() {
    let cluster = Cluster::start().await;
    let reflect = async |host: usize| {
        let list_services = MessageRequest::ListServices(String::new());
        let request = ServerReflectionRequest {
            host: "h".repeat(host),
            message_request: Some(list_services),
        };
        let requests = tokio_stream::iter([request]).chain(tokio_stream::pending());
        let mut client = ServerReflectionClient::new(connect_from(&cluster, "127.0.0.2:0").await);
        client
            .server_reflection_info(requests)
            .await
            .unwrap()
            .into_inner()
            .message()
            .await
            .unwrap()
    };
    assert!(reflect(2 << 10).await.is_none() && reflect(100).await.is_some());
}

/// A response that the client does not read keeps its memory reserved, but releases its concurrency permit.
#[tokio::test(flavor = "multi_thread")]
async fn an_unread_response_holds_no_permit() {
    let cluster = Cluster::start_with(|config| config.limits.max_requests = 1).await;
    let stalled_channel = Endpoint::from_shared(cluster.address.clone())
        .unwrap()
        .initial_stream_window_size(0)
        .connect_lazy();
    let other_client = connect_from(&cluster, "127.0.0.3:0").await;

    wait_until("the permit is free while the response is unread", async || {
        let stalled_request = tokio::spawn(get_status(stalled_channel.clone()));
        // Let the stalled request arrive first. If both ran concurrently, the later one would be rejected.
        tokio::time::sleep(Duration::from_millis(100)).await;
        let is_free = get_status(other_client.clone()).await.is_ok() && !stalled_request.is_finished();
        stalled_request.abort();
        is_free
    })
    .await;
}
