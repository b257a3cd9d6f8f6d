//! Gets a model's files from other nodes, checks them, and loads the model.

use std::collections::HashSet;
use std::future::ready;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::NodeId;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::model_files;
use omma_common::tls::Dialer;
use omma_encoder::{Encoder, LoadedModel, ModelSource};
pub(super) use omma_ocr::OcrEngine;
use omma_proto::internal::v1::shard_service_client::ShardServiceClient;
use omma_proto::internal::v1::{Metadata, ReadModelFileRequest};
use omma_proto::v1::{Model, ModelFile, UploadModelFileRequest, VectorSpace};
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::sync::watch;
use tonic::transport::Channel;

use super::files::ModelFiles;
use crate::memory::{Limit, Memory};
use crate::runtime::blocking;

/// Time limits for asking a peer whether it has a file, and for a part of it.
const ASK_TIMEOUT: Duration = Duration::from_secs(3);
const PART_TIMEOUT: Duration = Duration::from_secs(30);

/// A model that is ready to run.
#[derive(Clone)]
pub(super) enum Loaded {
    Embeds(LoadedModel),
    Reads(Arc<OcrEngine>),
}

impl Loaded {
    pub(super) fn space(&self) -> VectorSpace {
        match self {
            Self::Embeds(model) => VectorSpace {
                id: model.info().space_id.clone(),
                dimension: model.info().dimension,
            },
            Self::Reads(reader) => reader.space().clone(),
        }
    }
}

/// A loaded model, and its folder of links: jobs open sessions from it later.
pub(super) struct Installed {
    pub(super) model: Loaded,
    _folder: Option<TempDir>,
    /// Its estimated memory, in bytes.
    memory: Arc<u64>,
}

/// What it takes to load models.
pub(crate) struct Loader {
    pub(crate) encoder: Encoder,
    pub(crate) files: Arc<ModelFiles>,
    /// An encoder node knows only the nodes and the models.
    pub(crate) metadata: watch::Receiver<Arc<Metadata>>,
    pub(crate) dialer: Dialer,
    pub(crate) node_id: NodeId,
    /// This node's address, for messages.
    pub(crate) address: String,
    pub(crate) memory_limit_mib: Option<u64>,
    pub(crate) node_memory: Memory,
    /// The memory of each installed model. It is locked while one is loaded, so that each finds what the others have left.
    pub(crate) memory: Mutex<Vec<Weak<u64>>>,
}

type Peer = ShardServiceClient<Channel>;

impl Loader {
    pub(super) fn current(&self) -> Arc<Metadata> {
        self.metadata.borrow().clone()
    }

    /// Gets and loads `model`.
    ///
    /// # Errors
    /// `MODEL_NOT_READY` if no peer has sent a file; `UNUSABLE_MODEL`; or those of the disk.
    pub(super) async fn install(self: Arc<Self>, model: Model) -> Result<Installed, ApiError> {
        model_files::check_files(&model.files)?;
        for file in &model.files {
            self.provide(file).await?;
        }
        blocking(move || self.load(&model))
            .await
            .map_err(|error| match error.reason {
                Reason::NoEncoder => ApiError::new(Reason::UnusableModel, error.message),
                _ => error,
            })
    }

    /// Gets `file` from a peer, unless this node has it intact.
    pub(super) async fn provide(&self, file: &ModelFile) -> Result<(), ApiError> {
        let (files, digest) = (self.files.clone(), model_files::digest("digest", &file.digest)?);
        if blocking(move || files.verify(digest)).await? {
            Ok(())
        } else {
            self.fetch(file).await
        }
    }

    fn load(&self, Model { name, files, .. }: &Model) -> Result<Installed, ApiError> {
        let folder = if files.is_empty() {
            None
        } else {
            Some(self.files.link(name, files)?)
        };
        let source = match &folder {
            Some(folder) => ModelSource::Directory(folder.path().join(name)),
            None => built_in(name)?,
        };
        let mut memory = self.memory.lock();
        memory.retain(|bytes| bytes.strong_count() > 0);
        let taken = memory
            .iter()
            .filter_map(|bytes| bytes.upgrade().map(|bytes| *bytes))
            .sum();
        let of_reader = folder
            .as_ref()
            .and_then(|folder| omma_ocr::ModelFiles::find(&folder.path().join(name)));
        let needed = of_reader.as_ref().map_or_else(
            || self.encoder.memory_needed(&source),
            |own| Ok(OcrEngine::memory_needed(own)),
        )?;
        let share = |mib: u64| (mib.saturating_mul(1 << 20) / 2).saturating_sub(taken);
        let share = self.memory_limit_mib.map(|mib| Limit {
            free: share(mib),
            cause: "half of its --memory-limit-mib",
        });
        let tightest = share.into_iter().chain(self.node_memory.tightest()).min();
        if let Some(Limit { free, cause }) = tightest.filter(|limit| needed > limit.free) {
            let (needed, free, node) = (needed.div_ceil(1 << 20), free >> 20, &self.address);
            let message = format!(
                "the model {name} needs about {needed} MiB of memory on the node {node}, and {cause} leaves {free} MiB: give \
                 the nodes more memory, drop another model, or take a smaller one"
            );
            return Err(ApiError::new(Reason::UnusableModel, message));
        }
        let model = match of_reader {
            Some(files) => Loaded::Reads(Arc::new(OcrEngine::load(self.encoder.graphs(), files)?)),
            None => Loaded::Embeds(self.encoder.load(&source)?),
        };
        let installed = Installed {
            model,
            _folder: folder,
            memory: Arc::new(needed),
        };
        memory.push(Arc::downgrade(&installed.memory));
        Ok(installed)
    }

    /// Checks that each file of `model` is on this node or on a peer that answers.
    pub(super) async fn check_available(&self, model: &Model) -> Result<(), ApiError> {
        if model.files.is_empty() {
            return built_in(&model.name).map(drop);
        }
        for (i, file) in model.files.iter().enumerate() {
            let (files, digest, size) = (
                self.files.clone(),
                model_files::digest("digest", &file.digest)?,
                file.size_bytes,
            );
            if !blocking(move || files.has(digest, size)).await && self.peers_with(file).next().await.is_none() {
                let problem = format!("({}) is on no shard node that answers: upload it again", file.path);
                return Err(ApiError::field(format!("files[{i}]"), problem));
            }
        }
        Ok(())
    }

    /// The peers that have `file`, the quickest first.
    fn peers_with(&self, file: &ModelFile) -> impl futures::Stream<Item = (String, Peer)> + Unpin + use<> {
        let metadata = self.current();
        let ask = |address: &String| {
            let channel = self.dialer.node_channel(address, PART_TIMEOUT);
            let (address, file) = (address.clone(), file.clone());
            async move {
                let mut peer = Peer::new(channel.ok()?).max_decoding_message_size(MAX_MESSAGE_BYTES);
                // Its last byte also shows that the size is right.
                let last = read(&mut peer, &file, file.size_bytes.saturating_sub(1), ASK_TIMEOUT)
                    .await
                    .ok()?;
                (last.len() as u64 == file.size_bytes.min(1)).then_some((address, peer))
            }
        };
        let others = metadata
            .nodes
            .iter()
            .filter(|node| node.node_id != self.node_id && node.address != self.address);
        others
            .map(|node| ask(&node.address))
            .collect::<FuturesUnordered<_>>()
            .filter_map(ready)
    }

    /// Copies `file` from a peer. If that one fails, the next one goes on where it has ended.
    async fn fetch(&self, file: &ModelFile) -> Result<(), ApiError> {
        let mut why = "no node that answers has it; `omma model add` hands it over again".to_owned();
        let mut asked = HashSet::new();
        // Asks anew each time: the other answers would have timed out during a long copy.
        while let Some((address, peer)) = self
            .peers_with(file)
            .filter(|(address, _)| ready(!asked.contains(address)))
            .next()
            .await
        {
            match self.copy(peer, file).await {
                Err(error) if matches!(error.reason, Reason::NodeUnreachable | Reason::InvalidArgument) => {
                    tracing::warn!(address, file = file.path, %error, "a node has not sent a file of a model");
                    why = format!("from {address}: {}", error.message);
                }
                copied => return copied,
            }
            asked.insert(address);
        }
        Err(ApiError::new(
            Reason::ModelNotReady,
            format!("cannot get its file {}: {why}", file.path),
        ))
    }

    async fn copy(&self, mut peer: Peer, file: &ModelFile) -> Result<(), ApiError> {
        let (mut offset, mut data) = (0, Bytes::new());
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
            data = read(&mut peer, file, offset, PART_TIMEOUT).await?;
            if data.is_empty() {
                return Err(ApiError::new(Reason::NodeUnreachable, "its copy ends early"));
            }
        }
    }
}

async fn read(peer: &mut Peer, file: &ModelFile, offset: u64, time: Duration) -> Result<Bytes, ApiError> {
    let (request, deadline) = (
        ReadModelFileRequest {
            digest: file.digest.clone().into(),
            offset,
        },
        Deadline::after(time),
    );
    let failed = |message: &str| ApiError::new(Reason::NodeUnreachable, message);
    let answer = deadline
        .run(
            "reading a model's file",
            peer.read_model_file(deadline.request(request)),
        )
        .await;
    let answer = answer
        .map_err(|late| failed(&late.message))?
        .map_err(|status| failed(status.message()))?;
    Ok(answer.into_inner().data)
}

fn built_in(name: &str) -> Result<ModelSource, ApiError> {
    let problem = || format!("must not be empty: there is no built-in model {name:?}");
    ModelSource::built_in(name).ok_or_else(|| ApiError::field("files", problem()))
}
