//! Denial-of-service attacks that Omma must withstand. Each runs while the latency of a well-behaved client is
//! measured.

use std::io::Cursor;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use image::{DynamicImage, ImageBuffer, ImageFormat, PixelWithColorType, Primitive, Rgba};
use omma_integration_tests::client::{by_vector, image_with_content, vector_image};
use omma_integration_tests::images::{draw, jpeg};
use omma_proto::v1::query::Target;
use omma_proto::v1::{IngestImagesRequest, Query, SearchRequest};
use omma_test_support::malformed::crafted_files;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::harness::{is_acknowledged, measure_attack};
use super::{COLLECTION, TIMEOUT, start_cluster};

/// The widths of the well-behaved client's query image, in pixels.
const SMALL_WIDTH: u32 = 400;
const LARGE_WIDTH: u32 = 1_600;
/// How long attackers hold a connection or a stream, unless the server ends it.
const HOLD_TIME: Duration = Duration::from_secs(5);

/// Floods the cluster with `files`. Half of the `callers` search and half upsert, all without any backoff.
async fn flood(name: &str, callers: usize, files: Vec<Bytes>, width: u32) -> Result<()> {
    let (cluster, ..) = start_cluster(name).await?;
    let files = Arc::new(files);
    measure_attack(name, &cluster, width, |attackers| {
        for caller in 0..callers {
            let client = attackers.client(&cluster, None)?;
            let files = files.clone();
            attackers.repeat(move |n| {
                let client = client.clone();
                let content = files[n as usize % files.len()].clone();
                async move {
                    if caller.is_multiple_of(2) {
                        let _ = client.search(COLLECTION, Target::Image(content), 1).await;
                        return None;
                    }
                    let id = format!("flood {n}");
                    let response = client.upsert(COLLECTION, vec![image_with_content(&id, content)]).await;
                    response.is_ok_and(|response| is_acknowledged(&response)).then_some(id)
                }
            });
        }
        Ok(())
    })
    .await
}

/// Returns a blank PNG with the maximum pixel count for a node with [`NODE_MEMORY_MIB`](super::NODE_MEMORY_MIB).
fn largest_png<P: PixelWithColorType<Subpixel: Primitive>>() -> Result<Vec<Bytes>>
where
    DynamicImage: From<ImageBuffer<P, Vec<P::Subpixel>>>,
{
    let mut png = Cursor::new(Vec::new());
    DynamicImage::from(ImageBuffer::<P, _>::new(5_792, 5_792)).write_to(&mut png, ImageFormat::Png)?;
    Ok(vec![png.into_inner().into()])
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of latency under attack"]
async fn malicious_files() -> Result<()> {
    let files = crafted_files()?.into_iter().map(|file| file.bytes.into());
    flood("hostile-images", 32, files.collect(), SMALL_WIDTH).await
}

/// Each image is valid, and decoding it needs nearly all available memory.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of latency under attack"]
async fn accepted_decompression_bombs() -> Result<()> {
    flood("accepted-bombs", 32, largest_png::<Rgba<u8>>()?, LARGE_WIDTH).await
}

/// Each file is about 1 MB, and is rejected only after it has been received.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of latency under attack"]
async fn rejected_decompression_bombs() -> Result<()> {
    flood("rejected-bombs", 32, largest_png::<Rgba<u16>>()?, LARGE_WIDTH).await
}

/// The searches exceed the encoder's capacity, so most of them are rejected with a retry delay.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of latency under attack"]
async fn a_client_that_ignores_retry_info() -> Result<()> {
    flood(
        "ignored-retry-info",
        128,
        vec![jpeg(&draw(2, 400, 300), 90)?],
        SMALL_WIDTH,
    )
    .await
}

/// Half of the messages exceed the size limit. The rest are received, and then rejected because they are not images.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of latency under attack"]
async fn giant_messages() -> Result<()> {
    flood(
        "giant-messages",
        8,
        [15 << 20, 40 << 20].map(|bytes| vec![7; bytes].into()).into(),
        SMALL_WIDTH,
    )
    .await
}

/// Opens twice as many connections as the server allows. They send nothing, and reconnect when they are closed.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of latency under attack"]
async fn half_open_connections() -> Result<()> {
    let max_files = rustix::process::getrlimit(rustix::process::Resource::Nofile).maximum;
    let limit = rustix::process::Rlimit {
        current: max_files,
        maximum: max_files,
    };
    rustix::process::setrlimit(rustix::process::Resource::Nofile, limit)?;
    ensure!(
        max_files.is_none_or(|max_files| max_files > 10_000),
        "this process may open only {max_files:?} files"
    );

    let (cluster, ..) = start_cluster("half-open").await?;
    measure_attack("half-open-connections", &cluster, SMALL_WIDTH, |attackers| {
        for _ in 0..8_192 {
            let address = cluster.address()?.to_owned();
            attackers.repeat(move |_| {
                let address = address.clone();
                async move {
                    let mut connection = TcpStream::connect(address).await.ok()?;
                    let _ = timeout(HOLD_TIME, connection.read_u8()).await;
                    None
                }
            });
        }
        Ok(())
    })
    .await
}

/// Sends 256 concurrent searches for 1,000 hits each, and never reads the responses.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of latency under attack"]
async fn slow_readers() -> Result<()> {
    let (cluster, client, _) = start_cluster("slow-readers").await?;
    client.create("plane", Some(2)).await?;
    for first in (0..1_000).step_by(250) {
        let images = (first..first + 250).map(|n| vector_image(&format!("{n:0100}"), vec![1.0, n as f32]));
        client.store("plane", images.collect(), TIMEOUT).await?;
    }
    let query = Some(Query {
        target: Some(by_vector(&[1.0, 0.5])),
        k: 1_000,
        ..Query::default()
    });
    let request = SearchRequest {
        collection: "plane".into(),
        query,
        ..SearchRequest::default()
    };

    measure_attack("slow-readers", &cluster, SMALL_WIDTH, |attackers| {
        let client = attackers.client(&cluster, Some(0))?;
        for _ in 0..256 {
            let client = client.clone();
            let request = request.clone();
            attackers.repeat(move |_| {
                let mut searches = client.searches();
                let request = request.clone();
                async move {
                    let _ = timeout(HOLD_TIME, searches.search(request)).await;
                    None
                }
            });
        }
        Ok(())
    })
    .await
}

/// Opens 4,096 idle ingest streams, which exceeds the per-client limit, and reopens those that are rejected.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of latency under attack"]
async fn many_streams() -> Result<()> {
    let (cluster, ..) = start_cluster("many-streams").await?;
    measure_attack("many-streams", &cluster, SMALL_WIDTH, |attackers| {
        for _ in 0..8 {
            for client in std::iter::repeat_n(attackers.client(&cluster, None)?, 512) {
                attackers.repeat(move |_| {
                    let mut images = client.images();
                    async move {
                        let stream = images
                            .ingest_images(tokio_stream::pending::<IngestImagesRequest>())
                            .await;
                        let _ = timeout(HOLD_TIME, stream.ok()?.into_inner().message()).await;
                        None
                    }
                });
            }
        }
        Ok(())
    })
    .await
}
