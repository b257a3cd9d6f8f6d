//! Measures the disk space of a collection that is written once, overwritten ten times, and emptied.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt};
use omma_integration_tests::client::{Client, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::note;
use omma_integration_tests::vectors::{generator, seed, unit_vector};

const IMAGE_COUNT: usize = 20_000;
const DIMENSION: usize = 512;
const BATCH_SIZE: usize = 200;
/// The maximum size of an emptied collection: 1/15 of its raw embeddings. The first measurement is not a reliable
/// baseline, because a varying fraction of the records is still only in the journal at that point.
const MAX_BYTES_AFTER_DELETION: u64 = (IMAGE_COUNT * DIMENSION * size_of::<f32>() / 15) as u64;
/// Time from the last write to the measurement.
const SETTLE_TIME: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_secs(600);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of disk usage"]
async fn overwritten_and_deleted_images_free_their_space() -> Result<()> {
    let seed = seed("disk_space");
    let cluster = Cluster::start(ClusterOptions::single("disk_space")).await?;
    let client = cluster.client()?;
    let data = cluster.data_folder(0)?;
    client.create("c", Some(DIMENSION as u32)).await?;

    note!("| MB | records | graphs | journal | Raft log | data folder |");
    write_all(&client, seed, 0).await?;
    let written_once = measure_usage("written once", data).await?;
    for round in 1..=10 {
        write_all(&client, seed, round).await?;
    }
    let overwritten = measure_usage("overwritten ten times", data).await?;

    let ids: Vec<String> = (0..IMAGE_COUNT).map(|i| format!("v{i}")).collect();
    for ids in ids.chunks(BATCH_SIZE) {
        client
            .delete("c", &ids.iter().map(String::as_str).collect::<Vec<_>>())
            .await?;
    }
    let emptied = measure_usage("all deleted", data).await?;

    ensure!(
        overwritten.folder <= 2 * written_once.folder,
        "{written_once:?} and {overwritten:?}"
    );
    ensure!(
        overwritten.collection <= 2 * written_once.collection,
        "{written_once:?} and {overwritten:?}"
    );
    ensure!(emptied.collection < MAX_BYTES_AFTER_DELETION, "{emptied:?}");
    Ok(())
}

async fn write_all(client: &Client, seed: u64, round: usize) -> Result<()> {
    let image = |i| {
        vector_image(
            &format!("v{i}"),
            unit_vector(&mut generator(seed, (round * IMAGE_COUNT + i) as u64), DIMENSION),
        )
    };
    let batch = |first| client.store("c", (first..first + BATCH_SIZE).map(image).collect(), TIMEOUT);
    let writes = futures::stream::iter((0..IMAGE_COUNT).step_by(BATCH_SIZE).map(batch)).buffer_unordered(4);
    writes.try_for_each(async |_| Ok(())).await
}

/// Bytes on the disk.
#[derive(Debug)]
struct DiskUsage {
    /// Records and graphs.
    collection: u64,
    /// The whole data directory, including the journal and the Raft log.
    folder: u64,
}

/// Waits for compaction, measures the disk usage, and prints a table row.
async fn measure_usage(name: &str, data: &Path) -> Result<DiskUsage> {
    tokio::time::sleep(SETTLE_TIME).await;
    let [records, graphs, state, log] =
        ["state/keyspaces", "state/checkpoints", "state", "raft"].map(|folder| disk_usage(&data.join(folder)));
    let cells =
        [records, graphs, state - records - graphs, log, state + log].map(|bytes| format!("{:.1}", bytes as f64 / 1e6));
    note!("| {name} | {} |", cells.join(" | "));
    Ok(DiskUsage {
        collection: records + graphs,
        folder: state + log,
    })
}

/// Returns the disk space that the files below `folder` occupy, in bytes.
fn disk_usage(folder: &Path) -> u64 {
    let entry_size = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => disk_usage(&entry.path()),
        metadata => metadata.map_or(0, |metadata| std::os::unix::fs::MetadataExt::blocks(&metadata) * 512),
    };
    std::fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .map(entry_size)
        .sum()
}
