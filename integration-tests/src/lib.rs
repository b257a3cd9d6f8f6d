//! A test harness that runs clusters of real processes. Of Omma's crates, it may use only the client, the coordinator,
//! `omma-fetch`, `omma-test-support` and the layers below them.
//!
//! - [`cluster`] starts `omma-shard` and `omma-coordinator` on loopback, and kills, pauses and restarts them.
//! - [`client`] uses the public API, and [`replicas`] reads from individual replicas.
//! - [`images`] and [`vectors`] generate test data, and [`ingest`] writes it in the background.
//! - [`network`], [`rpc_faults`] and [`disks`] inject network, RPC and disk faults.
//! - [`chaos`] injects random faults under load, and [`history`] checks the results for linearizability.
//! - [`admin`] reads metrics and probes.
//! - [`kubelet`], [`collector`] and [`object_store`] simulate Kubernetes probes, a trace collector and S3.
//!
//! ```no_run
//! use omma_integration_tests::cluster::{Cluster, ClusterOptions};
//!
//! # async fn example() -> anyhow::Result<()> {
//! let cluster = Cluster::start(ClusterOptions::named("example")).await?;
//! cluster.kill(0)?;
//! cluster.client()?.create("photos", None).await?;
//! # Ok(())
//! # }
//! ```

#![forbid(unsafe_code)]
#![allow(clippy::missing_errors_doc, reason = "in test code, any error fails the test")]

pub mod admin;
pub mod chaos;
pub mod client;
pub mod cluster;
pub mod collector;
pub mod convergence;
pub mod disks;
pub mod folders;
pub mod history;
pub mod hostile_profiles;
pub mod images;
pub mod ingest;
pub mod kubelet;
pub mod metric_names;
pub mod models;
pub mod network;
pub mod notes;
pub mod object_store;
pub mod placement;
pub mod ports;
pub mod power;
pub mod process;
pub mod rejection;
pub mod replicas;
pub mod rpc_faults;
pub mod runtime;
pub mod secrets;
pub mod vectors;
pub mod watchdog;
