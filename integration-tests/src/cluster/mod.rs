//! A real cluster on loopback: processes, ports, data folders and logs. Tests can inject faults.
//!
//! Tests that inject no faults share one cluster ([`Cluster::shared`]). The others have their own.

mod faults;
mod options;
mod start;
mod wait;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use omma_proto::v1::GetClusterStatusResponse;

pub use self::options::ClusterOptions;
use crate::client::Client;
use crate::convergence::Shape;
use crate::network::Network;
use crate::process::Process;
use crate::secrets::Secrets;
use crate::watchdog::Watchdog;

/// A running cluster. Dropping it kills its processes and deletes its data, but keeps the logs.
#[derive(Debug)]
pub struct Cluster {
    options: ClusterOptions,
    shards: Vec<Shard>,
    coordinators: Vec<Coordinator>,
    network: Option<Network>,
    paths: ClusterPaths,
    secrets: Option<Secrets>,
    // Dropped after the processes.
    _watchdog: Watchdog,
}

/// Folders and flags that the processes share.
#[derive(Debug)]
struct ClusterPaths {
    /// Data folders and PID files.
    run: PathBuf,
    logs: PathBuf,
    runtime: PathBuf,
    /// Addresses of the nodes that form the cluster.
    peers: String,
    /// Flags for TLS, if it is on.
    tls: Vec<String>,
}

#[derive(Debug)]
struct Shard {
    process: Process,
    address: String,
    admin: String,
    data: PathBuf,
}

#[derive(Debug)]
struct Coordinator {
    process: Process,
    address: String,
    admin: String,
}

impl Cluster {
    fn processes(&self) -> impl Iterator<Item = &Process> {
        self.shards
            .iter()
            .map(|shard| &shard.process)
            .chain(self.coordinators.iter().map(|coordinator| &coordinator.process))
    }

    fn shard(&self, node: usize) -> Result<&Shard> {
        self.shards
            .get(node)
            .with_context(|| format!("there is no shard node {node}"))
    }

    fn coordinator(&self, i: usize) -> Result<&Coordinator> {
        self.coordinators
            .get(i)
            .with_context(|| format!("there is no coordinator {i}"))
    }

    /// Returns the address (host:port) of coordinator `i`.
    pub fn coordinator_address(&self, i: usize) -> Result<&str> {
        Ok(&self.coordinator(i)?.address)
    }

    /// Returns the process of coordinator `i`.
    pub fn coordinator_process(&self, i: usize) -> Result<&Process> {
        Ok(&self.coordinator(i)?.process)
    }

    /// Returns the admin addresses of the shard nodes, followed by those of the coordinators.
    pub fn admin_ports(&self) -> Vec<&str> {
        let coordinators = self.coordinators.iter().map(|coordinator| coordinator.admin.as_str());
        self.shards
            .iter()
            .map(|shard| shard.admin.as_str())
            .chain(coordinators)
            .collect()
    }

    /// Returns the expected numbers of nodes, groups and replicas.
    pub fn shape(&self) -> Shape {
        let options = &self.options;
        Shape {
            nodes: options.shard_nodes,
            groups: options.groups,
            replication: options.replication,
        }
    }

    /// Returns the proxies that inject network faults. Requires [`ClusterOptions::proxied`].
    pub fn network(&self) -> Result<&Network> {
        self.network
            .as_ref()
            .context("the cluster was started without network proxies")
    }

    /// Returns the number of coordinators.
    pub fn coordinators(&self) -> usize {
        self.coordinators.len()
    }

    /// Returns how many times a running shard node was killed.
    pub fn kills(&self) -> usize {
        self.shards.iter().map(|shard| shard.process.kills()).sum()
    }

    /// Returns the number of shard nodes.
    pub fn nodes(&self) -> usize {
        self.shards.len()
    }

    /// Returns the address (host:port) of a shard node.
    pub fn shard_address(&self, node: usize) -> Result<&str> {
        Ok(&self.shard(node)?.address)
    }

    /// Returns the process of a shard node.
    pub fn shard_process(&self, node: usize) -> Result<&Process> {
        Ok(&self.shard(node)?.process)
    }

    /// Returns the data folder of a shard node.
    pub fn data_folder(&self, node: usize) -> Result<&Path> {
        Ok(&self.shard(node)?.data)
    }

    /// Returns the address (host:port) of the first coordinator.
    pub fn address(&self) -> Result<&str> {
        Ok(&self.coordinator(0)?.address)
    }

    /// Creates a client for the first coordinator.
    pub fn client(&self) -> Result<Client> {
        self.connect(self.address()?)
    }

    fn connect(&self, address: &str) -> Result<Client> {
        match (&self.secrets, &self.options.api_key) {
            (Some(secrets), _) => Client::with_key(secrets.channel(address)?, secrets.key()),
            (None, Some(key)) => Client::with_key(crate::client::channel(address)?, key),
            (None, None) => Client::new(address),
        }
    }

    /// Returns the certificates and API keys. Requires [`ClusterOptions::secured`].
    pub fn secrets(&self) -> Result<&Secrets> {
        self.secrets.as_ref().context("the cluster is not secured")
    }

    /// Creates a client for coordinator `i`.
    pub fn coordinator_client(&self, i: usize) -> Result<Client> {
        self.connect(&self.coordinator(i)?.address)
    }

    /// Fetches the cluster status from the first coordinator.
    pub async fn status(&self) -> Result<GetClusterStatusResponse> {
        Ok(self.client()?.status().await?)
    }

    /// Returns the index of the shard node with the ID `node_id`.
    pub fn node_by_id(&self, status: &GetClusterStatusResponse, node_id: u64) -> Result<usize> {
        let node = status.nodes.iter().find(|n| n.node_id == node_id);
        let address = &node
            .with_context(|| format!("no node {node_id:x} in the status"))?
            .address;
        self.shards
            .iter()
            .position(|shard| shard.address == *address)
            .with_context(|| format!("{address} is not part of this cluster"))
    }
}
