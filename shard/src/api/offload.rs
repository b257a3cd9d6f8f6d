//! The offload service, through which remote encoders (encoder nodes and other shard nodes) run models for this node.
//!
//! An encoder node is a node that runs models, but stores no data. The remote encoder is the gRPC client, so the roles
//! in `RunTasks` are reversed: this node sends tasks in the response stream, and receives results in the request
//! stream.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::{BoxStream, poll_fn};
use omma_common::error::{ApiError, Reason};
use omma_common::shutdown::Shutdown;
use omma_proto_internal::v1::offload_service_server::OffloadService;
use omma_proto_internal::v1::{
    self as internal, GetEncoderConfigRequest, GetEncoderConfigResponse, RunTasksRequest, RunTasksResponse,
};
use omma_server::serve::ConnectInfo;
use omma_server::tls::PeerRole;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tonic::{Request, Status, Streaming};

use super::errors::cluster_forming;
use super::shard_api::RpcResult;
use crate::limiters::MAX_REMOTE_ENCODERS;
use crate::node::Node;
use crate::offload::link::RemoteEncoderLink;

/// The maximum number of tasks in the send queue of one remote encoder.
const MAX_QUEUED_TASKS: usize = 512;
/// The maximum size of a message from a remote encoder. The largest one holds a detector's predictions for an image:
/// 1.2 MB for OWL-ViT B/32, and 11 MB for L/14.
pub(super) const MAX_ENCODER_MESSAGE_BYTES: usize = 12 << 20;

pub(super) struct OffloadApi {
    node: Arc<Node>,
    shutdown: Shutdown,
}

impl OffloadApi {
    pub(super) fn new(node: Arc<Node>, shutdown: Shutdown) -> Self {
        Self { node, shutdown }
    }
}

impl OffloadService for OffloadApi {
    type RunTasksStream = BoxStream<'static, Result<RunTasksResponse, Status>>;

    async fn get_encoder_config(&self, _: Request<GetEncoderConfigRequest>) -> RpcResult<GetEncoderConfigResponse> {
        let metadata = self.node.cluster.metadata.current();
        if metadata.nodes.is_empty() {
            return Err(cluster_forming().into());
        }

        // The default model comes from this node's `--model` flag. List its files, so that the encoder can download
        // them.
        let mut models = metadata.models.clone();
        if let Some(default) = models
            .iter_mut()
            .find(|model| model.vector_space == Some(self.node.cluster.default_vector_space()))
        {
            default.files = self.node.models.default_files(&self.node.config.encoder.model).await;
        }

        let id_and_address = |node: &internal::Node| internal::Node {
            node_id: node.node_id,
            address: node.address.clone(),
            ..internal::Node::default()
        };
        Ok(GetEncoderConfigResponse {
            nodes: metadata.nodes.iter().map(id_and_address).collect(),
            models,
        }
        .into())
    }

    async fn run_tasks(&self, request: Request<Streaming<RunTasksRequest>>) -> RpcResult<Self::RunTasksStream> {
        let Ok(permit) = self.node.admission.limiters.remote_encoders.clone().try_acquire_owned() else {
            let message = format!("a shard node accepts at most {MAX_REMOTE_ENCODERS} remote encoders");
            return Err(ApiError::new(Reason::Overloaded, message).into());
        };

        let peer_role = request
            .extensions()
            .get::<ConnectInfo>()
            .and_then(|info| info.peer_role);
        let node = self.node.clone();
        let shutdown = self.shutdown.clone();
        // The receiver has two users. The response stream reads tasks from it, and the future that is spawned below
        // drains it when the connection ends.
        let (tasks, task_receiver) = mpsc::channel(MAX_QUEUED_TASKS);
        let task_receiver = Arc::new(Mutex::new(task_receiver));
        let stream_receiver = task_receiver.clone();

        tokio::spawn(async move {
            // The peer's role comes from its TLS certificate. Without a role, it could be either kind of node.
            let may_be_shard_node = peer_role != Some(PeerRole::Encoder);
            let link = RemoteEncoderLink {
                models: &node.models,
                encoder_nodes: &node.inference.encoder_nodes,
                may_be_shard_node,
                tasks: tasks.clone(),
            };
            let result = tokio::select! {
                result = link.serve(request.into_inner()) => result,
                () = shutdown.wait() => Ok(()),
            };

            // Drain the queue. If the peer has stopped reading, the tasks would stay in memory until it disconnects.
            while task_receiver.lock().try_recv().is_ok() {}
            if let Err(error) = result {
                let _ = tasks.try_send(Err(error));
            }
            drop(permit);
        });
        Ok(poll_fn(move |context| stream_receiver.lock().poll_recv(context))
            .boxed()
            .into())
    }
}
