//! Injects faults into an encoder node: kills, pauses and network partitions, in rotation.

use std::time::Duration;

use anyhow::Result;
use rand::RngExt;
use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::network::{Link, Party};
use crate::process::Process;
use crate::vectors::generator;

/// Injects `fault_count` faults into encoder node 0 of a proxied cluster. Awaits `before_fault` before each one.
pub async fn run(
    cluster: &Cluster,
    encoder: &Process,
    seed: u64,
    fault_count: usize,
    before_fault: impl AsyncFn() -> Result<()>,
) -> Result<()> {
    let mut rng = generator(seed, u64::MAX - 1);
    let network = cluster.network()?;
    let set_links = |link| {
        for shard in (0..cluster.nodes()).map(Party::Shard) {
            network.set(Party::Encoder(0), shard, link);
            network.set(shard, Party::Encoder(0), link);
        }
    };

    for fault in (rng.random_range(0..3)..).take(fault_count) {
        before_fault().await?;
        let duration = Duration::from_millis(rng.random_range(1500..3000));
        match fault % 3 {
            0 => {
                encoder.kill();
                encoder.start()?;
            }
            1 => {
                encoder.signal("STOP")?;
                sleep(duration).await;
                encoder.signal("CONT")?;
            }
            _ => {
                set_links(Link::Cut);
                sleep(duration).await;
                set_links(Link::Open);
            }
        }
    }
    Ok(())
}
