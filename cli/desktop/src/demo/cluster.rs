//! The demo's local cluster: a coordinator and three shard nodes, each in a separate process.
//!
//! The nodes replicate several Raft groups: shard groups for the images, and one metadata group for the cluster state.

use std::ffi::OsString;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use omma_client::Omma;
use omma_client::proto::{GetClusterStatusResponse, SyncState};
use omma_processes::{coordinator_flags, shard_flags};
use omma_server::telemetry::DEFAULT_FILTER;
use omma_terminal::args::EncoderArgs;
use omma_terminal::exit::CliError;
use tokio::time::Instant;

use super::child::ServerProcess;

pub(super) const NODE_COUNT: usize = 3;
const GROUP_COUNT: u32 = 3;
/// The `leader_node_id` of a group without a leader.
const NO_LEADER: u64 = 0;
/// Interval between two status requests.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct Cluster {
    /// The shard nodes, then the coordinator.
    servers: Vec<ServerProcess>,
    pub(super) omma: Omma,
    pub(super) endpoint: String,
    pub(super) web_ui_url: String,
}

impl Cluster {
    /// Starts the processes without waiting until they are ready. Their data and logs go into `folder`.
    pub(super) fn start(folder: &Path, encoder: &EncoderArgs, timeout: Duration) -> Result<Self, CliError> {
        // One port for each shard node, plus the coordinator's gRPC and HTTP ports.
        let addresses: Vec<String> = free_ports(NODE_COUNT + 2)?
            .iter()
            .map(|port| format!("127.0.0.1:{port}"))
            .collect();
        let grpc_address = &addresses[0];
        let http_address = &addresses[1];
        let peers = &addresses[2..];
        let mut servers = Vec::new();
        for (i, address) in (1..).zip(peers) {
            let name = format!("shard node {i}");
            let data = folder.join(format!("shard-{i}"));
            let flags = shard_flags(&data, address, peers, GROUP_COUNT, encoder, DEFAULT_FILTER);
            servers.push(ServerProcess::new(
                name,
                address,
                "shard",
                flags,
                data.with_extension("log"),
            ));
        }

        let mut flags = coordinator_flags(grpc_address, peers, DEFAULT_FILTER);
        flags.extend(["--http", http_address.as_str()].map(OsString::from));
        let log = folder.join("coordinator.log");
        servers.push(ServerProcess::new(
            "the coordinator".into(),
            grpc_address,
            "coordinator",
            flags,
            log,
        ));
        for server in &mut servers {
            server.start()?;
        }

        let endpoint = format!("http://{grpc_address}");
        let omma = Omma::builder(&endpoint).timeout(timeout).connect_lazily()?;
        Ok(Self {
            servers,
            omma,
            endpoint,
            web_ui_url: format!("http://{http_address}"),
        })
    }

    /// Polls the cluster status until `condition` holds. Returns that status and the elapsed time. `description`
    /// states the condition in words, for the timeout error.
    pub(super) async fn wait_until(
        &mut self,
        description: &str,
        timeout: Duration,
        condition: impl Fn(&GetClusterStatusResponse) -> bool,
    ) -> Result<(GetClusterStatusResponse, Duration), CliError> {
        let start = Instant::now();
        let client = Omma::builder(&self.endpoint)
            .retries(0)
            .timeout(Duration::from_secs(3))
            .connect_lazily()?;
        loop {
            for server in &mut self.servers {
                server.check_running()?;
            }
            let last_state = match client.status().await {
                Ok(status) if condition(&status) => return Ok((status, start.elapsed())),
                Ok(status) => summarize_status(&status),
                Err(error) => error.to_string(),
            };
            if start.elapsed() > timeout {
                return Err(self.timeout_error(description, timeout, &last_state));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn timeout_error(&self, description: &str, timeout: Duration, last_state: &str) -> CliError {
        let tail = |server: &ServerProcess| format!("Last log lines of {}:\n{}", server.name, server.log_tail());
        let tails: Vec<String> = self.servers.iter().map(tail).collect();
        CliError::Failed(format!(
            "timed out after {timeout:?}, waiting until {description}. Last seen: {last_state}\n{}",
            tails.join("\n")
        ))
    }

    pub(super) fn server_at(&mut self, address: &str) -> Result<&mut ServerProcess, CliError> {
        let server = self.servers.iter_mut().find(|server| server.address == address);
        server.ok_or_else(|| CliError::Failed(format!("no process of this demo listens at {address}")))
    }
}

/// Returns whether all nodes are reachable, and the shard groups and the metadata group all exist and have a leader.
pub(super) fn is_ready(status: &GetClusterStatusResponse) -> bool {
    status.nodes.iter().filter(|node| node.reachable).count() == NODE_COUNT
        && status.groups.len() == GROUP_COUNT as usize + 1
        && has_leaders(status)
}

/// Returns whether every group has a reachable leader.
pub(super) fn has_leaders(status: &GetClusterStatusResponse) -> bool {
    let reachable = |id: u64| status.nodes.iter().any(|node| node.node_id == id && node.reachable);
    !status.groups.is_empty()
        && status
            .groups
            .iter()
            .all(|group| group.leader_node_id != NO_LEADER && reachable(group.leader_node_id))
}

/// Returns whether all replicas of all groups are reachable and in sync.
pub(super) fn all_in_sync(status: &GetClusterStatusResponse) -> bool {
    is_ready(status)
        && status.groups.iter().all(|group| {
            group.replicas.len() == NODE_COUNT
                && group.replicas.iter().all(|replica| replica.reachable)
                && group.sync_state() == SyncState::InSync
        })
}

fn summarize_status(status: &GetClusterStatusResponse) -> String {
    let node_count = status.nodes.iter().filter(|node| node.reachable).count();
    let leader_count = status
        .groups
        .iter()
        .filter(|group| group.leader_node_id != NO_LEADER)
        .count();
    let in_sync_count = status
        .groups
        .iter()
        .filter(|group| group.sync_state() == SyncState::InSync)
        .count();
    let groups = status.groups.len();
    format!(
        "{node_count} nodes are up; of {groups} groups, {leader_count} have a leader and {in_sync_count} are in sync"
    )
}

/// Returns ports that are currently free. If another process takes one first, the server fails and logs the error.
fn free_ports(count: usize) -> Result<Vec<u16>, CliError> {
    let to_cli_error = || CliError::io_error("find free ports on 127.0.0.1");
    // Keep all listeners open until the end, so that the ports are distinct.
    let listeners = (0..count)
        .map(|_| TcpListener::bind("127.0.0.1:0"))
        .collect::<Result<Vec<_>, _>>()
        .map_err(to_cli_error())?;
    listeners
        .iter()
        .map(|listener| listener.local_addr().map(|address| address.port()))
        .collect::<Result<_, _>>()
        .map_err(to_cli_error())
}

#[cfg(test)]
mod tests {
    use omma_client::proto::{GroupStatus, NodeStatus, ReplicaStatus};

    use super::*;

    fn status() -> GetClusterStatusResponse {
        let replica = |node_id| ReplicaStatus {
            node_id,
            reachable: true,
            ..Default::default()
        };
        let group = |group_id| GroupStatus {
            group_id,
            leader_node_id: 1,
            replicas: (1..=3).map(replica).collect(),
            sync_state: SyncState::InSync.into(),
            ..Default::default()
        };

        let node = |node_id| NodeStatus {
            node_id,
            reachable: true,
            ..Default::default()
        };
        GetClusterStatusResponse {
            nodes: (1..=3).map(node).collect(),
            groups: (0..=GROUP_COUNT).map(group).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn unreachable_leader_does_not_count() {
        let mut status = status();
        assert!(is_ready(&status) && all_in_sync(&status));
        status.nodes[0].reachable = false;
        assert!(!has_leaders(&status) && !is_ready(&status));
        for group in &mut status.groups {
            group.leader_node_id = 2;
        }
        assert!(has_leaders(&status) && !is_ready(&status));
    }

    #[test]
    fn in_sync_requires_all_replicas_of_all_groups() {
        let mut with_lagging_replica = status();
        with_lagging_replica.groups[2].sync_state = SyncState::CatchingUp.into();
        let mut with_unreachable_replica = status();
        with_unreachable_replica.groups[0].replicas[1].reachable = false;
        let mut with_missing_group = status();
        with_missing_group.groups.pop();
        assert!(
            ![with_lagging_replica, with_unreachable_replica, with_missing_group]
                .iter()
                .any(all_in_sync)
        );
    }

    #[test]
    fn ports_differ() {
        let ports = free_ports(4).unwrap();
        assert_eq!(ports.iter().collect::<std::collections::HashSet<_>>().len(), 4);
    }
}
