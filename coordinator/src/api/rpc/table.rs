//! The types and the builder of the RPC table. The name and service of each RPC are looked up in the protobuf
//! descriptors, by the request type of its handler.

use std::sync::Arc;

use axum::body::Body;
use axum::http::{Request, Response};
use futures::future::BoxFuture;
use omma_common::error::ApiError;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_proto::codec::CheckedCodec;
use prost::{Message, Name};
use prost_types::{FileDescriptorProto, FileDescriptorSet};
use tonic::server::Grpc;
use tower::service_fn;

use super::Api;
#[cfg(any(test, fuzzing))]
use super::fuzz_support;
use super::idempotency::{self, IdempotentRequest};
use super::unary::{self, RpcInfo, ScopeFn};
use crate::access::Role;
use crate::cluster_map::Collection;
use crate::context::Context;

/// Serves one RPC: decodes the HTTP request, runs the handler, and encodes the response.
pub(crate) type ServeFn =
    dyn Fn(Api, RpcInfo, Request<Body>) -> BoxFuture<'static, Response<tonic::body::Body>> + Send + Sync;

/// A request or response message of the public API.
pub(crate) trait ApiMessage: Message + Name + Default + 'static {}
impl<M: Message + Name + Default + 'static> ApiMessage for M {}

/// All RPCs of the public API.
pub(crate) struct RpcTable {
    pub(crate) entries: Vec<RpcEntry>,
    descriptors: Vec<FileDescriptorProto>,
}

/// One RPC in the table.
pub(crate) struct RpcEntry {
    /// The gRPC path, such as `/omma.v1.SearchService/Search`.
    pub(crate) path: &'static str,
    /// The caller needs any one of these roles. Error messages mention the first role.
    pub(crate) roles: Vec<Role>,
    pub(crate) info: RpcInfo,
    serve: Box<ServeFn>,
    #[cfg(any(test, fuzzing))]
    pub(crate) fuzz: fuzz_support::Handler,
}

impl RpcEntry {
    /// Returns the name of the RPC's service, such as `omma.v1.SearchService`.
    pub(crate) fn service(&self) -> &'static str {
        self.path.split('/').nth(1).unwrap_or_default()
    }

    /// Serves a gRPC request.
    pub(crate) fn serve(&self, api: Api, request: Request<Body>) -> BoxFuture<'static, Response<tonic::body::Body>> {
        (self.serve)(api, self.info, request)
    }
}

/// Changes the RPC that was added last.
pub(crate) struct RpcEntryBuilder<'a> {
    table: &'a mut RpcTable,
}

impl RpcTable {
    pub(crate) fn new() -> Self {
        let descriptors = FileDescriptorSet::decode(omma_proto::DESCRIPTORS)
            .unwrap_or_default()
            .file;
        Self {
            entries: Vec::new(),
            descriptors,
        }
    }

    /// Returns the roles that grant access to the RPC at a gRPC path, or `None` if there is no such RPC.
    pub(crate) fn roles(&self, path: &str) -> Option<&[Role]> {
        self.entries
            .iter()
            .find(|entry| entry.path == path)
            .map(|entry| &entry.roles[..])
    }

    /// Adds a unary RPC. `scope` returns the resource that a request accesses, for which the caller must have `role`.
    pub(crate) fn unary<Req: ApiMessage, Res: ApiMessage, Fut>(
        &mut self,
        role: Role,
        handler: fn(Context, Req) -> Fut,
        scope: ScopeFn<Req>,
    ) -> RpcEntryBuilder<'_>
    where
        Fut: Future<Output = Result<Res, ApiError>> + Send + 'static,
    {
        let serve = serve_unary(scope, handler);
        self.add::<Req>(
            role,
            serve,
            #[cfg(any(test, fuzzing))]
            fuzz_support::handler(handler),
        )
    }

    /// Adds a unary RPC whose handler receives the resolved collection. See [`unary::in_collection`].
    pub(crate) fn unary_in_collection<Req: ApiMessage, Res: ApiMessage, Fut>(
        &mut self,
        role: Role,
        handler: fn(Context, Arc<Collection>, Arc<Req>) -> Fut,
        scope: ScopeFn<Req>,
    ) -> RpcEntryBuilder<'_>
    where
        Fut: Future<Output = Result<Res, ApiError>> + Send + 'static,
    {
        let serve = serve_unary(scope, move |context, message| {
            unary::in_collection(context, message, scope, handler)
        });
        self.add::<Req>(
            role,
            serve,
            #[cfg(any(test, fuzzing))]
            fuzz_support::wrap_collection_handler(handler),
        )
    }

    /// Adds a unary RPC whose response is saved and replayed to retries. See [`idempotency`].
    pub(crate) fn idempotent<Req: ApiMessage + IdempotentRequest, Res: ApiMessage, Fut>(
        &mut self,
        role: Role,
        handler: fn(Context, Req) -> Fut,
        scope: ScopeFn<Req>,
    ) -> RpcEntryBuilder<'_>
    where
        Fut: Future<Output = Result<Res, ApiError>> + Send + 'static,
    {
        self.add::<Req>(
            role,
            serve_unary(scope, move |context, message| {
                idempotency::replay_or_run(context, message, handler)
            }),
            #[cfg(any(test, fuzzing))]
            fuzz_support::handler(handler),
        )
    }

    /// Combines [`Self::idempotent`] and [`Self::unary_in_collection`].
    pub(crate) fn idempotent_in_collection<Req: ApiMessage + IdempotentRequest, Res: ApiMessage, Fut>(
        &mut self,
        role: Role,
        handler: fn(Context, Arc<Collection>, Arc<Req>) -> Fut,
        scope: ScopeFn<Req>,
    ) -> RpcEntryBuilder<'_>
    where
        Fut: Future<Output = Result<Res, ApiError>> + Send + 'static,
    {
        let run_handler = move |context, message| unary::in_collection(context, message, scope, handler);
        self.add::<Req>(
            role,
            serve_unary(scope, move |context, message| {
                idempotency::replay_or_run(context, message, run_handler)
            }),
            #[cfg(any(test, fuzzing))]
            fuzz_support::wrap_collection_handler(handler),
        )
    }

    /// Adds an RPC with a custom `serve` function, such as a streaming RPC.
    pub(crate) fn add<Req: Name>(
        &mut self,
        role: Role,
        serve: Box<ServeFn>,
        #[cfg(any(test, fuzzing))] fuzz: fuzz_support::Handler,
    ) -> RpcEntryBuilder<'_> {
        let path = self
            .descriptors
            .iter()
            .find_map(|file| find_path(file, &Req::full_name()))
            .unwrap_or_default();
        // Leaking is fine, because the table is built once and lives as long as the process.
        let path: &str = path.leak();

        let rpc_info = RpcInfo {
            name: Req::NAME.trim_end_matches("Request"),
            is_read: role == Role::Read,
        };
        self.entries.push(RpcEntry {
            path,
            roles: vec![role],
            info: rpc_info,
            serve,
            #[cfg(any(test, fuzzing))]
            fuzz,
        });
        RpcEntryBuilder { table: self }
    }
}

impl RpcEntryBuilder<'_> {
    /// Marks an admin RPC that is sent very often, such as status polling or file uploads. The audit log and the
    /// scheduler treat it as a read.
    pub(crate) fn treat_as_read(self) -> Self {
        if let Some(entry) = self.table.entries.last_mut() {
            entry.info.is_read = true;
        }
        self
    }

    /// Grants another role access to the RPC.
    pub(crate) fn or_role(self, role: Role) -> Self {
        if let Some(entry) = self.table.entries.last_mut() {
            entry.roles.push(role);
        }
        self
    }
}

fn serve_unary<Req: ApiMessage, Res: ApiMessage, Fut>(
    scope: ScopeFn<Req>,
    handler: impl Fn(Context, Req) -> Fut + Copy + Send + Sync + 'static,
) -> Box<ServeFn>
where
    Fut: Future<Output = Result<Res, ApiError>> + Send + 'static,
{
    Box::new(move |api, rpc_info, request| {
        let mut grpc = grpc_server(&api);
        let service = service_fn(move |request| -> BoxFuture<'static, _> {
            Box::pin(unary::serve(api.clone(), rpc_info, request, scope, handler))
        });
        Box::pin(async move { grpc.unary(service, request).await })
    })
}

/// Returns a gRPC server codec that enforces the message limits.
pub(crate) fn grpc_server<Req: ApiMessage, Res: ApiMessage>(api: &Api) -> Grpc<CheckedCodec<Res, Req>> {
    let grpc = Grpc::new(CheckedCodec::default()).max_encoding_message_size(MAX_MESSAGE_BYTES);
    grpc.max_decoding_message_size(api.0.limits.max_message_bytes)
}

/// Returns the gRPC path of the RPC in `file` that takes `request_type`.
fn find_path(file: &FileDescriptorProto, request_type: &str) -> Option<String> {
    file.service.iter().find_map(|service| {
        // In descriptors, fully qualified type names start with a dot.
        let mut methods = service.method.iter();
        let method = methods.find(|method| method.input_type().strip_prefix('.') == Some(request_type))?;
        Some(format!("/{}.{}/{}", file.package(), service.name(), method.name()))
    })
}
