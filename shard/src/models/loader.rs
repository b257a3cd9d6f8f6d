//! Downloads a model's files from other nodes, verifies them, and loads the model if enough memory is free.

use std::collections::HashSet;
use std::future::ready;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use omma_cluster::model_files;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::NodeId;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_encoder::{Encoder, LoadedModel, ModelSource};
use omma_engine::memory::{Headroom, MemoryMonitor};
pub(super) use omma_ocr::OcrEngine;
use omma_proto::v1::{Model, ModelFile, UploadModelFileRequest, VectorSpace};
use omma_proto_internal::v1::shard_service_client::ShardServiceClient;
use omma_proto_internal::v1::{Metadata, ReadModelFileRequest};
use omma_server::rpc::PeerDialer;
use omma_server::threads::blocking;
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::sync::watch;
use tonic::transport::Channel;

use super::files::ModelFiles;

/// The timeout for checking whether a peer has a file.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout for downloading one part of a file.
const PART_TIMEOUT: Duration = Duration::from_secs(30);
const MIB: u64 = 1 << 20;

/// A model that is ready to run.
#[derive(Clone)]
pub(super) enum RunnableModel {
    /// A model that embeds images, or a detector, which embeds the objects in them.
    Embedding(LoadedModel),
    Ocr(Arc<OcrEngine>),
}

impl RunnableModel {
    pub(super) fn space(&self) -> VectorSpace {
        match self {
            Self::Embedding(model) => VectorSpace {
                id: model.info().space_id.clone(),
                dimension: model.info().dimension,
            },
            Self::Ocr(engine) => engine.space().clone(),
        }
    }
}

/// A loaded model, with the resources that must live as long as it does.
pub(super) struct InstalledModel {
    pub(super) model: RunnableModel,
    /// The directory of symlinks to the files. Background jobs open more inference sessions from it later.
    _directory: Option<TempDir>,
    /// The model's estimated memory in bytes. [`Loader::memory_reservations`] holds a weak reference to this value, so
    /// dropping the model releases its reservation.
    memory_bytes: Arc<u64>,
}

/// Downloads and loads models.
pub(crate) struct Loader {
    pub(crate) encoder: Encoder,
    pub(crate) files: Arc<ModelFiles>,
    /// The cluster metadata. On an encoder node, which runs models but stores no images, it has only nodes and models.
    pub(crate) metadata: watch::Receiver<Arc<Metadata>>,
    pub(crate) dialer: PeerDialer,
    pub(crate) node_id: NodeId,
    /// This node's address, for error messages.
    pub(crate) address: String,
    pub(crate) memory_limit_mib: Option<u64>,
    pub(crate) node_memory: MemoryMonitor,
    /// The estimated bytes of each installed model. The lock is held during a load, so that concurrent loads cannot
    /// claim the same free memory.
    pub(crate) memory_reservations: Mutex<Vec<Weak<u64>>>,
}

type Peer = ShardServiceClient<Channel>;

impl Loader {
    pub(super) fn current_metadata(&self) -> Arc<Metadata> {
        self.metadata.borrow().clone()
    }

    /// Downloads the missing files of `model`, and loads it.
    ///
    /// # Errors
    /// `MODEL_NOT_READY` if no peer has sent a file, and `UNUSABLE_MODEL` if the model cannot be loaded or needs too
    /// much memory. Also fails if the list of files is invalid, or on a disk error.
    pub(super) async fn install(self: Arc<Self>, model: Model) -> Result<InstalledModel, ApiError> {
        model_files::check_files(&model.files)?;
        for file in &model.files {
            self.ensure_local(file).await?;
        }

        blocking(move || self.load(&model))
            .await
            .map_err(|error| match error.reason {
                Reason::NoEncoder => ApiError::new(Reason::UnusableModel, error.message),
                _ => error,
            })
    }

    /// Downloads `file` from a peer, unless this node has an intact copy.
    ///
    /// # Errors
    /// `MODEL_NOT_READY` if no peer has sent the file. Also fails if the digest is malformed, or on a disk error.
    pub(super) async fn ensure_local(&self, file: &ModelFile) -> Result<(), ApiError> {
        let files = self.files.clone();
        let digest = model_files::parse_digest("digest", &file.digest)?;
        let is_intact = blocking(move || files.verify(digest)).await?;
        if is_intact {
            return Ok(());
        }
        self.download(file).await
    }

    /// Loads a model whose files are on this node. A model without files is built in. Performs blocking I/O.
    fn load(&self, Model { name, files, .. }: &Model) -> Result<InstalledModel, ApiError> {
        let directory = if files.is_empty() {
            None
        } else {
            Some(self.files.create_model_directory(name, files)?)
        };
        let source = match &directory {
            Some(directory) => ModelSource::Directory(directory.path().join(name)),
            None => built_in(name)?,
        };

        let mut reservations = self.memory_reservations.lock();
        reservations.retain(|bytes| bytes.strong_count() > 0);
        let reserved_bytes = reservations.iter().filter_map(Weak::upgrade).map(|bytes| *bytes).sum();
        let ocr_files = directory
            .as_ref()
            .and_then(|directory| omma_ocr::ModelFiles::find(&directory.path().join(name)));
        let needed_bytes = match &ocr_files {
            Some(ocr_files) => OcrEngine::memory_needed(ocr_files),
            None => self.encoder.memory_needed(&source)?,
        };
        self.check_memory(name, needed_bytes, reserved_bytes)?;

        let model = match ocr_files {
            Some(files) => RunnableModel::Ocr(Arc::new(OcrEngine::load(self.encoder.graph_loader(), files)?)),
            None => RunnableModel::Embedding(self.encoder.load(&source)?),
        };
        let installed = InstalledModel {
            model,
            _directory: directory,
            memory_bytes: Arc::new(needed_bytes),
        };
        reservations.push(Arc::downgrade(&installed.memory_bytes));
        Ok(installed)
    }

    /// Checks that a model fits into the node's free memory, and that together with the `reserved_bytes` of the
    /// installed models it fits into half of `--memory-limit-mib`.
    fn check_memory(&self, name: &str, needed_bytes: u64, reserved_bytes: u64) -> Result<(), ApiError> {
        let budget = self.memory_limit_mib.map(|limit_mib| Headroom {
            free: (limit_mib.saturating_mul(MIB) / 2).saturating_sub(reserved_bytes),
            cause: "half of its --memory-limit-mib",
        });
        let smallest_headroom = [budget, self.node_memory.min_headroom()].into_iter().flatten().min();
        let Some(Headroom { free, cause }) = smallest_headroom.filter(|limit| needed_bytes > limit.free) else {
            return Ok(());
        };

        let needed_mib = needed_bytes.div_ceil(MIB);
        let free_mib = free / MIB;
        let node = &self.address;
        let message = format!(
            "the model {name} needs about {needed_mib} MiB of memory on the node {node}, and {cause} leaves {free_mib} MiB: \
             give the nodes more memory, drop another model, or take a smaller one"
        );
        Err(ApiError::new(Reason::UnusableModel, message))
    }

    /// Checks that `model` is built in, or that each of its files is on this node or on a reachable peer.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if a file is missing, or if a model without files is not built in.
    pub(super) async fn check_available(&self, model: &Model) -> Result<(), ApiError> {
        if model.files.is_empty() {
            built_in(&model.name)?;
            return Ok(());
        }

        for (index, file) in model.files.iter().enumerate() {
            let files = self.files.clone();
            let digest = model_files::parse_digest("digest", &file.digest)?;
            let size = file.size_bytes;
            let is_local = blocking(move || files.contains(digest, size)).await;
            if !is_local && self.peers_with(file).next().await.is_none() {
                let problem = format!("({}) is not on any reachable shard node: upload it again", file.path);
                return Err(ApiError::invalid_field(format!("files[{index}]"), problem));
            }
        }
        Ok(())
    }

    /// Probes all peers concurrently, and yields the address and a client of each that has `file`, the fastest first.
    fn peers_with(&self, file: &ModelFile) -> impl futures::Stream<Item = (String, Peer)> + Unpin + use<> {
        let metadata = self.current_metadata();
        let probe = |address: &String| {
            let channel = self.dialer.node_channel(address, PART_TIMEOUT);
            let address = address.clone();
            let file = file.clone();
            async move {
                let mut peer = Peer::new(channel.ok()?).max_decoding_message_size(MAX_MESSAGE_BYTES);
                // Read from the offset of the last byte. A copy of the right size returns exactly one byte, or no bytes
                // if the file is empty.
                let last_offset = file.size_bytes.saturating_sub(1);
                let tail = read_part(&mut peer, &file, last_offset, PROBE_TIMEOUT).await.ok()?;
                let has_expected_size = tail.len() as u64 == file.size_bytes.min(1);
                has_expected_size.then_some((address, peer))
            }
        };

        let peers = metadata
            .nodes
            .iter()
            .filter(|node| node.node_id != self.node_id && node.address != self.address);
        peers
            .map(|node| probe(&node.address))
            .collect::<FuturesUnordered<_>>()
            .filter_map(ready)
    }

    /// Downloads `file` from a peer. If that peer fails, the download resumes from the next one.
    async fn download(&self, file: &ModelFile) -> Result<(), ApiError> {
        let mut last_failure = "no reachable node has it; upload it again with `omma model add`".to_owned();
        let mut tried_addresses = HashSet::new();
        // Probe the peers anew for each attempt, because pending probes would time out during a long download.
        while let Some((address, peer)) = self
            .peers_with(file)
            .filter(|(address, _)| ready(!tried_addresses.contains(address)))
            .next()
            .await
        {
            match self.download_from(peer, file).await {
                Err(error) if matches!(error.reason, Reason::NodeUnreachable | Reason::InvalidArgument) => {
                    tracing::warn!(address, file = file.path, %error, "a node has not sent a file of a model");
                    last_failure = format!("from {address}: {}", error.message);
                }
                result => return result,
            }
            tried_addresses.insert(address);
        }

        let message = format!("cannot get its file {}: {last_failure}", file.path);
        Err(ApiError::new(Reason::ModelNotReady, message))
    }

    async fn download_from(&self, mut peer: Peer, file: &ModelFile) -> Result<(), ApiError> {
        // Start by storing an empty part: `store` returns how many bytes this node has, which is where to resume.
        let mut offset = 0;
        let mut data = Bytes::new();
        loop {
            let part = UploadModelFileRequest {
                digest: file.digest.clone(),
                size_bytes: file.size_bytes,
                offset,
                data: data.into(),
            };
            let files = self.files.clone();
            offset = blocking(move || files.store(&part)).await?;
            if offset == file.size_bytes {
                return Ok(());
            }

            data = read_part(&mut peer, file, offset, PART_TIMEOUT).await?;
            if data.is_empty() {
                return Err(ApiError::new(Reason::NodeUnreachable, "its copy ends early"));
            }
        }
    }
}

/// Reads the part of `file` that starts at `offset` from a peer. Every failure is reported as `NODE_UNREACHABLE`.
async fn read_part(peer: &mut Peer, file: &ModelFile, offset: u64, timeout: Duration) -> Result<Bytes, ApiError> {
    let request = ReadModelFileRequest {
        digest: file.digest.clone().into(),
        offset,
    };
    let deadline = Deadline::after(timeout);
    let unreachable = |message: &str| ApiError::new(Reason::NodeUnreachable, message);

    let rpc = peer.read_model_file(deadline.wrap_request(request));
    let response = deadline
        .run("reading a model's file", rpc)
        .await
        .map_err(|timeout| unreachable(&timeout.message))?
        .map_err(|status| unreachable(status.message()))?;
    Ok(response.into_inner().data)
}

fn built_in(name: &str) -> Result<ModelSource, ApiError> {
    let problem = || format!("must not be empty: there is no built-in model {name:?}");
    ModelSource::built_in(name).ok_or_else(|| ApiError::invalid_field("files", problem()))
}
