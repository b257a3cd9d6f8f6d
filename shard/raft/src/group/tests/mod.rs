//! Tests with real replicas that run in one process and communicate over loopback gRPC. This file is the test harness.

mod follower_reads;
mod force_quorum;
mod hosts;
mod leaders;
mod members;
pub(super) mod memory_state;
mod proposals;
mod snapshots;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_common::deadline::Deadline;
use omma_common::error::Reason;
use omma_common::ids::{GroupId, NodeId};
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_proto_internal::v1::change_members_request::Change;
use omma_proto_internal::v1::raft_service_server::{RaftService, RaftServiceServer};
use omma_proto_internal::v1::{NodeSet, RaftNode, VoteRequest, VoteResponse};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use super::*;
use crate::disk_space::DiskSpace;
use memory_state::{MemoryState, SimulatedDisk};

/// The group that every node of a [`Cluster`] starts.
const GROUP: GroupId = 1;
/// How long a test waits for something that is expected to happen.
const TEST_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause between two checks of a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns a deadline for a request that is not expected to time out.
fn test_deadline() -> Deadline {
    Deadline::after(TEST_TIMEOUT)
}

/// Polls `condition` until it holds. Panics with `description` after [`TEST_TIMEOUT`].
async fn wait_until(description: &str, condition: impl Fn() -> bool) {
    let started_at = Instant::now();
    while !condition() {
        assert!(
            started_at.elapsed() < TEST_TIMEOUT,
            "timed out waiting until {description}"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the node after `id` in a cluster of three, wrapping around.
fn next_node(id: NodeId) -> NodeId {
    id % 3 + 1
}

fn set_voters(voters: impl IntoIterator<Item = NodeId>) -> Change {
    Change::SetVoters(NodeSet {
        node_ids: voters.into_iter().collect(),
    })
}

/// A running node.
struct Node {
    host: Arc<RaftHost>,
    replica: Replica,
    state: Arc<MemoryState>,
    server: JoinHandle<()>,
}

/// The data of a node that survives a restart.
struct NodeStorage {
    /// Holds the node's Raft log.
    data_dir: PathBuf,
    /// Holds the node's flushed state machine.
    disk: Arc<SimulatedDisk>,
}

/// A set of nodes, numbered from 1, each with a replica of [`GROUP`].
struct Cluster {
    dir: tempfile::TempDir,
    /// The timings for nodes that are started from now on.
    timings: RaftTimings,
    /// The disk of nodes that are started from now on.
    disk_space: DiskSpace,
    addresses: AddressBook,
    storage: BTreeMap<NodeId, NodeStorage>,
    /// The running nodes.
    nodes: BTreeMap<NodeId, Node>,
}

impl Cluster {
    /// Starts `node_count` nodes whose replicas are not initialized.
    async fn uninitialized(node_count: u64, timings: RaftTimings) -> Self {
        let mut cluster = Self {
            dir: tempfile::tempdir().unwrap(),
            timings,
            disk_space: DiskSpace::unchecked(),
            addresses: AddressBook::default(),
            storage: BTreeMap::new(),
            nodes: BTreeMap::new(),
        };
        for id in 1..=node_count {
            cluster.start(id).await;
        }
        cluster
    }

    /// Starts `node_count` nodes, makes all of them voters, and waits for a leader.
    async fn new(node_count: u64, timings: RaftTimings) -> Self {
        let cluster = Self::uninitialized(node_count, timings).await;
        for node in cluster.nodes.values() {
            assert!(!node.replica.is_initialized().await.unwrap());
        }

        let members = cluster.members();
        for node in cluster.nodes.values() {
            node.replica.initialize(&members).await.unwrap();
            // Initialization must be idempotent.
            node.replica.initialize(&members).await.unwrap();
        }

        cluster.leader().await;
        cluster
    }

    /// Returns the ID and address of each running node.
    fn members(&self) -> Vec<(NodeId, String)> {
        self.nodes
            .keys()
            .map(|id| (*id, self.addresses.get(*id).unwrap()))
            .collect()
    }

    /// Starts the node `id` on a new port, with the data that it had before, if any.
    async fn start(&mut self, id: NodeId) {
        let storage = self.storage.entry(id).or_insert_with(|| NodeStorage {
            data_dir: self.dir.path().join(id.to_string()),
            disk: Arc::default(),
        });
        let data_dir = storage.data_dir.clone();
        let state = MemoryState::recover_from(&storage.disk);

        let timings = self.timings.clone();
        let addresses = self.addresses.clone();
        let disk_space = self.disk_space.clone();
        let open_host =
            move || RaftHost::open(&data_dir, id, timings, addresses, Default::default(), disk_space).unwrap();
        let host = tokio::task::spawn_blocking(open_host).await.unwrap();

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        self.addresses.set(id, listener.local_addr().unwrap().to_string());
        let service = RaftServiceServer::new(RaftApi(host.clone())).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let server = tokio::spawn(async move {
            let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
            tonic::transport::Server::builder()
                .add_service(service)
                .serve_with_incoming(incoming)
                .await
                .unwrap();
        });

        let replica = host.start(GROUP, state.clone()).await.unwrap();
        let node = Node {
            host,
            replica,
            state,
            server,
        };
        self.nodes.insert(id, node);
    }

    /// Stops a node without transferring its leadership or notifying the others.
    async fn kill(&mut self, id: NodeId) {
        let node = self.nodes.remove(&id).unwrap();
        node.server.abort();
        node.host.shutdown().await;
    }

    /// Deletes the log and the state machine of a stopped node.
    fn wipe(&mut self, id: NodeId) {
        assert!(!self.nodes.contains_key(&id));
        let storage = self.storage.remove(&id).unwrap();
        std::fs::remove_dir_all(storage.data_dir).unwrap();
    }

    fn replica(&self, id: NodeId) -> &Replica {
        &self.nodes[&id].replica
    }

    /// Waits until a majority of the running nodes agrees on a leader that is running, and returns it.
    async fn leader(&self) -> NodeId {
        let started_at = Instant::now();
        loop {
            let states: Vec<RaftStatus> = self.nodes.values().map(|node| node.replica.status()).collect();
            for (id, node) in &self.nodes {
                let supporters = states.iter().filter(|state| state.leader == Some(*id)).count();
                if 2 * supporters > states.len() && node.replica.status().role == Role::Leader {
                    return *id;
                }
            }

            assert!(started_at.elapsed() < TEST_TIMEOUT, "no leader: {states:#?}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Proposes `command` on the current leader, and retries until it is acknowledged.
    async fn propose(&self, command: &str) -> AppliedProposal {
        let command = Bytes::from(command.to_owned());
        let started_at = Instant::now();
        loop {
            let leader = self.leader().await;
            match self.replica(leader).propose(command.clone(), test_deadline()).await {
                Ok(proposed) => return proposed,
                Err(error) => assert!(started_at.elapsed() < TEST_TIMEOUT, "{error}"),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until all running replicas have applied the same commands, and returns them.
    async fn wait_for_convergence(&self) -> Vec<Bytes> {
        let started_at = Instant::now();
        loop {
            let applied_indexes: BTreeSet<_> = self
                .nodes
                .values()
                .map(|node| node.replica.status().applied_index)
                .collect();
            let command_lists: BTreeSet<_> = self.nodes.values().map(|node| node.state.commands()).collect();
            if applied_indexes.len() == 1 && command_lists.len() == 1 {
                return command_lists.into_iter().next().unwrap();
            }

            assert!(
                started_at.elapsed() < TEST_TIMEOUT,
                "applied indexes: {applied_indexes:?}"
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Changes the membership on `leader`, and retries while a new voter has not caught up.
    async fn change_members(&self, leader: NodeId, change: Change) {
        let replica = self.replica(leader);
        let started_at = Instant::now();
        loop {
            let membership_log_index = replica.status().membership_log_index;
            let result = replica
                .change_members(membership_log_index, change.clone(), test_deadline())
                .await;
            let Err(error) = result else { return };

            assert_eq!(error.reason(), Reason::MembersChanged, "{change:?}: {error}");
            assert!(started_at.elapsed() < TEST_TIMEOUT, "{change:?}: {error}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn add_learner(&self, leader: NodeId, learner: NodeId) {
        let node = RaftNode {
            node_id: learner,
            address: self.addresses.get(learner).unwrap(),
        };
        self.change_members(leader, Change::AddLearner(node)).await;
    }

    async fn shutdown(mut self) {
        let running: Vec<NodeId> = self.nodes.keys().copied().collect();
        for id in running {
            self.kill(id).await;
        }
    }
}

impl RaftHost {
    /// Handles a vote request directly, bypassing the network.
    async fn handle_vote(self: &Arc<Self>, request: VoteRequest) -> Result<VoteResponse, tonic::Status> {
        RaftApi(self.clone())
            .vote(tonic::Request::new(request))
            .await
            .map(tonic::Response::into_inner)
    }
}
