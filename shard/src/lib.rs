//! Omma's shard node. This crate assembles a node from the crates below it, and owns its gRPC handlers, its jobs and
//! background tasks, and the sources that compute field values. It may use `omma-raft`, `omma-engine`, `omma-metadata`,
//! the index, encoder and media crates, and the protocol and common crates.
//!
//! A write passes through `api` (receives the images), `sources` (computes their field values), `upsert` (evaluates
//! conditions and subscriptions), [`omma_raft::group`] (replicates the command), [`omma_engine::images`] (applies it)
//! and `omma_index` (makes it searchable). The modules form layers without cycles, which `ARCHITECTURE.md` lists.
//!
//! # Example
//!
//! ```no_run
//! use omma_common::shutdown::Shutdown;
//!
//! # async fn example(args: omma_shard::ShardArgs) -> Result<(), Box<dyn std::error::Error>> {
//! let listener = tokio::net::TcpListener::bind(&args.listen).await?;
//! omma_shard::run(Some(listener), args.config(), Shutdown::on_signals()).await?;
//! # Ok(())
//! # }
//! ```

#![forbid(unsafe_code)]

mod accounts;
mod admission;
mod api;
mod background;
mod cluster;
mod config;
mod data_folder;
mod error;
mod expiry;
mod inference;
mod jobs;
mod limiters;
mod memory_shares;
mod metrics;
mod models;
mod node;
mod offload;
mod replicas;
mod runtime;
mod sources;
mod upsert;

use std::sync::Arc;
use std::time::Duration;

pub use config::{EncoderArgs, ShardArgs, ShardConfig};
pub use error::NodeError;
use futures::FutureExt;
use futures::future::LocalBoxFuture;
pub use offload::encoder_node::{EncoderNodeArgs, run_encoder_node};
use omma_common::shutdown::{self, Shutdown};
#[cfg(test)]
use omma_media_worker as _;
use omma_server::admin::HealthSource;
use omma_server::security::{peer_dialer, peer_port_security};
pub use runtime::runtime;
use tokio::net::TcpListener;
use tokio::time::timeout;

/// How long a shutdown waits for requests in flight. A limit is needed because streams from peers never end.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs a shard node on `listener` until the shutdown begins or a replica fails, then stops the node. Without a
/// listener, the node is reachable only through [`ShardConfig::in_process`].
///
/// Sets the process's umask, so that all files that it creates from then on are private to its user.
///
/// # Errors
/// Fails if the data folder, the encoder or the TLS settings are unusable, or if a replica, a store or the gRPC server
/// fails while the node runs.
// The future is boxed so that it is compiled once, in this crate. An `async fn` is compiled in each calling crate.
#[inline(never)]
pub fn run(
    listener: Option<TcpListener>,
    config: ShardConfig,
    shutdown: Shutdown,
) -> LocalBoxFuture<'static, Result<(), NodeError>> {
    Box::pin(run_until_shutdown(listener, config, shutdown))
}

async fn run_until_shutdown(
    listener: Option<TcpListener>,
    config: ShardConfig,
    shutdown: Shutdown,
) -> Result<(), NodeError> {
    let tls_files = config.flags.peer_tls.files();
    let plaintext = config.flags.peer_tls.plaintext();
    let port = match listener {
        Some(listener) => {
            let address = listener.local_addr().map_err(|error| NodeError::Serve(error.into()))?;
            Some((listener, peer_port_security(tls_files.as_ref(), plaintext, address)?))
        }
        None => None,
    };
    let dialer = peer_dialer(tls_files.as_ref(), plaintext, &config.peers, config.in_process.clone())?;
    if tls_files.is_none() {
        config.probes.mark_open(plaintext);
    }

    metrics::init();
    omma_raft::metrics::init();
    omma_engine::metrics::init();
    omma_encoder::init_metrics();
    let probes = config.probes.clone();
    let node = tokio::select! {
        node = node::Node::open(config, dialer) => node?,
        () = shutdown.clone().wait() => return Ok(()),
    };
    probes.set_health_source(&(node.clone() as Arc<dyn HealthSource>));

    let (stop_trigger, stop_signal) = shutdown::channel();
    let routes = api::open_routes(&node, stop_signal.clone())
        .await
        .map_err(NodeError::Serve)?;
    let background = tokio::spawn(run_in_background(node.clone()));
    let mut server = match port {
        Some((listener, security)) => tokio::spawn(api::serve(listener, security, node.clone(), routes, stop_signal)),
        None => {
            // Only the in-process channel may hold the node, until it is closed.
            drop(routes);
            tokio::spawn(stop_signal.wait().map(Ok))
        }
    };
    let (server_result, failure) = tokio::select! {
        result = &mut server => (Some(result), None),
        () = shutdown.wait() => (None, None),
        error = cluster::fence::wait_until_fenced(&node.cluster) => (None, Some(error)),
        error = node.wait_for_failure() => {
            tracing::error!(%error, "the node stops");
            (None, Some(error))
        }
    };

    probes.mark_stopping();
    background.abort();
    let mut should_discard_data = false;
    if failure.is_none() && node.cluster.is_read_replica() {
        node.cluster.leave().await;
        should_discard_data = node.cluster.is_data_redundant().await;
    }
    // Transfer leadership while this node can still reach its peers.
    node.replicas.transfer_leadership().await;
    stop_trigger.fire();

    // With `omma serve`, a coordinator in this process calls the node directly. Wait for its requests too.
    let drain_in_process = async {
        if let Some(in_process) = &node.config.in_process {
            in_process.close(DRAIN_TIMEOUT).await;
        }
    };
    let drain_connections = async {
        match server_result {
            Some(server_result) => Some(server_result),
            None => timeout(DRAIN_TIMEOUT, &mut server).await.ok(),
        }
    };
    let ((), server_result) = tokio::join!(drain_in_process, drain_connections);
    server.abort();

    if should_discard_data {
        node.close().await;
        let result = node.discard_data().await;
        // Skip the node's destructors, because the files of its stores are gone.
        std::mem::forget(node);
        return result;
    }
    if let Some(error) = failure {
        // A failed store accepts no more writes, and closing it may hang.
        if timeout(DRAIN_TIMEOUT, node.close()).await.is_err() {
            tracing::warn!("the node's stores did not close in time; the process ends anyway");
        }
        // Skip the node's destructors, because dropping the failed store could hang as well.
        std::mem::forget(node);
        return Err(error);
    }
    node.close().await;
    match server_result {
        Some(Ok(server_result)) => server_result.map_err(NodeError::Serve),
        _ => Ok(()),
    }
}

/// Joins or forms the cluster, then runs all background tasks and jobs. Never returns.
async fn run_in_background(node: Arc<node::Node>) {
    node.join_or_form().await;
    tokio::join!(node.run_background_tasks(), jobs::run_jobs(&node), expiry::run(&node),);
}
