//! Serves the helpers of this node: encoder nodes, and other shard nodes.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::{BoxStream, poll_fn};
use omma_common::error::{ApiError, Reason};
use omma_common::serve::ConnectInfo;
use omma_common::shutdown::Shutdown;
use omma_common::tls::PeerKind;
use omma_proto::internal::v1::offload_service_server::OffloadService;
use omma_proto::internal::v1::{
    self as internal, GetEncoderConfigRequest, GetEncoderConfigResponse, RunTasksRequest, RunTasksResponse,
};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc};
use tonic::{Request, Status, Streaming};

use super::errors::cluster_forming;
use super::shard_api::RpcResult;
use crate::node::Node;
use crate::offload::link::Link;

/// Most helpers of one node.
const MAX_HELPERS: usize = 512;
/// Most pictures that wait to be sent to one.
const MAX_UNSENT: usize = 512;
/// Largest message of a helper: an embedding, or the state of all its models.
pub(super) const MAX_HELPER_BYTES: usize = 64 << 10;

pub(super) struct OffloadApi {
    node: Arc<Node>,
    shutdown: Shutdown,
    places: Arc<Semaphore>,
}

impl OffloadApi {
    pub(super) fn new(node: Arc<Node>, shutdown: Shutdown) -> Self {
        Self {
            node,
            shutdown,
            places: Arc::new(Semaphore::new(MAX_HELPERS)),
        }
    }
}

#[tonic::async_trait]
impl OffloadService for OffloadApi {
    type HelpStream = BoxStream<'static, Result<RunTasksResponse, Status>>;

    async fn get_encoder_config(&self, _: Request<GetEncoderConfigRequest>) -> RpcResult<GetEncoderConfigResponse> {
        let metadata = self.node.metadata.current();
        if metadata.nodes.is_empty() {
            return Err(cluster_forming().into());
        }
        let mut models = metadata.models.clone();
        if let Some(default) = models
            .iter_mut()
            .find(|model| model.vector_space == Some(self.node.encoder_space()))
        {
            default.files = self.node.models.default_files(&self.node.config.encoder.model).await;
        }
        let outline = |node: &internal::Node| internal::Node {
            node_id: node.node_id,
            address: node.address.clone(),
            ..internal::Node::default()
        };
        Ok(GetEncoderConfigResponse {
            nodes: metadata.nodes.iter().map(outline).collect(),
            models,
        }
        .into())
    }

    async fn help(&self, request: Request<Streaming<RunTasksRequest>>) -> RpcResult<Self::HelpStream> {
        let full = |_| ApiError::new(Reason::Overloaded, format!("a shard node takes {MAX_HELPERS} helpers"));
        let place = self.places.clone().try_acquire_owned().map_err(full)?;
        let kind = request.extensions().get::<ConnectInfo>().and_then(|info| info.kind);
        let node = self.node.clone();
        let shutdown = self.shutdown.clone();
        let (tasks, unsent) = mpsc::channel(MAX_UNSENT);
        let unsent = Arc::new(Mutex::new(unsent));
        let to_send = unsent.clone();
        tokio::spawn(async move {
            let Node {
                models, encoder_nodes, ..
            } = &*node;
            let may_be_shard_node = kind != Some(PeerKind::Encoder);
            let link = Link {
                models,
                encoder_nodes,
                may_be_shard_node,
                tasks: tasks.clone(),
            };
            let served = tokio::select! {
                served = link.serve(request.into_inner()) => served,
                () = shutdown.begun() => Ok(()),
            };
            // A helper that does not read would keep them for as long as its connection.
            while unsent.lock().try_recv().is_ok() {}
            drop((served.map_err(|error| tasks.try_send(Err(error)).is_ok()), place));
        });
        Ok(poll_fn(move |context| to_send.lock().poll_recv(context)).boxed().into())
    }
}
