//! A fake cluster of shard nodes with fault injection. The nodes are real gRPC servers on loopback, which share
//! in-memory records and search them by brute force.
//!
//! [`Cluster`] starts the nodes and a coordinator. [`fake_node::FakeNode`] is one node; its services are in [`shard`]
//! and [`metadata`].

mod fake_node;
mod metadata;
mod shard;

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use clap::Parser;
use fake_node::FakeNode;
use omma_cluster::slot::slot_of;
use omma_common::shutdown::{Shutdown, Trigger, channel};
use omma_coordinator::{Args, run};
use omma_proto::v1 as pb;
use omma_proto_internal::v1 as node;
use omma_proto_internal::v1::metadata_service_server::MetadataServiceServer;
use omma_proto_internal::v1::shard_service_server::ShardServiceServer;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;
use tonic::transport::server::TcpIncoming;
use tower::BoxError;

pub const NODES: u64 = 3;
pub const GROUPS: u32 = 3;
pub const DIMENSION: u32 = 4;
/// The ID of each collection's only vector field.
pub const FIELD_ID: u32 = 16;

/// The injected faults and request counters of one node.
#[derive(Debug, Default)]
pub struct NodeControl {
    /// The delay before each search, get and upsert.
    pub delay: Mutex<Duration>,
    /// If set, every request fails with a bare `UNAVAILABLE` status, like a transport error.
    pub down: AtomicBool,
    /// If set, the next upsert is applied, but fails as if the connection had broken.
    pub lose_next_response: AtomicBool,
    pub searches: AtomicUsize,
    pub encodes: AtomicUsize,
    pub upserts: AtomicUsize,
    pub in_flight: AtomicUsize,
    pub max_in_flight: AtomicUsize,
}

type Records = BTreeMap<(u64, String), (Vec<f32>, BTreeMap<String, pb::AttributeValue>)>;

/// The state of the cluster. All nodes share it, so replication is instantaneous.
#[derive(Debug, Default)]
pub struct State {
    pub metadata: node::Metadata,
    /// The saved responses of the metadata group, by caller and request ID.
    pub metadata_responses: HashMap<(u64, String), pb::Collection>,
    /// The leader's node ID and term, by group.
    pub leaders: HashMap<u32, (u64, u64)>,
    pub records: HashMap<u32, Records>,
    pub applied_indexes: HashMap<u32, u64>,
    /// The group and request ID of each upsert, in order of arrival.
    pub request_ids: Vec<(u32, String)>,
    pub saved_responses: HashMap<(u32, String), Vec<pb::WriteResult>>,
    /// The group and collection UID of each dropped collection.
    pub dropped: Vec<(u32, u64)>,
    /// If set, the next `DropCollection` request adds a group to the cluster.
    pub add_group_on_drop: bool,
    /// Groups without a working replica.
    pub dead_groups: Vec<u32>,
}

#[derive(Parser)]
struct Flags {
    #[command(flatten)]
    args: Args,
}

/// A cluster of fake nodes with a coordinator.
pub struct Cluster {
    pub state: Arc<Mutex<State>>,
    pub controls: Vec<Arc<NodeControl>>,
    pub address: String,
    pub trigger: Option<Trigger>,
    pub coordinator: JoinHandle<Result<(), BoxError>>,
    /// Each node has its own runtime, so that killing it breaks its connections.
    nodes: Mutex<BTreeMap<u64, Runtime>>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.coordinator.abort();
        let nodes = std::mem::take(&mut *self.nodes.lock());
        for runtime in nodes.into_values() {
            runtime.shutdown_background();
        }
    }
}

impl Cluster {
    /// Starts three nodes and three groups. Node N leads group N, and node 1 also leads the metadata group.
    pub async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    pub async fn start_with(configure: impl FnOnce(&mut Args)) -> Self {
        let state = Arc::new(Mutex::new(State::default()));
        let mut controls = vec![];
        let mut nodes = BTreeMap::new();
        let mut addresses = vec![];
        for id in 1..=NODES {
            let fake_node = FakeNode {
                id,
                state: Arc::clone(&state),
                control: Arc::default(),
            };
            let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
            listener.set_nonblocking(true).unwrap();
            addresses.push(listener.local_addr().unwrap());
            controls.push(Arc::clone(&fake_node.control));
            let runtime = Builder::new_multi_thread()
                .worker_threads(1)
                .enable_all()
                .build()
                .unwrap();
            runtime.spawn(serve(fake_node, listener));
            nodes.insert(id, runtime);
        }
        init_metadata(&mut state.lock(), &addresses);

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let (trigger, shutdown): (Trigger, Shutdown) = channel();
        let mut args = Flags::parse_from(["", "--shard-nodes", &format!("{},{}", addresses[0], addresses[1])]).args;
        configure(&mut args);
        let coordinator = tokio::spawn(run(listener, None, args, shutdown));
        Self {
            state,
            controls,
            address,
            trigger: Some(trigger),
            coordinator,
            nodes: Mutex::new(nodes),
        }
    }

    /// Returns the fault controls and counters of node `id`.
    pub fn control(&self, id: u64) -> &NodeControl {
        &self.controls[id as usize - 1]
    }

    /// Kills node `id`: its connections break, and new ones are refused.
    pub fn kill(&self, id: u64) {
        self.nodes.lock().remove(&id).unwrap().shutdown_background();
    }

    /// Makes `id` the leader of `group`, in a later term.
    pub fn elect(&self, group: u32, id: u64) {
        let mut state = self.state.lock();
        let term = state.leaders.get(&group).map_or(0, |leader| leader.1) + 1;
        state.leaders.insert(group, (id, term));
    }

    /// Moves hash slots so that group 2 starts at slot `first`. The nodes then reject requests that use the old cluster
    /// map.
    pub fn move_slots(&self, first: u32) {
        let mut state = self.state.lock();
        let metadata = &mut state.metadata;
        metadata.groups[0].slots[0].last = first - 1;
        metadata.groups[1].slots[0].first = first;
        metadata.epoch += 1;
        metadata.version += 1;
    }

    /// Returns an image ID whose slot belongs to `group`. Different values of `n` give different IDs.
    pub fn id_in_group(&self, group: u32, n: usize) -> String {
        (0..)
            .map(|i| format!("image-{n}-{i}"))
            .find(|id| group_for_id(id) == group)
            .unwrap()
    }
}

pub fn group_for_id(id: &str) -> u32 {
    (u32::from(slot_of(id)) / 1366) + 1
}

fn init_metadata(state: &mut State, addresses: &[SocketAddr]) {
    let groups = (0..GROUPS).map(|group| node::Group {
        group_id: group + 1,
        slots: vec![node::SlotRange {
            first: group * 1366,
            last: ((group + 1) * 1366 - 1).min(4095),
        }],
        replicas: (1..=NODES).collect(),
        ..Default::default()
    });
    state.metadata = node::Metadata {
        version: 1,
        cluster_id: "cluster".into(),
        epoch: 1,
        // No upgrade is in progress, so every feature is available.
        feature_level: u32::MAX,
        nodes: (1..)
            .zip(addresses)
            .map(|(node_id, address)| node::Node {
                node_id,
                address: address.to_string(),
                zone: "z".into(),
                ..Default::default()
            })
            .collect(),
        groups: groups.collect(),
        next_collection_uid: 1,
        encoder_space: Some(pb::VectorSpace {
            id: "omma-enc-test".into(),
            dimension: DIMENSION,
        }),
        models: vec![pb::Model {
            name: "test".into(),
            vector_space: Some(pb::VectorSpace {
                id: "omma-enc-test".into(),
                dimension: DIMENSION,
            }),
            files: Vec::new(),
        }],
        ..Default::default()
    };
    state.leaders = (1..=GROUPS)
        .map(|group| (group, (u64::from(group), 1)))
        .chain([(0, (1, 1))])
        .collect();
}

async fn serve(fake_node: FakeNode, listener: std::net::TcpListener) {
    let listener = TcpListener::from_std(listener).unwrap();
    let server = tonic::transport::Server::builder()
        .add_service(ShardServiceServer::new(fake_node.clone()).max_decoding_message_size(64 << 20))
        .add_service(MetadataServiceServer::new(fake_node))
        .serve_with_incoming(TcpIncoming::from(listener));
    server.await.unwrap();
}
