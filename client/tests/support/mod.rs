//! A server of the public API within the test process. It keeps images in memory, searches them exactly, and can inject
//! faults.

// Each test binary uses a part of it.
#![allow(dead_code, unused_imports, unreachable_pub, clippy::unwrap_used, clippy::expect_used)]

mod cluster_service;
mod model_service;
mod services;
mod store;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};

use omma_proto::v1::cluster_service_server::ClusterServiceServer;
use omma_proto::v1::collection_service_server::CollectionServiceServer;
use omma_proto::v1::image_service_server::ImageServiceServer;
use omma_proto::v1::model_service_server::ModelServiceServer;
use omma_proto::v1::search_service_server::SearchServiceServer;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tonic::transport::server::TcpIncoming;

pub use store::{DIMENSION, Store, embed};

/// Faults to inject, and what the server has seen.
#[derive(Debug, Default)]
pub struct Faults {
    /// Break the ingest stream after this many answers, once for each entry.
    pub break_stream_after: Vec<usize>,
    /// When a stream breaks, store the next image without an answer.
    pub lose_answers: bool,
    /// Refuse each image this many times with OVERLOADED before it is stored.
    pub overloaded: u32,
    /// Answer this many calls with GROUP_UNAVAILABLE.
    pub unavailable_calls: u32,
    /// In this many answers of UpsertImages, call the outcome of the last image unknown, although it is stored.
    pub unknown_outcomes: u32,
    /// Refuse every image with DISK_FULL.
    pub disk_full: bool,
    /// Never answer ingested images.
    pub silent: bool,
    /// Take this many more ingested images. Then leave the stream open without reading it.
    pub stall_after: Option<usize>,
    /// Another client stores these images just before the next ingest or delete.
    pub meanwhile: Vec<omma_proto::v1::NewImage>,
}

/// State that the services share.
#[derive(Debug, Default)]
pub struct State {
    pub store: Store,
    pub faults: Faults,
    /// (image id, request id) of each ingested image, in order of arrival.
    pub arrivals: Vec<(String, String)>,
    /// How often each image has arrived.
    pub tries: HashMap<String, u32>,
    /// A stream has met `stall_after`.
    pub has_stalled: bool,
    /// Ids of batch_get_images.
    pub looked_up: usize,
    /// Ingest streams that began.
    pub streams_opened: usize,
    /// Ingest streams whose client still listened after its last image.
    pub streams_finished: usize,
    /// `grpc-timeout` of the last search.
    pub last_timeout: Option<String>,
    /// The node that is being drained, and whether it is drained.
    pub draining: Option<(u64, bool)>,
    pub moves_paused: bool,
    pub slot_moves: Vec<omma_proto::v1::SlotMove>,
    /// What has arrived of each file of a model, by its digest.
    pub model_files: HashMap<Vec<u8>, Vec<u8>>,
    /// Bytes of such files in all requests.
    pub uploaded_bytes: usize,
}

impl State {
    /// Counts an ingested image, and returns whether its stream stalls instead of taking it.
    fn stalls(&mut self) -> bool {
        self.has_stalled = self.faults.stall_after == Some(0);
        self.faults.stall_after = self.faults.stall_after.map(|left| left.saturating_sub(1));
        self.has_stalled
    }
}

/// Locked only briefly, and never across an await.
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
        let most = omma_common::limits::MAX_MESSAGE_BYTES;
        let server = tonic::transport::Server::builder()
            .add_service(CollectionServiceServer::new(state.clone()))
            .add_service(ImageServiceServer::new(state.clone()).max_decoding_message_size(most))
            .add_service(SearchServiceServer::new(state.clone()).max_decoding_message_size(most))
            .add_service(ClusterServiceServer::new(state.clone()))
            .add_service(ModelServiceServer::new(state.clone()))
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
