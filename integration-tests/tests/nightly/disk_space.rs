//! Measures the disk space of a collection that is written once, overwritten ten times, and emptied.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt};
use omma_integration_tests::client::{Client, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::note;
use omma_integration_tests::vectors::{generator, seed, unit_vector};

const IMAGES: usize = 20_000;
const DIMENSION: usize = 512;
const BATCH: usize = 200;
/// Bytes that an emptied collection may keep: a fifteenth of its embeddings alone. Its first measurement is no yardstick for
/// that, because a varying share of the records is then only in the journal.
const MOST_LEFT: u64 = (IMAGES * DIMENSION * size_of::<f32>() / 15) as u64;
/// Time from the last write to the measurement.
const REST: Duration = Duration::from_secs(60);
const PATIENCE: Duration = Duration::from_secs(600);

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
    let once = after_rest("written once", data).await?;
    for round in 1..=10 {
        write_all(&client, seed, round).await?;
    }
    let overwritten = after_rest("overwritten ten times", data).await?;
    let ids: Vec<String> = (0..IMAGES).map(|i| format!("v{i}")).collect();
    for ids in ids.chunks(BATCH) {
        client
            .delete("c", &ids.iter().map(String::as_str).collect::<Vec<_>>())
            .await?;
    }
    let emptied = after_rest("all deleted", data).await?;
    ensure!(overwritten.folder <= 2 * once.folder, "{once:?} and {overwritten:?}");
    ensure!(
        overwritten.collection <= 2 * once.collection,
        "{once:?} and {overwritten:?}"
    );
    ensure!(emptied.collection < MOST_LEFT, "{emptied:?}");
    Ok(())
}

async fn write_all(client: &Client, seed: u64, round: usize) -> Result<()> {
    let image = |i| {
        vector_image(
            &format!("v{i}"),
            unit_vector(&mut generator(seed, (round * IMAGES + i) as u64), DIMENSION),
        )
    };
    let batch = |first| client.store("c", (first..first + BATCH).map(image).collect(), PATIENCE);
    let stored = futures::stream::iter((0..IMAGES).step_by(BATCH).map(batch)).buffer_unordered(4);
    stored.try_for_each(async |_| Ok(())).await
}

/// Bytes on the disk.
#[derive(Debug)]
struct Space {
    /// Records and graphs.
    collection: u64,
    /// Also the journal and the Raft log, which even an empty node has.
    folder: u64,
}

/// Prints a row of the table.
async fn after_rest(name: &str, data: &Path) -> Result<Space> {
    tokio::time::sleep(REST).await;
    let [records, graphs, state, log] =
        ["state/keyspaces", "state/checkpoints", "state", "raft"].map(|f| bytes_in(&data.join(f)));
    let cells =
        [records, graphs, state - records - graphs, log, state + log].map(|bytes| format!("{:.1}", bytes as f64 / 1e6));
    note!("| {name} | {} |", cells.join(" | "));
    Ok(Space {
        collection: records + graphs,
        folder: state + log,
    })
}

/// Bytes that the files below `folder` take on the disk.
fn bytes_in(folder: &Path) -> u64 {
    let of = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() => bytes_in(&entry.path()),
        found => found.map_or(0, |found| std::os::unix::fs::MetadataExt::blocks(&found) * 512),
    };
    std::fs::read_dir(folder).into_iter().flatten().flatten().map(of).sum()
}
