//! Tests which acknowledged writes survive power failures.

use std::time::Duration;

use anyhow::Result;

use crate::client::Client;
use crate::cluster::{Cluster, ClusterOptions};
use crate::disks::Disk;
use crate::ingest::{Ingest, IngestOptions};

const COLLECTION: &str = "power";
const DIMENSION: usize = 32;
const DISK_BYTES: u64 = 192 << 20;
/// Acknowledged writes before each failure.
const WRITES_PER_FAILURE: u64 = 150;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Cuts the power of a single-node cluster `failures` times during writes. Returns the number of acknowledged images,
/// and the IDs of those that were lost.
pub async fn lost_in_power_failures(
    options: ClusterOptions,
    seed: u64,
    failures: usize,
) -> Result<(usize, Vec<String>)> {
    // The disk is smaller than the default of --min-free-disk.
    let cluster = Cluster::start(options.shard_flags(&["--min-free-disk", "16"])).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(DIMENSION as u32)).await?;
    cluster.kill(0)?;
    let folder = cluster.data_folder(0)?;
    let disk = Disk::with_power_switch(folder, &folder.with_extension("image"), DISK_BYTES)?;
    cluster.restart(0)?;
    cluster.wait_ready(TIMEOUT).await?;

    let mut acknowledged = Vec::new();
    for failure in 0..failures {
        let seed = seed.wrapping_add(failure as u64);
        let writes = write_until_power_failure(&client, &cluster, &disk, seed, failure).await?;
        acknowledged.extend(writes);
        cluster.kill(0)?;
        disk.power_on()?;
        cluster.restart(0)?;
        cluster.wait_ready(TIMEOUT).await?;
    }

    let mut lost = Vec::new();
    for id in &acknowledged {
        if client.get(COLLECTION, id).await?.is_none() {
            lost.push(id.clone());
        }
    }
    cluster.kill(0)?;
    drop(disk);
    Ok((acknowledged.len(), lost))
}

/// Writes until a power failure; returns the acknowledged images.
async fn write_until_power_failure(
    client: &Client,
    cluster: &Cluster,
    disk: &Disk,
    seed: u64,
    failure: usize,
) -> Result<Vec<String>> {
    let options = IngestOptions {
        collection: COLLECTION.to_owned(),
        dimension: DIMENSION,
        writers: 4,
        seed,
    };
    let prefix = format!("f{failure}-");
    let ingest = Ingest::start_with_prefix(client, &options, &prefix);
    ingest.wait_for(WRITES_PER_FAILURE, TIMEOUT).await?;
    disk.power_off()?;
    // The node is killed a little later, so that false acknowledgments after the failure would be noticed, too.
    tokio::time::sleep(Duration::from_millis(50)).await;
    cluster.kill(0)?;
    Ok(ingest.abandon().await)
}
