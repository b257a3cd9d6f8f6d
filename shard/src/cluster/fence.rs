//! Keeps the nodes that a recovery has declared lost apart from the recovered cluster.
//!
//! Lost nodes may return and form a quorum of their own. They cannot affect the recovered cluster, because their
//! requests carry an earlier [generation](omma_cluster::generation). In addition, each node polls its peers, and stops
//! permanently once it learns that the cluster has moved on without it.
//!
//! If the lost nodes are recovered too, the cluster's history forks, and a later generation proves nothing. The cluster
//! ID therefore lists the recoveries so far, and a node only yields to a recovery that continues its own history.
//!
//! The polls also find peers at new addresses. Registering an address takes a quorum, which may depend on those peers.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use omma_cluster::generation::{Generation, descends_from, generation_of};
use omma_common::error::{ApiError, Reason};
use omma_common::ids::NodeId;
use omma_proto::v1::NodeState;
use omma_proto_internal::v1::{DiscoverRequest, DiscoverResponse, Fence, Metadata};
use omma_raft::format::{message_with_checksum, read_message};
use omma_server::threads::blocking;
use parking_lot::Mutex;

use super::{Cluster, peers};
use crate::error::NodeError;

/// The file in the data folder that holds the node's [`Fence`]. It is absent in generation 0.
const GENERATION_FILE: &str = "generation";
/// An empty file in the data folder that keeps a lost node from starting, even if it cannot reach any peer.
const FENCED_MARKER: &str = "fenced";
/// The time between two polls, for each peer. The rate of requests is thus independent of the cluster's size.
const POLL_INTERVAL_PER_PEER: Duration = Duration::from_secs(2);

/// The durable record of this node's generation.
pub(crate) struct FenceStore {
    data_dir: PathBuf,
    current: Mutex<Fence>,
    /// The generation that outgoing requests carry. It always matches `current`.
    generation: Generation,
}

impl FenceStore {
    /// Loads the fence, and sets `generation`. Performs blocking I/O.
    ///
    /// # Errors
    /// Fails if this node has been fenced off, or if the file is unreadable.
    pub(crate) fn open(data_dir: PathBuf, generation: Generation) -> Result<Self, NodeError> {
        if data_dir.join(FENCED_MARKER).exists() {
            return Err(NodeError::Fenced { folder: data_dir });
        }

        let path = data_dir.join(GENERATION_FILE);
        let fence = match std::fs::read(&path) {
            Ok(bytes) => read_message("generation", &bytes).map_err(io::Error::other),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Fence::default()),
            Err(error) => Err(error),
        };
        let fence = fence.map_err(|error| {
            let path = path.display();
            NodeError::DataFolder(format!(
                "cannot read {path} ({error}): delete it, and repeat `omma cluster recover` if that has not finished"
            ))
        })?;

        generation.set(fence.generation);
        Ok(Self {
            data_dir,
            current: Mutex::new(fence),
            generation,
        })
    }

    pub(crate) fn current(&self) -> Fence {
        self.current.lock().clone()
    }

    /// Enters the generation of `metadata` if this node has lost the file that says so.
    ///
    /// # Errors
    /// Fails if the write fails.
    pub(crate) async fn restore_from(self: &Arc<Self>, metadata: &Metadata) -> Result<(), NodeError> {
        let generation = generation_of(&metadata.cluster_id);
        if generation <= self.current().generation {
            return Ok(());
        }

        // A fence only excludes nodes of earlier generations, so it is harmless to list those that joined later.
        let members = metadata.nodes.iter().filter(|node| node.state() != NodeState::Replaced);
        let fence = Fence {
            generation,
            survivor_ids: members.map(|node| node.node_id).collect(),
        };
        self.raise(fence)
            .await
            .map_err(|error| NodeError::DataFolder(error.message))
    }

    /// Durably enters the generation of `fence`.
    ///
    /// # Errors
    /// Fails if another recovery has reached this node with the same or a later generation, or if the write fails.
    pub(crate) async fn raise(self: &Arc<Self>, fence: Fence) -> Result<(), ApiError> {
        let store = self.clone();
        blocking(move || {
            let mut current = store.current.lock();
            if fence == *current {
                return Ok(());
            }
            if fence.generation <= current.generation {
                return Err(superseded_error());
            }

            write_atomically(&store.data_dir, GENERATION_FILE, &message_with_checksum(&fence))
                .map_err(|error| ApiError::new(Reason::Internal, format!("cannot store the generation: {error}")))?;
            tracing::warn!(generation = fence.generation, "entered a new cluster generation");
            store.generation.set(fence.generation);
            *current = fence;
            Ok(())
        })
        .await
    }
}

fn write_atomically(folder: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    let temp_path = folder.join(format!("{name}.new"));
    let mut file = File::create(&temp_path)?;
    file.write_all(content)?;
    file.sync_all()?;
    std::fs::rename(temp_path, folder.join(name))?;
    File::open(folder)?.sync_all()
}

fn superseded_error() -> ApiError {
    ApiError::new(Reason::MembersChanged, "another recovery has superseded this one")
}

/// Returns whether one of two cluster IDs descends from the other. The empty ID of a new node is on every branch.
pub(super) fn are_on_same_branch(first: &str, second: &str) -> bool {
    first.is_empty() || second.is_empty() || descends_from(first, second) || descends_from(second, first)
}

/// Returns the fence that an empty node adopts, so that it does not join nodes that a recovery has declared lost.
///
/// # Errors
/// Fails if the peers belong to different clusters, or to different branches of one.
pub(super) fn fence_to_join(peers: &BTreeMap<NodeId, DiscoverResponse>) -> Result<Option<Fence>, String> {
    // On one branch, each completed recovery makes the ID longer.
    let latest = peers
        .values()
        .max_by_key(|peer| (peer.cluster_id.len(), peer.fence.as_ref().map(|fence| fence.generation)));
    let Some(latest) = latest else { return Ok(None) };

    match peers
        .values()
        .find(|peer| !are_on_same_branch(&peer.cluster_id, &latest.cluster_id))
    {
        Some(other) => Err(format!(
            "{} is in cluster {}, but {} is in cluster {}: list only the nodes of one cluster in --peers",
            latest.address, latest.cluster_id, other.address, other.cluster_id
        )),
        None => Ok(latest.fence.clone()),
    }
}

/// A node's position in the history of its cluster.
struct Position {
    cluster_id: String,
    fence: Fence,
}

/// Returns whether `peer` has entered a later recovery on the same branch that declared the node `node_id` lost.
/// `local` is the position of that node.
fn excludes(peer: &Position, node_id: NodeId, local: &Position) -> bool {
    let survivors = &peer.fence.survivor_ids;
    // The cluster ID does not list an unfinished recovery. Such a recovery can only be superseded by another one that
    // shares a survivor with it.
    let is_recovering = local.fence.generation > generation_of(&local.cluster_id);
    if is_recovering && !local.fence.survivor_ids.iter().any(|id| survivors.contains(id)) {
        return false;
    }

    descends_from(&peer.cluster_id, &local.cluster_id)
        && peer.fence.generation > local.fence.generation
        && !survivors.contains(&node_id)
}

impl Cluster {
    /// Returns whether this node has entered a generation that its metadata does not have yet. The metadata may then
    /// contradict the shard groups.
    pub(crate) fn is_recovering(&self) -> bool {
        let cluster_id = &self.metadata.current().cluster_id;
        !cluster_id.is_empty() && self.dialer.generation().get() > generation_of(cluster_id)
    }

    /// Rejects normal requests during a recovery.
    pub(crate) fn check_not_recovering(&self) -> Result<(), ApiError> {
        if self.is_recovering() {
            let message = "the cluster is being recovered: if `omma cluster recover` was interrupted, run it again";
            return Err(ApiError::new(Reason::ClusterForming, message));
        }
        Ok(())
    }

    /// Rejects a step of the recovery with `generation`, unless that recovery is still in progress.
    pub(crate) fn check_in_recovery(&self, generation: u64) -> Result<(), ApiError> {
        let is_completed = generation_of(&self.metadata.current().cluster_id) >= generation;
        if is_completed || generation != self.dialer.generation().get() {
            return Err(superseded_error());
        }
        Ok(())
    }

    /// Rejects a request whose generation header differs from this node's generation. Encoder nodes and health checks
    /// send no such header.
    pub(crate) fn check_generation(&self, header: Option<&[u8]>) -> Result<(), ApiError> {
        let Some(header) = header else { return Ok(()) };
        let requested = String::from_utf8_lossy(header);
        let generation = self.dialer.generation().get();
        if requested.parse() == Ok(generation) {
            return Ok(());
        }

        self.check_not_recovering()?;
        let message = format!(
            "the request is from generation {requested} of the cluster, but {} is in generation {generation}",
            self.config.advertise
        );
        Err(ApiError::new(Reason::ClusterForming, message))
    }
}

/// Polls the peers until one reports that the cluster was recovered without this node. Then marks the data folder, and
/// returns the error with which the node stops.
pub(crate) async fn wait_until_fenced(cluster: &Cluster) -> NodeError {
    loop {
        let mut addresses: BTreeSet<String> = cluster.config.peers.iter().cloned().collect();
        addresses.extend(cluster.metadata.current().nodes.iter().map(|node| node.address.clone()));
        addresses.remove(&cluster.config.advertise);

        let polls: FuturesUnordered<_> = addresses.iter().map(|address| is_fenced_by(cluster, address)).collect();
        if polls.any(std::future::ready).await {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL_PER_PEER * addresses.len().max(1) as u32).await;
    }

    let folder = cluster.config.flags.data_dir.clone();
    blocking(move || {
        if let Err(error) = write_atomically(&folder, FENCED_MARKER, &[]) {
            tracing::error!(%error, "cannot mark the data folder as fenced");
        }
        NodeError::Fenced { folder }
    })
    .await
}

async fn is_fenced_by(cluster: &Cluster, address: &str) -> bool {
    let metadata = cluster.metadata.current();
    let cluster_id = metadata.cluster_id.clone();
    if cluster_id.is_empty() {
        return false;
    }
    let Ok(peer) = peers::discover(&cluster.dialer, address, DiscoverRequest {}).await else {
        return false;
    };
    if metadata.nodes.iter().any(|node| node.node_id == peer.node_id) {
        cluster.addresses.set(peer.node_id, peer.address);
    }

    let local = Position {
        cluster_id,
        fence: cluster.fence.current(),
    };
    let peer = Position {
        cluster_id: peer.cluster_id,
        fence: peer.fence.unwrap_or_default(),
    };
    excludes(&peer, cluster.node_id, &local)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fence(generation: u64, survivor_id: NodeId) -> Fence {
        Fence {
            generation,
            survivor_ids: vec![survivor_id],
        }
    }

    #[tokio::test]
    async fn the_generation_is_durable_and_only_increases() {
        let dir = tempfile::tempdir().unwrap();
        let store = Arc::new(FenceStore::open(dir.path().into(), Generation::default()).unwrap());
        store.raise(fence(5, 1)).await.unwrap();
        store.raise(fence(5, 1)).await.unwrap();
        assert!(store.raise(fence(5, 2)).await.is_err());
        assert!(store.raise(fence(4, 1)).await.is_err());

        let generation = Generation::default();
        let reopened = FenceStore::open(dir.path().into(), generation.clone()).unwrap();
        assert_eq!(reopened.current(), fence(5, 1));
        assert_eq!(generation.get(), 5);
    }

    #[tokio::test]
    async fn a_damaged_generation_file_is_named_and_a_missing_one_restored() {
        let dir = tempfile::tempdir().unwrap();
        let open = || FenceStore::open(dir.path().into(), Generation::default()).map(Arc::new);
        open().unwrap().raise(fence(5, 1)).await.unwrap();

        let path = dir.path().join(GENERATION_FILE);
        let intact = std::fs::read(&path).unwrap();
        for position in 0..intact.len() {
            let mut flipped = intact.clone();
            flipped[position] ^= 1;
            for damaged in [&flipped[..], &intact[..position]] {
                std::fs::write(&path, damaged).unwrap();
                let error = open().err().unwrap().to_string();
                assert!(error.contains(&path.display().to_string()), "{error}");
            }
        }

        std::fs::remove_file(&path).unwrap();
        let node = |node_id, state: NodeState| omma_proto_internal::v1::Node {
            node_id,
            state: state.into(),
            ..Default::default()
        };
        let metadata = Metadata {
            cluster_id: "c.5".into(),
            nodes: vec![node(1, NodeState::Active), node(2, NodeState::Replaced)],
            ..Default::default()
        };
        open().unwrap().restore_from(&metadata).await.unwrap();
        assert_eq!(open().unwrap().current(), fence(5, 1));
    }

    #[test]
    fn an_empty_node_does_not_join_lost_nodes() {
        let peer = |cluster_id: &str, generation| DiscoverResponse {
            cluster_id: cluster_id.into(),
            fence: Some(fence(generation, 1)),
            ..Default::default()
        };
        let join = |other| fence_to_join(&BTreeMap::from([(1, peer("", 0)), (2, peer("c.5", 5)), (3, other)]));
        assert_eq!(join(peer("c", 9)), Ok(Some(fence(5, 1))));
        assert_eq!(join(peer("c.5.9", 9)), Ok(Some(fence(9, 1))));
        assert!(join(peer("c.9", 9)).is_err());
    }

    fn position(cluster_id: &str, generation: u64, survivor_id: NodeId) -> Position {
        Position {
            cluster_id: cluster_id.into(),
            fence: fence(generation, survivor_id),
        }
    }

    #[test]
    fn a_fence_excludes_only_lost_nodes() {
        let original = position("c", 0, 0);
        let recovered = position("c.5", 5, 1);
        assert!(excludes(&recovered, 2, &original));
        assert!(excludes(&position("c", 5, 1), 2, &original));
        assert!(excludes(&position("c.5.9", 9, 4), 1, &recovered));
        assert!(excludes(&position("c.9", 9, 1), 2, &position("c", 5, 1)));
        assert!(!excludes(&recovered, 1, &original), "a survivor that lags");
        assert!(!excludes(&recovered, 2, &recovered), "a node that joined later");
    }

    #[test]
    fn a_recovery_of_lost_nodes_excludes_no_survivor() {
        for fork in ["c", "c.55", "c.7.55"] {
            for local in ["c", "c.5"] {
                assert!(
                    !excludes(&position(fork, 55, 2), 1, &position(local, 5, 1)),
                    "{fork}, {local}"
                );
            }
        }
    }
}
