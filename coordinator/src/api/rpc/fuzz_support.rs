//! Runs handlers for the fuzzer, in a coordinator without any shard nodes.

use std::sync::{Arc, LazyLock};

use omma_common::error::{ApiError, Reason};
use omma_common::source;
use omma_nodes::cluster_map::{ClusterCache, Collection};
use omma_nodes::node_client::NodePool;
use omma_proto::v1 as pb;
use omma_server::rpc::PeerDialer;
use omma_validate::Limits;
use prost::Message;
use tokio::runtime::{Builder, Runtime};
use tonic::Request;

use crate::access::{AdmittedRequest, Authenticator, Caller, ClientId, RequestMemory};
use crate::config::AccessArgs;
use crate::context::{Context, Coordinator};

pub(crate) type ValidationResult = Result<(), ApiError>;

/// Decodes a request message, and passes it to the handler of its RPC.
pub(crate) type Handler = Box<dyn Fn(&[u8]) -> ValidationResult + Send + Sync>;

/// Wraps an RPC handler, so that the fuzzer can call it with raw bytes.
pub(crate) fn handler<M: Message + Default + 'static, T, F>(handler: fn(Context, M) -> F) -> Handler
where
    F: Future<Output = Result<T, ApiError>> + 'static,
{
    Box::new(move |bytes| decode_and_run(bytes, handler))
}

/// Wraps an RPC handler that also takes a collection. The handler always gets [`sample_collection`].
pub(crate) fn wrap_collection_handler<M, T, F>(handler: fn(Context, Arc<Collection>, Arc<M>) -> F) -> Handler
where
    M: Message + Default + 'static,
    F: Future<Output = Result<T, ApiError>> + 'static,
{
    Box::new(move |bytes| {
        decode_and_run(bytes, |context, message| {
            handler(context, sample_collection(), Arc::new(message))
        })
    })
}

/// Runs `handler`, and returns its validation error, if any. Two failures are expected and ignored: that there is no
/// cluster, and that `bytes` cannot be decoded, in which case tonic would never call the handler.
fn decode_and_run<M, T, F>(bytes: &[u8], handler: impl FnOnce(Context, M) -> F) -> ValidationResult
where
    M: Message + Default,
    F: Future<Output = Result<T, ApiError>>,
{
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
        Builder::new_current_thread()
            .enable_time()
            .build()
            .unwrap_or_else(|error| panic!("no runtime: {error}"))
    });

    let Ok(message) = M::decode(bytes) else { return Ok(()) };
    match RUNTIME.block_on(async { handler(context()?, message).await }) {
        Err(error) if error.reason != Reason::ClusterForming => Err(error),
        _ => Ok(()),
    }
}

/// Returns a coordinator without shard nodes, so that handlers fail right after their validation.
pub(crate) fn coordinator() -> Arc<Coordinator> {
    let cluster = ClusterCache::new(vec![], NodePool::new(PeerDialer::default()));
    let authenticator = Authenticator::new(&AccessArgs::default()).unwrap_or_else(|error| panic!("{error}"));
    let (_, shutdown) = omma_common::shutdown::channel();
    Arc::new(Coordinator::new(cluster, Limits::default(), authenticator, shutdown))
}

pub(crate) fn context() -> Result<Context, ApiError> {
    static COORDINATOR: LazyLock<Arc<Coordinator>> = LazyLock::new(coordinator);
    let client = ClientId(0);
    let limiters = &COORDINATOR.limiters;
    let memory = RequestMemory::new(limiters, client);
    let permit = Arc::new(limiters.requests.empty_reservation(client.0));
    let mut request = Request::new(());
    request.extensions_mut().insert(AdmittedRequest {
        caller: Arc::new(Caller::unrestricted()),
        client,
        memory,
        permit,
    });
    Context::new(&COORDINATOR, &request)
}

/// Returns a collection with two vector fields: a model computes `m`, and the client supplies the embeddings of `own`.
fn sample_collection() -> Arc<Collection> {
    // Lower IDs are reserved for built-in fields.
    let model_field_id = 16;
    let client_field_id = 17;

    let field = |id, name: &str, source: &str| pb::Field {
        id,
        name: name.into(),
        kind: pb::FieldKind::Vector.into(),
        source: source.into(),
        vector_space: Some(pb::VectorSpace {
            id: "s".into(),
            dimension: 2,
        }),
        state: pb::FieldState::Ready.into(),
        ..Default::default()
    };
    let fields = vec![
        field(model_field_id, "m", source::MODEL),
        field(client_field_id, "own", source::CLIENT_SUPPLIED),
    ];
    let entry = pb::Collection {
        name: "c".into(),
        fields,
        default_field: "m".into(),
        embedding_field: "m".into(),
        ..Default::default()
    };
    Arc::new(Collection {
        entry,
        last_field_id: client_field_id,
        cluster_id: "x".into(),
    })
}
