//! Connections and streams that are opened but hardly used.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use omma_common::error::{Reason, metadata_of, reason_of};
use omma_integration_tests::client::{Client, by_vector, image_with_content, vector_image};
use omma_integration_tests::cluster::Cluster;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::image_service_client::ImageServiceClient;
use omma_proto::v1::search_service_client::SearchServiceClient;
use omma_proto::v1::{AttributeValue, BatchSearchRequest, IngestImagesRequest, NewImage, Query};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::transport::Endpoint;

use super::{COLLECTION, REQUEST_MEMORY};

/// Most connections of the public port.
pub(crate) const CONNECTIONS: usize = 500;
/// Connections that one attack opens at once: in most tests, and in the test with ten thousand.
pub(crate) const MANY_CONNECTIONS: usize = 2_000;
pub(crate) const MOST_CONNECTIONS: usize = 10_000;

/// The start of an HTTP/2 connection: the preface and empty settings. RFC 9113, 3.4.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// Time for which a client does not read its answers.
const UNREAD: Duration = Duration::from_secs(8);
/// Interval of the messages that keep a stream alive.
const QUIET: Duration = Duration::from_millis(500);

/// Raises this process's limit of open files: each connection needs one.
pub(crate) fn allow_many_connections() -> Result<()> {
    // Uses `prlimit`: std cannot change the limit, and this crate forbids unsafe code.
    let command = format!(
        "prlimit --pid {} --nofile={}:",
        std::process::id(),
        MOST_CONNECTIONS + 5_000
    );
    let raised = std::process::Command::new("sh").args(["-c", &command]).output()?;
    ensure!(
        raised.status.success(),
        "cannot open enough files: {}",
        String::from_utf8_lossy(&raised.stderr)
    );
    Ok(())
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

/// Sends answers to pings that the server never sent. The transport logs a warning for each. RFC 9113, 6.7.
pub(crate) async fn unsolicited_pongs(cluster: &Cluster) -> Result<String> {
    let lines = || Ok::<_, anyhow::Error>(cluster.coordinator_process(0)?.log()?.lines().count());
    let before = lines()?;
    let pong = [&[0, 0, 8, 6, 1, 0, 0, 0, 0][..], b"unasked!"].concat();
    let mut tcp = TcpStream::connect(cluster.address()?).await?;
    tcp.write_all(PREFACE).await?;
    for _ in 0..200 {
        tcp.write_all(&pong.repeat(1_000)).await?;
    }
    // The answer to this ping shows that the server has read everything before it.
    tcp.write_all(&[&[0, 0, 8, 6, 0, 0, 0, 0, 0][..], b"are here"].concat())
        .await?;
    let mut read = Vec::new();
    while !read.ends_with(b"are here") {
        ensure!(tcp.read_buf(&mut read).await? > 0, "the connection ended");
    }
    let told = lines()? - before;
    ensure!(told < 2_000, "{told} lines in the log");
    Ok(format!("nothing; {told} lines in the log"))
}

/// Opens streams that send a large message first, and then just enough to stay open.
pub(crate) async fn full_streams(client: &Client) -> Result<String> {
    let large = || IngestImagesRequest {
        collection: COLLECTION.into(),
        image: Some(image_with_content("", vec![7; 25 << 20].into())),
        ..Default::default()
    };
    let over = Arc::new(AtomicBool::new(false));
    let mut streams = Vec::new();
    let mut refused = 0;
    for _ in 0..40 {
        let over = over.clone();
        let small = futures::stream::repeat(()).then(async |()| {
            tokio::time::sleep(QUIET).await;
            IngestImagesRequest::default()
        });
        let small = small.take_while(move |_| std::future::ready(!over.load(Ordering::Relaxed)));
        let images = tokio_stream::iter([large()]).chain(small);
        let mut answers = client.images().ingest_images(images).await?.into_inner();
        match answers.message().await {
            Ok(answer) => ensure!(answer.is_some(), "a stream ended well"),
            Err(status) => {
                ensure!(
                    metadata_of(&status, "limit_name").as_deref() == Some("request-memory-mib"),
                    "{status:?}"
                );
                refused += 1;
                continue;
            }
        }
        streams.push(tokio::spawn(async move {
            while answers.message().await.is_ok_and(|answer| answer.is_some()) {}
        }));
    }
    let alive = streams.iter().filter(|stream| !stream.is_finished()).count();
    // Ends the streams, so that their memory is free for the next attack.
    over.store(true, Ordering::Relaxed);
    futures::future::join_all(streams).await;
    ensure!(alive > 0 && refused > 0, "{alive} go on, {refused} refused");
    Ok(format!(
        "{refused} refused with `RESOURCE_EXHAUSTED`, as one client's share of {REQUEST_MEMORY} MiB"
    ))
}

/// Requests answers with many small parts, and reads none: the flow-control window of each stream is 0.
pub(crate) async fn unread_answers(cluster: &Cluster, client: &Client) -> Result<String> {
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
    let closed = endpoint.initial_stream_window_size(0).connect_lazy();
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
        let mut searches = SearchServiceClient::new(closed.clone());
        let batch = batch.clone();
        // Errors still arrive, because they are sent as headers, to which the window does not apply.
        async move { tokio::time::timeout(UNREAD, searches.batch_search(batch)).await.ok() }
    });
    let mut refused = 0;
    for answer in futures::future::join_all(searches).await.into_iter().flatten() {
        let status = answer.err().context("an answer came for which there was no room")?;
        match reason_of(&status) {
            Some(Reason::Overloaded) => refused += 1,
            Some(Reason::DeadlineExceeded) => {}
            _ => bail!("{status:?}"),
        }
    }
    Ok(format!("nothing; {refused} refused with `RESOURCE_EXHAUSTED`"))
}

/// Opens streams of invalid images, and does not read the errors.
pub(crate) async fn unread_streams(cluster: &Cluster) -> Result<String> {
    let endpoint = Endpoint::from_shared(format!("http://{}", cluster.address()?))?;
    // The window has room for a few answers.
    let channel = endpoint.initial_stream_window_size(1 << 10).connect_lazy();
    let mut streams = Vec::new();
    for _ in 0..50 {
        let empty = || IngestImagesRequest {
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
    tokio::time::sleep(UNREAD).await;
    for stream in &mut streams {
        let status = loop {
            match stream.message().await {
                Ok(answer) => ensure!(answer.is_some(), "a stream that was not read ended well"),
                Err(status) => break status,
            }
        };
        ensure!(reason_of(&status) == Some(Reason::DeadlineExceeded), "{status:?}");
    }
    Ok(format!("{} ended with `DEADLINE_EXCEEDED`", streams.len()))
}

/// Waits until the server closes or resets the connection.
async fn closed_by_server(mut connection: TcpStream) {
    let _ = connection.read_to_end(&mut Vec::new()).await;
}

/// Opens `count` connections that send nothing, and waits until the server has closed those above its limit.
pub(crate) async fn idle_connections(cluster: &Cluster, count: usize) -> Result<String> {
    let mut open = FuturesUnordered::new();
    for _ in 0..count {
        open.push(closed_by_server(TcpStream::connect(cluster.address()?).await?));
    }

    while open.len() > CONNECTIONS {
        open.next().await;
    }
    Ok(format!("{} closed, to keep to {CONNECTIONS}", count - CONNECTIONS))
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
        closed_by_server(connection).await;
    }
    Ok(format!("{COUNT} closed"))
}
