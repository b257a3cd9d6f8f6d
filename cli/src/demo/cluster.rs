//! A real cluster on loopback: a coordinator and three shard nodes, each a process of its own.

use std::ffi::OsString;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use omma_client::Omma;
use omma_client::proto::{GetClusterStatusResponse, SyncState};
use omma_common::telemetry::DEFAULT_FILTER;
use tokio::time::Instant;

use super::child::ServerProcess;
use crate::args::EncoderArgs;
use crate::exit::CliError;
use crate::processes::{coordinator_flags, shard_flags};

pub(super) const NODES: usize = 3;
pub(super) const GROUPS: u32 = 3;
/// Interval between two status requests.
const LOOK: Duration = Duration::from_millis(50);

pub(super) struct Cluster {
    /// The shard nodes, then the coordinator.
    servers: Vec<ServerProcess>,
    pub(super) omma: Omma,
    pub(super) endpoint: String,
    /// Address of the web page.
    pub(super) page: String,
}

impl Cluster {
    /// Starts the processes; returns before they are ready. Data and logs are in `folder`.
    pub(super) fn start(folder: &Path, encoder: &EncoderArgs, timeout: Duration) -> Result<Self, CliError> {
        let addresses: Vec<String> = free_ports(NODES + 2)?
            .iter()
            .map(|port| format!("127.0.0.1:{port}"))
            .collect();
        let (public, peers) = addresses.split_at(2);
        let mut servers = Vec::new();
        for (i, address) in (1..).zip(peers) {
            let name = format!("shard node {i}");
            let data = folder.join(format!("shard-{i}"));
            let flags = shard_flags(&data, address, peers, GROUPS, encoder, DEFAULT_FILTER);
            servers.push(ServerProcess::new(
                name,
                address,
                "shard",
                flags,
                data.with_extension("log"),
            ));
        }
        let mut flags = coordinator_flags(&public[0], peers, DEFAULT_FILTER);
        flags.extend(["--http", &public[1]].map(OsString::from));
        let log = folder.join("coordinator.log");
        servers.push(ServerProcess::new(
            "the coordinator".into(),
            &public[0],
            "coordinator",
            flags,
            log,
        ));
        servers.iter_mut().try_for_each(ServerProcess::start)?;
        let endpoint = format!("http://{}", public[0]);
        let omma = Omma::builder(&endpoint).timeout(timeout).connect_lazily()?;
        Ok(Self {
            servers,
            omma,
            endpoint,
            page: format!("http://{}", public[1]),
        })
    }

    /// Requests the status until `settled` holds for it; returns that status and the time it took.
    pub(super) async fn wait_until(
        &mut self,
        what: &str,
        bound: Duration,
        settled: impl Fn(&GetClusterStatusResponse) -> bool,
    ) -> Result<(GetClusterStatusResponse, Duration), CliError> {
        let started = Instant::now();
        let quick = Omma::builder(&self.endpoint)
            .retries(0)
            .timeout(Duration::from_secs(3))
            .connect_lazily()?;
        loop {
            self.servers.iter_mut().try_for_each(ServerProcess::check)?;
            let last = match quick.status().await {
                Ok(status) if settled(&status) => return Ok((status, started.elapsed())),
                Ok(status) => summary(&status),
                Err(error) => error.to_string(),
            };
            if started.elapsed() > bound {
                return Err(self.gave_up(what, bound, &last));
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    fn gave_up(&self, what: &str, bound: Duration, last: &str) -> CliError {
        let tail = |server: &ServerProcess| format!("The end of the log of {}:\n{}", server.name, server.tail());
        let tails: Vec<String> = self.servers.iter().map(tail).collect();
        CliError::Failed(format!(
            "timed out after {bound:?}, waiting until {what}. Last seen: {last}\n{}",
            tails.join("\n")
        ))
    }

    pub(super) fn server_at(&mut self, address: &str) -> Result<&mut ServerProcess, CliError> {
        let server = self.servers.iter_mut().find(|server| server.address == address);
        server.ok_or_else(|| CliError::Failed(format!("no process of this demo listens at {address}")))
    }
}

/// Whether all nodes answer, and all groups exist and have leaders that answer.
pub(super) fn is_ready(status: &GetClusterStatusResponse) -> bool {
    status.nodes.iter().filter(|node| node.reachable).count() == NODES
        && status.groups.len() == GROUPS as usize + 1
        && has_leaders(status)
}

/// Whether every group has a leader that answers.
pub(super) fn has_leaders(status: &GetClusterStatusResponse) -> bool {
    let reachable = |id: u64| status.nodes.iter().any(|node| node.node_id == id && node.reachable);
    !status.groups.is_empty()
        && status
            .groups
            .iter()
            .all(|g| g.leader_node_id != 0 && reachable(g.leader_node_id))
}

/// Whether all replicas of all groups answer and have equal records.
pub(super) fn all_equal(status: &GetClusterStatusResponse) -> bool {
    is_ready(status)
        && status.groups.iter().all(|group| {
            group.replicas.len() == NODES
                && group.replicas.iter().all(|replica| replica.reachable)
                && group.sync_state() == SyncState::InSync
        })
}

fn summary(status: &GetClusterStatusResponse) -> String {
    let up = status.nodes.iter().filter(|node| node.reachable).count();
    let led = status.groups.iter().filter(|group| group.leader_node_id != 0).count();
    let equal = status
        .groups
        .iter()
        .filter(|group| group.sync_state() == SyncState::InSync)
        .count();
    let groups = status.groups.len();
    format!("{up} nodes answer; of {groups} groups {led} have a leader and {equal} have equal replicas")
}

/// Ports that are free now. If another process takes one before the server does, the server's log says so.
fn free_ports(count: usize) -> Result<Vec<u16>, CliError> {
    let finding = || CliError::io("find free ports on 127.0.0.1");
    // Opened all at once, so that they differ.
    let held = (0..count)
        .map(|_| TcpListener::bind("127.0.0.1:0"))
        .collect::<Result<Vec<_>, _>>()
        .map_err(finding())?;
    held.iter()
        .map(|listener| listener.local_addr().map(|a| a.port()))
        .collect::<Result<_, _>>()
        .map_err(finding())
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
            groups: (0..=GROUPS).map(group).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn a_dead_leader_is_no_leader() {
        let mut status = status();
        assert!(is_ready(&status) && all_equal(&status));
        status.nodes[0].reachable = false;
        assert!(!has_leaders(&status) && !is_ready(&status));
        status.groups.iter_mut().for_each(|group| group.leader_node_id = 2);
        assert!(has_leaders(&status) && !is_ready(&status));
    }

    #[test]
    fn equal_means_all_replicas_of_all_groups() {
        let mut behind = status();
        behind.groups[2].sync_state = SyncState::CatchingUp.into();
        let mut gone = status();
        gone.groups[0].replicas[1].reachable = false;
        let mut missing = status();
        missing.groups.pop();
        assert!(![behind, gone, missing].iter().any(all_equal));
    }

    #[test]
    fn ports_differ() {
        let ports = free_ports(4).unwrap();
        assert_eq!(ports.iter().collect::<std::collections::HashSet<_>>().len(), 4);
    }
}
