//! Tests the number of connections per address, and their maximum age.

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

use crate::bounds::until;
use crate::support::Cluster;

/// A connection from `source`, another loopback address.
async fn from(cluster: &Cluster, source: &'static str) -> Channel {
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

/// An open stream without messages.
async fn busy(channel: Channel) -> Result<Streaming<pb::IngestImagesResponse>, Status> {
    let silent = tokio_stream::pending::<pb::IngestImagesRequest>();
    Ok(ImageServiceClient::new(channel)
        .ingest_images(silent)
        .await?
        .into_inner())
}

async fn status(channel: Channel) -> Result<(), Status> {
    ClusterServiceClient::new(channel)
        .get_cluster_status(pb::GetClusterStatusRequest {})
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn one_address_cannot_take_all_connections() {
    let cluster = Cluster::start_with(|config| config.connections.max_connections = 4).await;
    let polite = from(&cluster, "127.0.0.3:0").await;
    status(polite.clone()).await.unwrap();
    let mut held = Vec::new();
    for _ in 0..10 {
        held.push(busy(from(&cluster, "127.0.0.2:0").await).await);
    }
    status(polite).await.expect("it is left alone");
    status(from(&cluster, "127.0.0.4:0").await)
        .await
        .expect("there is room for another address");
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_end_with_an_old_connection_and_continue_on_a_new_one() {
    let cluster = Cluster::start_with(|config| config.connections.max_connection_age_seconds = 1).await;
    let channel = Endpoint::from_shared(cluster.address.clone()).unwrap().connect_lazy();
    let begun = std::time::Instant::now();
    for _ in 0..2 {
        // The first call after a connection's end may fail with it.
        let mut stream = match busy(channel.clone()).await {
            Ok(stream) => stream,
            Err(ended) if ended.code() == Code::Cancelled => busy(channel.clone()).await.unwrap(),
            Err(other) => panic!("{other:?}"),
        };
        let ended = stream.message().await.unwrap_err();
        assert_eq!(reason_of(&ended), Some(Reason::ShuttingDown), "{ended:?}");
    }
    // The second stream had its own connection with a full lifetime, which varies by at most a tenth.
    assert!(
        begun.elapsed() >= Duration::from_millis(2 * (900 + 1000)),
        "{:?}",
        begun.elapsed()
    );
}

/// Reflection repeats the request, which must be small.
#[tokio::test(flavor = "multi_thread")]
async fn large_messages_to_reflection_are_refused() {
    let cluster = Cluster::start().await;
    let reflect = async |host: usize| {
        let asked = MessageRequest::ListServices(String::new());
        let request = ServerReflectionRequest {
            host: "h".repeat(host),
            message_request: Some(asked),
        };
        let requests = tokio_stream::iter([request]).chain(tokio_stream::pending());
        let mut client = ServerReflectionClient::new(from(&cluster, "127.0.0.2:0").await);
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

/// A client that does not accept its answer keeps its memory reserved, but not its place among the concurrent requests.
#[tokio::test(flavor = "multi_thread")]
async fn an_unread_answer_holds_no_permit() {
    let cluster = Cluster::start_with(|config| config.limits.max_requests = 1).await;
    let closed = Endpoint::from_shared(cluster.address.clone())
        .unwrap()
        .initial_stream_window_size(0)
        .connect_lazy();
    let other_client = from(&cluster, "127.0.0.3:0").await;
    until("its place is free while it waits", async || {
        let unread = tokio::spawn(status(closed.clone()));
        // It must be there first: the second of two would be refused.
        tokio::time::sleep(Duration::from_millis(100)).await;
        let free = status(other_client.clone()).await.is_ok() && !unread.is_finished();
        unread.abort();
        free
    })
    .await;
}
