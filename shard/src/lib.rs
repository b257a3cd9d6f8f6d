//! Omma's shard node: stores, replicates and searches images, and turns pictures into embeddings.
//!
//! A write passes through [`api`] (receives images), [`features`] (compute the values of their fields), [`group`] (replicates the command),
//! [`images`] (applies it) and `omma_index` (makes it searchable). Imports go one way: `api → jobs → features → node → offload → models → metadata →
//! search → images → group → {log, store}`.

#![deny(unsafe_code)]

mod accounts;
mod api;
mod broken;
mod config;
pub mod disk_space;
mod features;
mod format;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
pub mod group;
pub mod images;
mod jobs;
mod log;
mod memory;
pub mod metadata;
mod metrics;
mod models;
mod node;
mod offload;
#[cfg(test)]
#[path = "../index/src/attributes/random.rs"]
mod random_attributes;
mod runtime;
pub mod search;
pub mod store;

use std::sync::Arc;
use std::time::Duration;

pub use config::{EncoderArgs, ShardArgs, ShardConfig};
pub use node::NodeError;
pub use offload::encoder_node::{EncoderNodeArgs, run_encoder_node};
use omma_common::admin::HealthSource;
use omma_common::shutdown::{self, Shutdown};
use omma_common::tls::args::{peer_dialer, peer_port};
pub use runtime::runtime;
use tokio::net::TcpListener;
use tokio::time::timeout;

/// Time limit for running calls at a shutdown. Streams from peers never end by themselves.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs a shard node on `listener` until the shutdown begins or a replica fails, then stops the node.
pub async fn run(listener: TcpListener, config: ShardConfig, shutdown: Shutdown) -> Result<(), NodeError> {
    let address = listener.local_addr().map_err(|e| NodeError::Serve(e.into()))?;
    let files = config.flags.peer_tls.files();
    let plaintext = config.flags.peer_tls.plaintext();
    let security = peer_port(files.as_ref(), plaintext, address)?;
    let dialer = peer_dialer(files.as_ref(), plaintext, &config.peers)?;
    metrics::init();
    omma_encoder::init_metrics();
    let probes = config.probes.clone();
    let node = tokio::select! {
        opened = node::Node::open(config, dialer) => opened?,
        () = shutdown.clone().begun() => return Ok(()),
    };
    probes.watch(&(node.clone() as Arc<dyn HealthSource>));
    let background = tokio::spawn(run_in_background(node.clone()));
    let (stop, stopped) = shutdown::channel();
    let mut serving = tokio::spawn(api::serve(listener, security, node.clone(), stopped));
    let (served, failure) = tokio::select! {
        served = &mut serving => (Some(served), None),
        () = shutdown.begun() => (None, None),
        error = node.wait_for_failure() => {
            tracing::error!(%error, "the node stops");
            (None, Some(error))
        }
    };
    probes.stopping();
    background.abort();
    // Other replicas take over the leadership while this node can still talk to them.
    node.hand_over().await;
    stop.fire();
    let last_calls = async {
        if let Some(in_process) = &node.config.in_process {
            in_process.close(DRAIN_TIMEOUT).await;
        }
    };
    let last_connections = async {
        match served {
            Some(served) => Some(served),
            None => timeout(DRAIN_TIMEOUT, &mut serving).await.ok(),
        }
    };
    let ((), served) = tokio::join!(last_calls, last_connections);
    serving.abort();
    if let Some(error) = failure {
        // A failed store can write nothing more, and closing it may hang.
        if timeout(DRAIN_TIMEOUT, node.close()).await.is_err() {
            tracing::warn!("the node's stores did not close in time; the process ends anyway");
        }
        std::mem::forget(node);
        return Err(error);
    }
    node.close().await;
    match served {
        Some(Ok(served)) => served.map_err(NodeError::Serve),
        _ => Ok(()),
    }
}

/// Finds or forms the cluster, then does the node's background work. Never returns.
async fn run_in_background(node: Arc<node::Node>) {
    node.find_cluster().await;
    tokio::join!(node.follow_cluster(), jobs::drive(&node));
}
