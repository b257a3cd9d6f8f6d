//! One client floods the cluster with pictures as fast as it gets answers. Meanwhile a polite client searches and writes at a
//! moderate rate.

use std::io::Cursor;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use image::{DynamicImage, ImageBuffer, ImageFormat, PixelWithColorType, Primitive, RgbImage, Rgba};
use omma_integration_tests::client::{Client, picture_image};
use omma_integration_tests::cluster::Cluster;
use omma_integration_tests::folders::shared_data;
use omma_integration_tests::note;
use omma_integration_tests::pictures::{draw, jpeg};
use omma_proto::v1::query::Target;
use omma_proto::v1::{BatchGetImagesRequest, PutImagesResponse};
use tokio::task::JoinSet;

use super::{COLLECTION, PATIENCE, memory_is_bounded, percentile, search, started};

/// Concurrent calls of the flood: half searches, half puts.
const FLOODERS: usize = 32;
const POLITE_SEARCHES: usize = 400;
/// Side of the largest square picture that is accepted with [`NODE_MEMORY`](super::NODE_MEMORY), in pixels.
const LARGEST: u32 = 5_792;
/// Limit for the polite client's p99 latency during the flood, as a multiple of that without a flood.
const MOST_TIMES: u32 = 3;

/// Latencies of the polite client.
struct Polite {
    searches: Vec<Duration>,
    writes: Vec<Duration>,
    /// Ids of the acknowledged images.
    stored: Vec<String>,
}

/// Searches and writes, one search and one write at a time. None may fail.
async fn polite(client: &Client, picture: &Bytes, phase: &str) -> Result<Polite> {
    let stop = AtomicBool::new(false);
    let searching = async {
        let mut took = Vec::new();
        for _ in 0..POLITE_SEARCHES {
            took.push(search(client, picture).await?);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        took.sort_unstable();
        stop.store(true, Ordering::Relaxed);
        Ok(took)
    };
    let writing = async {
        let (mut took, mut stored) = (Vec::new(), Vec::new());
        while !stop.load(Ordering::Relaxed) {
            let id = format!("{phase} {}", stored.len());
            let picture = jpeg(&draw(stored.len() as u64, 200, 200), 90)?;
            let begin = Instant::now();
            let answer = client.put(COLLECTION, vec![picture_image(&id, picture)]).await?;
            ensure!(acknowledged(&answer), "{answer:?}");
            took.push(begin.elapsed());
            stored.push(id);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        took.sort_unstable();
        Ok((took, stored))
    };
    let (searches, (writes, stored)) = tokio::try_join!(searching, writing)?;
    Ok(Polite { searches, writes, stored })
}

fn acknowledged(answer: &PutImagesResponse) -> bool {
    answer.results.iter().all(|r| r.error.as_ref().is_none_or(|e| e.code == 0))
}

fn hostile_files(folder: &Path) -> Result<Vec<Bytes>> {
    let mut files: Vec<PathBuf> = std::fs::read_dir(folder)?.map(|e| Ok(e?.path())).collect::<Result<_>>()?;
    files.sort();
    files.iter().map(|path| Ok(std::fs::read(path)?.into())).collect()
}

/// A running flood.
struct Flood {
    stop: Arc<AtomicBool>,
    sent: Arc<AtomicU64>,
    flooders: JoinSet<Vec<String>>,
}

impl Flood {
    fn begin(cluster: &Cluster, files: &Arc<Vec<Bytes>>) -> Result<Self> {
        let (stop, sent) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let (secured, mut flooders) = (cluster.secured()?, JoinSet::new());
        for n in 0..FLOODERS {
            let client = Client::with_key(secured.channel(cluster.address()?)?, secured.other_key())?;
            flooders.spawn(flooder(n, client, files.clone(), stop.clone(), sent.clone()));
        }
        Ok(Self { stop, sent, flooders })
    }

    /// Stops the flood. Returns the ids of its acknowledged images.
    async fn end(self) -> Vec<String> {
        self.stop.store(true, Ordering::Relaxed);
        self.flooders.join_all().await.concat()
    }
}

async fn flooder(
    n: usize,
    client: Client,
    files: Arc<Vec<Bytes>>,
    stop: Arc<AtomicBool>,
    sent: Arc<AtomicU64>,
) -> Vec<String> {
    let (mut stored, mut at) = (Vec::new(), n);
    while !stop.load(Ordering::Relaxed) {
        let picture = files[at % files.len()].clone();
        if n.is_multiple_of(2) {
            let _ = client.search(COLLECTION, Target::Picture(picture), 1).await;
        } else {
            let id = format!("flood {n} {at}");
            let answer = client.put(COLLECTION, vec![picture_image(&id, picture)]).await;
            stored.extend(answer.is_ok_and(|answer| acknowledged(&answer)).then_some(id));
        }
        at += 1;
        sent.fetch_add(1, Ordering::Relaxed);
    }
    stored
}

/// Checks that all images of `ids` exist.
async fn all_found(client: &Client, ids: &[String]) -> Result<()> {
    for ids in ids.chunks(500) {
        let request = BatchGetImagesRequest { collection: COLLECTION.into(), ids: ids.to_vec(), ..Default::default() };
        let found = client.images().batch_get_images(request).await?.into_inner().images;
        ensure!(found.len() == ids.len(), "{} of {} acknowledged images are there", found.len(), ids.len());
    }
    Ok(())
}

/// Compares the latencies of the polite client without a flood, and with a flood of `files`.
async fn flooded_with(name: &str, files: Vec<Bytes>, picture: &RgbImage) -> Result<()> {
    let files = Arc::new(files);
    let (cluster, client, _) = started(name).await?;
    let picture = jpeg(picture, 90)?;
    client.store(COLLECTION, vec![picture_image("known", picture.clone())], PATIENCE).await?;
    polite(&client, &picture, "warm").await?;
    let quiet = polite(&client, &picture, "quiet").await?;

    let flood = Flood::begin(&cluster, &files)?;
    tokio::time::sleep(Duration::from_secs(2)).await;
    let begin = (Instant::now(), flood.sent.load(Ordering::Relaxed));
    let beside = polite(&client, &picture, "beside").await;
    let sent = flood.sent.load(Ordering::Relaxed) - begin.1;
    let rate = sent as f64 / begin.0.elapsed().as_secs_f64();
    let flooded = flood.end().await;
    let beside = beside.context("the polite client was hurt")?;

    for (name, took) in [("quiet", &quiet), ("beside the flood", &beside)] {
        for (what, took) in [("searches", &took.searches), ("writes", &took.writes)] {
            let (n, p50, p99) = (took.len(), percentile(took, 50), percentile(took, 99));
            note!("polite client, {name}: {n} {what}, p50 {p50:.1?}, p99 {p99:.1?}");
        }
    }
    note!("the flood: {rate:.0} pictures a second, {} of them stored", flooded.len());
    memory_is_bounded(&cluster)?;
    all_found(&client, &[&quiet.stored[..], &beside.stored, &flooded].concat()).await?;
    for (what, quiet, beside) in
        [("searches", &quiet.searches, &beside.searches), ("writes", &quiet.writes, &beside.writes)]
    {
        let (quiet, beside) = (percentile(quiet, 99), percentile(beside, 99));
        ensure!(beside < quiet * MOST_TIMES, "p99 of {what} {beside:?}, quiet {quiet:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute; measures"]
async fn a_flood_of_hostile_pictures_beside_a_polite_client() -> Result<()> {
    let Some(folder) = shared_data("malformed/synthetic") else { return Ok(()) };
    flooded_with("flood", hostile_files(&folder)?, &draw(1, 400, 300)).await
}

/// An empty picture with the largest accepted number of pixels.
fn largest<P: PixelWithColorType<Subpixel: Primitive>>() -> Result<Vec<Bytes>>
where
    DynamicImage: From<ImageBuffer<P, Vec<P::Subpixel>>>,
{
    let mut png = Cursor::new(Vec::new());
    DynamicImage::from(ImageBuffer::<P, _>::new(LARGEST, LARGEST)).write_to(&mut png, ImageFormat::Png)?;
    Ok(vec![png.into_inner().into()])
}

/// Each picture is valid, and needs nearly all memory for decoding.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute; measures"]
async fn a_flood_of_the_largest_pictures_beside_a_polite_client() -> Result<()> {
    flooded_with("largest", largest::<Rgba<u8>>()?, &draw(1, 1600, 1200)).await
}

/// Each file has about a megabyte, and is refused after it was read.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute; measures"]
async fn a_flood_of_large_files_beside_a_polite_client() -> Result<()> {
    flooded_with("large-files", largest::<Rgba<u16>>()?, &draw(1, 1600, 1200)).await
}
