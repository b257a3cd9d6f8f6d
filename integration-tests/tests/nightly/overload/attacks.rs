//! The six attacks that Omma promises to withstand. Each goes on while a polite client is measured.

use std::io::Cursor;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use image::{DynamicImage, ImageBuffer, ImageFormat, PixelWithColorType, Primitive, Rgba};
use omma_integration_tests::client::{by_vector, image_with_content, vector_image};
use omma_integration_tests::folders::shared_data;
use omma_integration_tests::images::{draw, jpeg};
use omma_proto::v1::query::Target;
use omma_proto::v1::{IngestImagesRequest, Query, SearchRequest};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::polite::{acknowledged, compare};
use super::{COLLECTION, PATIENCE, started};

/// Widths of the polite client's picture.
const SMALL: u32 = 400;
const LARGE: u32 = 1_600;
/// How long attackers hold a connection or a stream, unless the server ends it.
const HOLD: Duration = Duration::from_secs(5);

/// `callers` clients search with `files` and put them in turn. Each calls again at once, whatever the answer says.
async fn flood(name: &str, callers: usize, files: Vec<Bytes>, width: u32) -> Result<()> {
    let (cluster, ..) = started(name).await?;
    let files = Arc::new(files);
    compare(name, &cluster, width, |attackers| {
        for caller in 0..callers {
            let client = attackers.client(&cluster, None)?;
            let files = files.clone();
            attackers.repeat(move |n| {
                let client = client.clone();
                let picture = files[n as usize % files.len()].clone();
                async move {
                    if caller.is_multiple_of(2) {
                        return client
                            .search(COLLECTION, Target::Picture(picture), 1)
                            .await
                            .ok()
                            .and(None);
                    }
                    let id = format!("flood {n}");
                    let answer = client.put(COLLECTION, vec![image_with_content(&id, picture)]).await;
                    answer.is_ok_and(|answer| acknowledged(&answer)).then_some(id)
                }
            });
        }
        Ok(())
    })
    .await
}

/// An empty picture with the most pixels that a node with [`NODE_MEMORY`](super::NODE_MEMORY) accepts.
fn largest<P: PixelWithColorType<Subpixel: Primitive>>() -> Result<Vec<Bytes>>
where
    DynamicImage: From<ImageBuffer<P, Vec<P::Subpixel>>>,
{
    let mut png = Cursor::new(Vec::new());
    DynamicImage::from(ImageBuffer::<P, _>::new(5_792, 5_792)).write_to(&mut png, ImageFormat::Png)?;
    Ok(vec![png.into_inner().into()])
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of latency under attack"]
async fn bombs_and_other_hostile_pictures() -> Result<()> {
    let Some(folder) = shared_data("malformed/synthetic") else {
        return Ok(());
    };
    let files = std::fs::read_dir(folder)?.map(|entry| Ok(std::fs::read(entry?.path())?.into()));
    flood("hostile-pictures", 32, files.collect::<Result<_>>()?, SMALL).await
}

/// Each picture is valid, and needs nearly all memory for decoding.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of latency under attack"]
async fn bombs_that_are_accepted() -> Result<()> {
    flood("accepted-bombs", 32, largest::<Rgba<u8>>()?, LARGE).await
}

/// Each file has about a megabyte, and is refused after it was read.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of latency under attack"]
async fn bombs_that_are_refused() -> Result<()> {
    flood("refused-bombs", 32, largest::<Rgba<u16>>()?, LARGE).await
}

/// There are more searches than the encoder has time for, so that most are told to wait.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of latency under attack"]
async fn a_client_that_ignores_retry_info() -> Result<()> {
    flood("ignored-retry-info", 128, vec![jpeg(&draw(2, 400, 300), 90)?], SMALL).await
}

/// Half of the messages are too large for the server. The others are read, and refused because they hold no picture.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of latency under attack"]
async fn giant_messages() -> Result<()> {
    flood(
        "giant-messages",
        8,
        [15 << 20, 40 << 20].map(|bytes| vec![7; bytes].into()).into(),
        SMALL,
    )
    .await
}

/// Twice as many connections as the server keeps. They say nothing, and come again when they are closed.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of latency under attack"]
async fn half_open_connections() -> Result<()> {
    let most = rustix::process::getrlimit(rustix::process::Resource::Nofile).maximum;
    let files = rustix::process::Rlimit {
        current: most,
        maximum: most,
    };
    rustix::process::setrlimit(rustix::process::Resource::Nofile, files)?;
    ensure!(
        most.is_none_or(|most| most > 10_000),
        "this process may open only {most:?} files"
    );
    let (cluster, ..) = started("half-open").await?;
    compare("half-open-connections", &cluster, SMALL, |attackers| {
        for _ in 0..8_192 {
            let address = cluster.address()?.to_owned();
            attackers.repeat(move |_| {
                let address = address.clone();
                async move {
                    let mut connection = TcpStream::connect(address).await.ok()?;
                    timeout(HOLD, connection.read_u8()).await.ok().and(None)
                }
            });
        }
        Ok(())
    })
    .await
}

/// 256 searches at a time for 1,000 hits each, whose answers are never read.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of latency under attack"]
async fn slow_readers() -> Result<()> {
    let (cluster, client, _) = started("slow-readers").await?;
    client.create("plane", Some(2)).await?;
    for first in (0..1_000).step_by(250) {
        let images = (first..first + 250).map(|n| vector_image(&format!("{n:0100}"), vec![1.0, n as f32]));
        client.store("plane", images.collect(), PATIENCE).await?;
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
    compare("slow-readers", &cluster, SMALL, |attackers| {
        let client = attackers.client(&cluster, Some(0))?;
        for _ in 0..256 {
            let client = client.clone();
            let request = request.clone();
            attackers.repeat(move |_| {
                let mut searches = client.searches();
                let request = request.clone();
                async move { timeout(HOLD, searches.search(request)).await.ok().and(None) }
            });
        }
        Ok(())
    })
    .await
}

/// 4,096 ingest streams without a message, which is more than a client may have. They come again when they are refused.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of latency under attack"]
async fn many_streams() -> Result<()> {
    let (cluster, ..) = started("many-streams").await?;
    compare("many-streams", &cluster, SMALL, |attackers| {
        for _ in 0..8 {
            for client in std::iter::repeat_n(attackers.client(&cluster, None)?, 512) {
                attackers.repeat(move |_| {
                    let mut images = client.images();
                    async move {
                        let stream = images
                            .ingest_images(tokio_stream::pending::<IngestImagesRequest>())
                            .await;
                        timeout(HOLD, stream.ok()?.into_inner().message()).await.ok().and(None)
                    }
                });
            }
        }
        Ok(())
    })
    .await
}
