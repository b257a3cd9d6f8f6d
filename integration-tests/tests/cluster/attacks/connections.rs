//! Attacks that hold connections and streams open while barely using them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use omma_common::error::{Reason, error_metadata, reason_of};
use omma_integration_tests::client::{Client, by_vector, image_with_content, vector_image};
use omma_integration_tests::cluster::Cluster;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::image_service_client::ImageServiceClient;
use omma_proto::v1::search_service_client::SearchServiceClient;
use omma_proto::v1::{AttributeValue, BatchSearchRequest, IngestImagesRequest, NewImage, Query};
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::transport::Endpoint;

use super::{COLLECTION, REQUEST_MEMORY_MIB};

/// The connection limit of the public port.
pub(crate) const MAX_CONNECTIONS: usize = 500;
/// The number of idle connections in the full attack test.
pub(crate) const ATTACK_CONNECTIONS: usize = 2_000;
/// The number of idle connections in the nightly test.
pub(crate) const NIGHTLY_ATTACK_CONNECTIONS: usize = 10_000;

/// The start of an HTTP/2 connection: the preface and empty settings. RFC 9113, 3.4.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// Time for which a client does not read its responses.
const READ_DELAY: Duration = Duration::from_secs(8);
/// Interval of the messages that keep a stream alive.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(500);

/// Raises this process's limit of open files, because each connection needs one. Only root can exceed the hard limit.
pub(crate) fn allow_many_connections() -> Result<()> {
    let wanted_files = NIGHTLY_ATTACK_CONNECTIONS as u64 + 5_000;
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = Some(wanted_files.min(limit.maximum.unwrap_or(u64::MAX)));
    setrlimit(Resource::Nofile, limit).context("cannot raise the limit of open files")
}

pub(crate) async fn silent_streams(client: &Client) -> Result<String> {
    let mut streams = Vec::new();
    for _ in 0..200 {
        let silent = tokio_stream::pending::<IngestImagesRequest>();
        streams.push(client.images().ingest_images(silent).await?.into_inner());
    }
    let mut ended = 0;
    for stream in &mut streams {
        let status = stream.message().await.err().context("a silent stream was not ended")?;
        ensure!(reason_of(&status) == Some(Reason::DeadlineExceeded), "{status:?}");
        ended += 1;
    }
    Ok(format!("{ended} ended with DEADLINE_EXCEEDED"))
}

/// Sends acknowledgments for pings that the server never sent (RFC 9113, 6.7). The transport logs a warning for each.
pub(crate) async fn unsolicited_pongs(cluster: &Cluster) -> Result<String> {
    let lines = || Ok::<_, anyhow::Error>(cluster.coordinator_process(0)?.log()?.lines().count());
    let before = lines()?;
    let pong = [&[0, 0, 8, 6, 1, 0, 0, 0, 0][..], b"unasked!"].concat();
    let mut tcp = TcpStream::connect(cluster.address()?).await?;
    tcp.write_all(PREFACE).await?;
    for _ in 0..200 {
        tcp.write_all(&pong.repeat(1_000)).await?;
    }

    // The response to this ping shows that the server has read everything before it.
    tcp.write_all(&[&[0, 0, 8, 6, 0, 0, 0, 0, 0][..], b"are here"].concat())
        .await?;
    let mut received = Vec::new();
    while !received.ends_with(b"are here") {
        ensure!(tcp.read_buf(&mut received).await? > 0, "the connection ended");
    }
    let new_lines = lines()? - before;
    ensure!(new_lines < 2_000, "{new_lines} lines in the log");
    Ok(format!("nothing; {new_lines} lines in the log"))
}

/// Opens streams that send a large message first, and then just enough to stay open.
pub(crate) async fn full_streams(client: &Client) -> Result<String> {
    let large_request = || IngestImagesRequest {
        collection: COLLECTION.into(),
        images: vec![image_with_content("", vec![7; 25 << 20].into())],
        ..Default::default()
    };
    let stop = Arc::new(AtomicBool::new(false));
    let mut streams = Vec::new();
    let mut rejected = 0;
    for _ in 0..40 {
        let stop = stop.clone();
        let keep_alives = futures::stream::repeat(()).then(async |()| {
            tokio::time::sleep(KEEP_ALIVE_INTERVAL).await;
            IngestImagesRequest {
                images: vec![NewImage::default()],
                ..Default::default()
            }
        });
        let keep_alives = keep_alives.take_while(move |_| std::future::ready(!stop.load(Ordering::Relaxed)));
        let images = tokio_stream::iter([large_request()]).chain(keep_alives);
        let mut responses = client.images().ingest_images(images).await?.into_inner();
        match responses.message().await {
            Ok(response) => ensure!(response.is_some(), "a stream ended without an error"),
            Err(status) => {
                ensure!(
                    error_metadata(&status, "limit_name").as_deref() == Some("request-memory-mib"),
                    "{status:?}"
                );
                rejected += 1;
                continue;
            }
        }
        streams.push(tokio::spawn(async move {
            while responses.message().await.is_ok_and(|response| response.is_some()) {}
        }));
    }

    let alive = streams.iter().filter(|stream| !stream.is_finished()).count();
    // Ends the streams, so that their memory is free for the next attack.
    stop.store(true, Ordering::Relaxed);
    futures::future::join_all(streams).await;
    ensure!(alive > 0 && rejected > 0, "{alive} still open, {rejected} rejected");
    Ok(format!(
        "{rejected} rejected with `RESOURCE_EXHAUSTED`, as one client's share of {REQUEST_MEMORY_MIB} MiB"
    ))
}

/// Requests responses with many small fields, and never reads them: the flow-control window of each stream is 0.
pub(crate) async fn unread_responses(cluster: &Cluster, client: &Client) -> Result<String> {
    let image = |n: usize| {
        let attributes = [(
            "a".to_owned(),
            AttributeValue {
                kind: Some(Kind::IntegerValue(n as i64)),
            },
        )]
        .into();
        NewImage {
            attributes,
            ..vector_image(&format!("v{n}"), vec![1.0, n as f32])
        }
    };
    client.create("plane", Some(2)).await?;
    for first in (0..1_000).step_by(250) {
        client
            .store(
                "plane",
                (first..first + 250).map(image).collect(),
                Duration::from_secs(10),
            )
            .await?;
    }

    let endpoint = Endpoint::from_shared(format!("http://{}", cluster.address()?))?;
    let blocked_channel = endpoint.initial_stream_window_size(0).connect_lazy();
    let query = Query {
        target: Some(by_vector(&[1.0, 0.5])),
        k: 1_000,
        ..Default::default()
    };
    let batch = BatchSearchRequest {
        collection: "plane".into(),
        queries: vec![query; 32],
        include_attributes: true,
        ..Default::default()
    };
    let searches = (0..20).map(|_| {
        let mut searches = SearchServiceClient::new(blocked_channel.clone());
        let batch = batch.clone();
        // Errors still arrive, because they are sent as headers, to which the window does not apply.
        async move {
            tokio::time::timeout(READ_DELAY, searches.batch_search(batch))
                .await
                .ok()
        }
    });

    let mut rejected = 0;
    for response in futures::future::join_all(searches).await.into_iter().flatten() {
        let status = response.err().context("a response arrived despite the closed window")?;
        match reason_of(&status) {
            Some(Reason::Overloaded) => rejected += 1,
            Some(Reason::DeadlineExceeded) => {}
            _ => bail!("{status:?}"),
        }
    }
    Ok(format!("nothing; {rejected} rejected with `RESOURCE_EXHAUSTED`"))
}

/// Opens streams of invalid images, and does not read the errors.
pub(crate) async fn unread_streams(cluster: &Cluster) -> Result<String> {
    let endpoint = Endpoint::from_shared(format!("http://{}", cluster.address()?))?;
    // The window has room for a few responses.
    let channel = endpoint.initial_stream_window_size(1 << 10).connect_lazy();
    let mut streams = Vec::new();
    for _ in 0..50 {
        let empty = || IngestImagesRequest {
            images: vec![NewImage::default()],
            collection: COLLECTION.into(),
            ..Default::default()
        };
        // The requests of all streams together fit into the connection's window, so that no stream blocks another one.
        let images = tokio_stream::iter(std::iter::repeat_with(empty).take(1_000));
        streams.push(
            ImageServiceClient::new(channel.clone())
                .ingest_images(images)
                .await?
                .into_inner(),
        );
    }

    tokio::time::sleep(READ_DELAY).await;
    for stream in &mut streams {
        let status = loop {
            match stream.message().await {
                Ok(response) => ensure!(response.is_some(), "a stream that was not read ended without an error"),
                Err(status) => break status,
            }
        };
        ensure!(reason_of(&status) == Some(Reason::DeadlineExceeded), "{status:?}");
    }
    Ok(format!("{} ended with `DEADLINE_EXCEEDED`", streams.len()))
}

/// Waits until the server closes or resets the connection.
async fn wait_for_close(mut connection: TcpStream) {
    let _ = connection.read_to_end(&mut Vec::new()).await;
}

/// Opens `count` connections that send nothing, and waits until the server has closed those above its limit.
pub(crate) async fn idle_connections(cluster: &Cluster, count: usize) -> Result<String> {
    let mut open = FuturesUnordered::new();
    for _ in 0..count {
        open.push(wait_for_close(TcpStream::connect(cluster.address()?).await?));
    }

    while open.len() > MAX_CONNECTIONS {
        open.next().await;
    }
    Ok(format!(
        "{} closed, to stay within the limit of {MAX_CONNECTIONS}",
        count - MAX_CONNECTIONS
    ))
}

/// Opens connections that send garbage instead of the HTTP/2 preface, and waits until the server has closed each.
pub(crate) async fn random_bytes(cluster: &Cluster) -> Result<String> {
    const COUNT: u32 = 5_000;

    for n in 0..COUNT {
        let mut connection = TcpStream::connect(cluster.address()?).await?;
        let bytes: Vec<u8> = (0..200)
            .map(|i| (n.wrapping_mul(2_654_435_761).wrapping_add(i * 7) >> 8) as u8)
            .collect();
        // The server may have closed the connection already.
        let _ = connection.write_all(&bytes).await;
        wait_for_close(connection).await;
    }
    Ok(format!("{COUNT} closed"))
}
