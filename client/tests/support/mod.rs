//! An in-process fake of the public API. It keeps images in memory, searches them exactly, and can inject faults.
//!
//! *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups.

// Each test binary uses only part of this module.
#![allow(dead_code, unused_imports, unreachable_pub, clippy::unwrap_used, clippy::expect_used)]

mod cluster_service;
mod model_service;
mod services;
mod store;
mod subscription_service;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};

use omma_common::error::Reason;
use omma_proto::v1::cluster_service_server::ClusterServiceServer;
use omma_proto::v1::collection_service_server::CollectionServiceServer;
use omma_proto::v1::image_service_server::ImageServiceServer;
use omma_proto::v1::model_service_server::ModelServiceServer;
use omma_proto::v1::search_service_server::SearchServiceServer;
use omma_proto::v1::subscription_service_server::SubscriptionServiceServer;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tonic::transport::server::TcpIncoming;

pub use store::{DIMENSION, Store, embed};

/// The faults that the server injects.
#[derive(Debug, Default)]
pub struct Faults {
    /// For each entry, break one ingest stream after that number of responses.
    pub break_stream_after: Vec<usize>,
    /// Reject each image this many times with `OVERLOADED` before storing it.
    pub overloaded: u32,
    /// Reject this many requests with `GROUP_UNAVAILABLE`.
    pub unavailable_calls: u32,
    /// Reject every `GetCollection` request with this reason.
    pub get_collection_error: Option<Reason>,
    /// In this many `UpsertImages` responses, report `OUTCOME_UNKNOWN` for the last image, although it was stored.
    pub unknown_outcomes: u32,
    /// Reject every image with `DISK_FULL`.
    pub disk_full: bool,
    /// Never respond on ingest streams.
    pub silent: bool,
    /// Accept this many more ingested images, and then stop reading the stream without closing it.
    pub stall_after: Option<usize>,
    /// Images to store just before the next ingest, update or delete, to simulate another client.
    pub concurrent_writes: Vec<omma_proto::v1::NewImage>,
}

/// State that the services share.
#[derive(Debug, Default)]
pub struct State {
    pub store: Store,
    pub faults: Faults,
    /// The image ID and request ID of each ingested image, in order of arrival.
    pub arrivals: Vec<(String, String)>,
    /// The number of times that each image has been sent.
    pub attempts: HashMap<String, u32>,
    /// Whether a stream has reached `stall_after`.
    pub has_stalled: bool,
    /// The total number of IDs in `BatchGetImages` requests.
    pub lookup_count: usize,
    pub streams_opened: usize,
    /// The number of ingest streams that the client closed gracefully.
    pub streams_finished: usize,
    /// The `grpc-timeout` of the last search, or the message timeout of the last ingest stream.
    pub last_timeout: Option<String>,
    /// The node that is being drained, and whether it is drained.
    pub draining: Option<(u64, bool)>,
    pub moves_paused: bool,
    pub slot_moves: Vec<omma_proto::v1::SlotMove>,
    /// The bytes received so far for each model file, keyed by its digest.
    pub model_files: HashMap<Vec<u8>, Vec<u8>>,
    /// The total number of bytes in all accepted upload requests.
    pub uploaded_bytes: usize,
}

impl State {
    /// Counts an ingested image toward `stall_after`, and returns whether the stream should stall.
    fn check_stall(&mut self) -> bool {
        self.has_stalled = self.faults.stall_after == Some(0);
        self.faults.stall_after = self.faults.stall_after.map(|remaining| remaining.saturating_sub(1));
        self.has_stalled
    }
}

/// A handle to the server's state, which implements all services. Never hold its lock across an await.
#[derive(Debug, Clone, Default)]
pub struct Shared(Arc<Mutex<State>>);

impl Shared {
    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }
}

/// A running server. It stops when dropped.
pub struct FakeServer {
    pub address: SocketAddr,
    pub state: Shared,
    task: JoinHandle<()>,
}

impl FakeServer {
    /// Starts the server on a free port.
    pub async fn start(faults: Faults) -> Self {
        let state = Shared::default();
        state.lock().faults = faults;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let max_bytes = omma_common::limits::MAX_MESSAGE_BYTES;
        let server = tonic::transport::Server::builder()
            .add_service(CollectionServiceServer::new(state.clone()))
            .add_service(ImageServiceServer::new(state.clone()).max_decoding_message_size(max_bytes))
            .add_service(SearchServiceServer::new(state.clone()).max_decoding_message_size(max_bytes))
            .add_service(ClusterServiceServer::new(state.clone()))
            .add_service(ModelServiceServer::new(state.clone()))
            .add_service(SubscriptionServiceServer::new(state.clone()))
            .serve_with_incoming(TcpIncoming::from(listener));
        let task = tokio::spawn(async move { server.await.unwrap() });
        Self { address, state, task }
    }

    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }
}

impl Drop for FakeServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}
