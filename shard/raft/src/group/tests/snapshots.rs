//! Tests of snapshot transfers over connections that break, and to followers of an earlier version.

use std::sync::atomic::{AtomicUsize, Ordering};

use omma_proto_internal::v1::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::{Request, Response, Status, Streaming};

use super::{
    Arc, Cluster, GROUP, JoinHandle, RaftApi, RaftService, RaftServiceServer, RaftTimings, TcpListener, wait_until,
};
use crate::LogIndex;
use crate::disk_space::DiskSpace;

const COMMAND_BYTES: usize = 128 << 10;
const COMMAND_COUNT: usize = 64;
const SNAPSHOT_BYTES: usize = COMMAND_BYTES * COMMAND_COUNT;
const LEADER: u64 = 1;
const FOLLOWER: u64 = 2;

/// Starts a leader whose log is purged, and a follower that is not a member yet.
async fn start_nodes() -> Cluster {
    let mut cluster = Cluster::new(1, RaftTimings::default()).await;
    let mut last_index = LogIndex::ZERO;
    for _ in 0..COMMAND_COUNT {
        cluster.propose(&"x".repeat(COMMAND_BYTES)).await;
        last_index = cluster.replica(LEADER).status().applied_index;
    }
    while !cluster.nodes[&LEADER]
        .host
        .advance_purge(GROUP, last_index)
        .await
        .unwrap()
    {
        tokio::time::sleep(super::POLL_INTERVAL).await;
    }
    cluster.start(FOLLOWER).await;
    cluster
}

/// Adds the follower, and waits until it has installed one snapshot and caught up.
async fn add_follower(cluster: &Cluster) {
    cluster.add_learner(LEADER, FOLLOWER).await;
    assert_eq!(cluster.wait_for_convergence().await.len(), COMMAND_COUNT);
    let has_matched = || {
        let replication = cluster.replica(LEADER).metrics().replication.unwrap();
        replication[&FOLLOWER].is_some()
    };
    wait_until("the leader knows of the installation", has_matched).await;
    assert_eq!(cluster.nodes[&FOLLOWER].state.installed_snapshots(), 1);
}

/// Makes a new listener the follower's address. Returns it with the previous address.
async fn intercept(cluster: &Cluster) -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = cluster.addresses.get(FOLLOWER).unwrap();
    cluster
        .addresses
        .set(FOLLOWER, listener.local_addr().unwrap().to_string());
    (listener, address)
}

/// A proxy in front of the follower.
struct Proxy {
    forwarded_bytes: Arc<AtomicUsize>,
    connections: Arc<parking_lot::Mutex<Vec<JoinHandle<()>>>>,
    _listener: JoinHandle<()>,
}

impl Proxy {
    /// Starts a proxy that breaks each connection after `max_bytes` from the leader.
    async fn start(cluster: &Cluster, max_bytes: usize) -> Self {
        let (listener, address) = intercept(cluster).await;
        let forwarded_bytes = Arc::<AtomicUsize>::default();
        let connections = Arc::<parking_lot::Mutex<Vec<_>>>::default();
        let accept = {
            let forwarded_bytes = forwarded_bytes.clone();
            let connections = connections.clone();
            async move {
                while let Ok((leader, _)) = listener.accept().await {
                    let follower = TcpStream::connect(&address).await.unwrap();
                    let task = tokio::spawn(forward(leader, follower, max_bytes, forwarded_bytes.clone()));
                    connections.lock().push(task);
                }
            }
        };
        Self {
            forwarded_bytes,
            connections,
            _listener: tokio::spawn(accept),
        }
    }

    fn break_connections(&self) {
        for connection in self.connections.lock().drain(..) {
            connection.abort();
        }
    }
}

async fn forward(mut leader: TcpStream, mut follower: TcpStream, max_bytes: usize, forwarded_bytes: Arc<AtomicUsize>) {
    let (from_leader, mut to_leader) = leader.split();
    let (mut from_follower, mut to_follower) = follower.split();
    let requests = async {
        let mut from_leader = from_leader.take(max_bytes as u64);
        let mut buffer = vec![0; 64 << 10];
        while let Ok(count @ 1..) = from_leader.read(&mut buffer).await
            && to_follower.write_all(&buffer[..count]).await.is_ok()
        {
            forwarded_bytes.fetch_add(count, Ordering::Relaxed);
        }
    };
    tokio::select! {
        () = requests => {}
        _ = tokio::io::copy(&mut from_follower, &mut to_leader) => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_arrives_although_no_connection_lasts_long_enough() {
    let cluster = start_nodes().await;
    let proxy = Proxy::start(&cluster, SNAPSHOT_BYTES / 3).await;
    add_follower(&cluster).await;

    assert!(proxy.connections.lock().len() > 3);
    assert_eq!(
        *cluster.nodes[&FOLLOWER].state.received_derived_chunks.lock(),
        ["derived"]
    );
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_is_not_sent_again_if_the_connection_breaks_during_its_installation() {
    let cluster = start_nodes().await;
    let proxy = Proxy::start(&cluster, usize::MAX).await;
    cluster.storage[&FOLLOWER]
        .disk
        .install_delay_ms
        .store(1_000, Ordering::Relaxed);

    let break_during_installation = async {
        let is_installing = || !cluster.nodes[&FOLLOWER].state.received_derived_chunks.lock().is_empty();
        wait_until("the installation begins", is_installing).await;
        proxy.break_connections();
    };
    tokio::join!(add_follower(&cluster), break_during_installation);

    assert!(proxy.forwarded_bytes.load(Ordering::Relaxed) < SNAPSHOT_BYTES * 3 / 2);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_accepts_no_new_snapshot_while_the_last_one_would_not_fit() {
    let mut cluster = start_nodes().await;
    cluster.kill(FOLLOWER).await;
    cluster.disk_space = DiskSpace::with_free(1000, 1000);
    cluster.start(FOLLOWER).await;
    let api = RaftApi(cluster.nodes[&FOLLOWER].host.clone());
    let offer = || {
        api.offer_snapshot(Request::new(SnapshotHeader {
            group_id: GROUP,
            to: FOLLOWER,
            transfer_id: 1,
            ..Default::default()
        }))
    };
    offer().await.unwrap();

    cluster.add_learner(LEADER, FOLLOWER).await;
    let is_disk_full = |status: Status| status.code() == tonic::Code::ResourceExhausted;
    let rejection = async {
        while !offer().await.is_err_and(is_disk_full) {
            tokio::time::sleep(super::POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(super::TEST_TIMEOUT, rejection).await.unwrap();
    cluster.shutdown().await;
}

/// A follower that responds to offers like a version without them.
struct EarlierVersion {
    api: RaftApi,
    rejection: tonic::Code,
}

type RpcResult<T> = Result<Response<T>, Status>;

impl RaftService for EarlierVersion {
    type StreamAppendStream = <RaftApi as RaftService>::StreamAppendStream;

    async fn offer_snapshot(&self, _: Request<SnapshotHeader>) -> RpcResult<OfferSnapshotResponse> {
        Err(Status::new(self.rejection, "unknown RPC"))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<InstallSnapshotRequest>>,
    ) -> RpcResult<InstallSnapshotResponse> {
        self.api.install_snapshot(request).await
    }

    async fn get_read_index(&self, request: Request<GetReadIndexRequest>) -> RpcResult<GetReadIndexResponse> {
        self.api.get_read_index(request).await
    }

    async fn vote(&self, request: Request<VoteRequest>) -> RpcResult<VoteResponse> {
        self.api.vote(request).await
    }

    async fn append(&self, request: Request<AppendRequest>) -> RpcResult<AppendResponse> {
        self.api.append(request).await
    }

    async fn stream_append(&self, request: Request<Streaming<AppendRequest>>) -> RpcResult<Self::StreamAppendStream> {
        self.api.stream_append(request).await
    }

    async fn transfer_leader(&self, request: Request<TransferLeaderRequest>) -> RpcResult<TransferLeaderResponse> {
        self.api.transfer_leader(request).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_of_an_earlier_version_gets_no_derived_data() {
    for rejection in [tonic::Code::Unimplemented, tonic::Code::PermissionDenied] {
        let cluster = start_nodes().await;
        let (listener, _) = intercept(&cluster).await;
        let api = RaftApi(cluster.nodes[&FOLLOWER].host.clone());
        let server = tonic::transport::Server::builder()
            .add_service(RaftServiceServer::new(EarlierVersion { api, rejection }))
            .serve_with_incoming(tokio_stream::wrappers::TcpListenerStream::new(listener));
        let server = tokio::spawn(server);

        add_follower(&cluster).await;
        assert!(cluster.nodes[&FOLLOWER].state.received_derived_chunks.lock().is_empty());
        server.abort();
        cluster.shutdown().await;
    }
}
