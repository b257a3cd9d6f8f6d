//! Starts the cluster under test, kills its processes, and waits for its recovery.

use std::path::Path;

use anyhow::{Result, anyhow, ensure};
use omma_coordinator::access::Role;
use omma_coordinator::access::keys::new_key;
use omma_integration_tests::admin;
use omma_integration_tests::chaos::scaling::wait_for_read_replicas;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::convergence::{Shape, not_converged};
use omma_integration_tests::models;
use tempfile::NamedTempFile;

use super::api::Api;
use super::step::{Kill, MIN_REPLICATION, NAMESPACE, NODES, READ_REPLICA, VOTERS, Victim};
use crate::interactions::TIMEOUT;
use crate::slots;

/// With these flags, a few images suffice for IVF segments, and a few missed writes for a Raft snapshot.
const SHARD_FLAGS: [&str; 4] = [
    "--ivf-threshold=2",
    "--exact-search-below=1",
    "--snapshot-every=16",
    "--keep-logs=4",
];
pub(super) const INITIAL_LAYOUT: Layout = Layout {
    groups: 2,
    replication: MIN_REPLICATION,
};

/// The number of shard groups, and of the voters in each.
#[derive(Clone, Copy)]
pub(super) struct Layout {
    pub(super) groups: usize,
    pub(super) replication: usize,
}

pub(super) struct Nodes {
    cluster: Cluster,
    /// The length of each node's log at its latest start, in bytes.
    log_offsets: [usize; NODES],
    _key_file: NamedTempFile,
}

impl Nodes {
    pub(super) async fn start(name: &str) -> Result<(Self, Api)> {
        let create_key = |id| {
            new_key(
                id,
                &[Role::Read, Role::Write, Role::Admin, Role::Backup],
                &["*".to_owned()],
                None,
            )
        };
        let operator = create_key("operator")?;
        let seller = create_key("seller")?.with_namespace(NAMESPACE)?;
        let key_file = NamedTempFile::new()?;
        std::fs::write(&key_file, [operator.line, seller.line].join("\n"))?;

        let options = ClusterOptions {
            shard_nodes: VOTERS,
            groups: INITIAL_LAYOUT.groups,
            replication: INITIAL_LAYOUT.replication,
            api_key: Some(operator.key.clone()),
            ..ClusterOptions::named(name)
        };
        let options = options
            .shard_flags(&SHARD_FLAGS)
            .shard_flags(&["--model", &models::tiny("clip").to_string_lossy()])
            .coordinator_flags(&["--api-keys", &key_file.path().to_string_lossy()]);
        let mut cluster = Cluster::start_large(options).await?;
        ensure!(cluster.add_read_replica()? == READ_REPLICA);

        let api = Api::set_up(cluster.address()?, &operator.key, &seller.key).await?;
        Ok((
            Self {
                cluster,
                log_offsets: [0; NODES],
                _key_file: key_file,
            },
            api,
        ))
    }

    pub(super) async fn kill(&mut self, kill: Kill) -> Result<()> {
        self.restart_killed_nodes()?;
        tokio::time::sleep(kill.delay).await;
        match kill.victim {
            Victim::Node(node) => self.cluster.kill(node),
            Victim::AllNodes => {
                self.cluster.kill_all()?;
                self.restart_killed_nodes()
            }
            Victim::Coordinator => {
                let coordinator = self.cluster.coordinator_process(0)?;
                coordinator.kill();
                coordinator.start()
            }
        }
    }

    pub(super) fn replace_read_replica(&mut self) -> Result<()> {
        let process = self.cluster.shard_process(READ_REPLICA)?;
        if process.pid().is_some() {
            process.terminate(TIMEOUT)?;
        }
        // A read replica keeps its data if it was killed, or while a group has no leader.
        self.cluster.wipe(READ_REPLICA)?;
        self.restart_killed_nodes()
    }

    pub(super) fn data_folder(&self, node: usize) -> Result<&Path> {
        self.cluster.data_folder(node)
    }

    /// Whether `node` has received segments of a vector index since its latest start.
    pub(super) async fn has_received_segments(&self, node: usize) -> Result<bool> {
        let samples = admin::metrics(self.cluster.admin_ports()[node]).await?;
        Ok(admin::sum(&samples, "omma_index_received_vectors_total", &[]).is_some_and(|count| count > 0.0))
    }

    /// Restarts the nodes that the test has killed. Fails if a node has exited by itself.
    fn restart_killed_nodes(&mut self) -> Result<()> {
        for (node, log_offset) in self.log_offsets.iter_mut().enumerate() {
            let process = self.cluster.shard_process(node)?;
            ensure!(process.exit_status().is_none(), "node {node} has crashed");
            if process.pid().is_none() {
                *log_offset = process.log()?.len();
                process.start()?;
            }
        }
        Ok(())
    }

    /// Waits until all nodes run, and have identical replicas in this layout.
    pub(super) async fn settle(&mut self, Layout { groups, replication }: Layout) -> Result<()> {
        self.restart_killed_nodes()?;
        slots::shared(&self.cluster, groups).await?;

        let shape = Shape {
            nodes: VOTERS,
            groups,
            replication,
        };
        let has_converged = async |_: &Cluster, status| match not_converged(&status, shape) {
            Some(reason) => Err(anyhow!(reason)),
            None => Ok(()),
        };
        self.cluster.wait_until("converged", TIMEOUT, has_converged).await?;
        wait_for_read_replicas(&self.cluster).await
    }

    /// Waits until `node_count` nodes have loaded the supplied query sample for an index since their latest start.
    pub(super) async fn wait_for_query_samples(&self, node_count: usize) -> Result<()> {
        let is_load = |line: &str| line.contains("loaded a query sample") && line.contains("supplied queries");
        let are_loaded = async |cluster: &Cluster, _| {
            let mut loaded = Vec::new();
            for (node, log_offset) in self.log_offsets.into_iter().enumerate() {
                let log = cluster.shard_process(node)?.log()?;
                loaded.extend(log[log_offset..].lines().any(is_load).then_some(node));
            }
            ensure!(loaded.len() >= node_count, "only the nodes {loaded:?} have loaded it");
            Ok(())
        };
        self.cluster
            .wait_until("the query sample is loaded", TIMEOUT, are_loaded)
            .await
    }
}
