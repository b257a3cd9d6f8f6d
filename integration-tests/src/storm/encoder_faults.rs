//! Faults of an encoder node: it is killed, stopped and cut off in turn.

use std::time::Duration;

use anyhow::Result;
use rand::RngExt;
use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::network::{Link, Party};
use crate::process::Process;
use crate::vectors::generator;

/// Harms encoder node 0 of a proxied cluster so many `times`. Before each fault, it waits for `is_due`.
///
/// # Errors
/// If the process cannot be restarted.
pub async fn run(
    cluster: &Cluster,
    encoder: &Process,
    seed: u64,
    times: usize,
    is_due: impl AsyncFn() -> Result<()>,
) -> Result<()> {
    let mut rng = generator(seed, u64::MAX - 1);
    let network = cluster.network()?;
    let set_links = |link| {
        for shard in (0..cluster.nodes()).map(Party::Shard) {
            network.set(Party::Encoder(0), shard, link);
            network.set(shard, Party::Encoder(0), link);
        }
    };
    for fault in (rng.random_range(0..3)..).take(times) {
        is_due().await?;
        let lasts = Duration::from_millis(rng.random_range(1500..3000));
        match fault % 3 {
            0 => {
                encoder.kill();
                encoder.start()?;
            }
            1 => {
                encoder.signal("STOP")?;
                sleep(lasts).await;
                encoder.signal("CONT")?;
            }
            _ => {
                set_links(Link::Cut);
                sleep(lasts).await;
                set_links(Link::Open);
            }
        }
    }
    Ok(())
}
