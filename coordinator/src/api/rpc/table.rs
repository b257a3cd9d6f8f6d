//! The types and the builder of the RPC table. The name and service of each RPC are looked up in the protobuf
//! descriptors, by the request type of its handler.

use std::sync::Arc;

use axum::body::Body;
use axum::http::{Request, Response};
use futures::TryFutureExt;
use futures::future::BoxFuture;
use omma_common::error::ApiError;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_nodes::cluster_map::Collection;
use omma_proto::codec::CheckedCodec;
use prost::{Message, Name};
use prost_types::{FileDescriptorProto, FileDescriptorSet};
use tonic::codec::Codec;
use tonic::server::Grpc;
use tower::service_fn;

use super::Api;
use super::call::{CollectionCall, PlainCall, ScopeFn};
use super::codec::{DecodedCall, UnaryCodec};
#[cfg(any(test, fuzzing))]
use super::fuzz_support;
use super::idempotency::{IdempotentRequest, bind_idempotent};
use super::request::PublicRequest;
use super::response::PublicResponse;
use super::unary::{self, RpcInfo};
use crate::access::Role;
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
    pub(crate) fn unary<Req: ApiMessage + PublicRequest, Res: ApiMessage + PublicResponse, Fut>(
        &mut self,
        role: Role,
        handler: fn(Context, Req) -> Fut,
        scope: ScopeFn<Req>,
    ) -> RpcEntryBuilder<'_>
    where
        Fut: Future<Output = Result<Res, ApiError>> + Send + 'static,
    {
        let serve = serve_unary(UnaryCodec::new(move |request| PlainCall::new(request, scope, handler)));
        self.add::<Req>(
            role,
            serve,
            #[cfg(any(test, fuzzing))]
            fuzz_support::handler(handler),
        )
    }

    /// Adds a unary RPC whose handler receives the resolved collection. See [`CollectionCall`].
    pub(crate) fn unary_in_collection<Req: ApiMessage + PublicRequest, Res: ApiMessage + PublicResponse, Fut>(
        &mut self,
        role: Role,
        handler: fn(Context, Arc<Collection>, Arc<Req>) -> Fut,
        scope: ScopeFn<Req>,
    ) -> RpcEntryBuilder<'_>
    where
        Fut: Future<Output = Result<Res, ApiError>> + Send + 'static,
    {
        let serve = serve_unary(UnaryCodec::new(move |request| {
            CollectionCall::new(request, scope, handler)
        }));
        self.add::<Req>(
            role,
            serve,
            #[cfg(any(test, fuzzing))]
            fuzz_support::wrap_collection_handler(handler),
        )
    }

    /// Adds a unary RPC whose response is saved and replayed to retries. See [`super::idempotency`].
    pub(crate) fn idempotent<
        Req: ApiMessage + PublicRequest + IdempotentRequest,
        Res: ApiMessage + PublicResponse,
        Fut,
    >(
        &mut self,
        role: Role,
        handler: fn(Context, Req) -> Fut,
        scope: ScopeFn<Req>,
    ) -> RpcEntryBuilder<'_>
    where
        Fut: Future<Output = Result<Res, ApiError>> + Send + 'static,
    {
        let codec = UnaryCodec::new(move |request| {
            bind_idempotent::<Req, Res>(request, |request| PlainCall::new(request, scope, handler))
        });
        self.add::<Req>(
            role,
            serve_unary(codec),
            #[cfg(any(test, fuzzing))]
            fuzz_support::handler(handler),
        )
    }

    /// Combines [`Self::idempotent`] and [`Self::unary_in_collection`].
    pub(crate) fn idempotent_in_collection<
        Req: ApiMessage + PublicRequest + IdempotentRequest,
        Res: ApiMessage + PublicResponse,
        Fut,
    >(
        &mut self,
        role: Role,
        handler: fn(Context, Arc<Collection>, Arc<Req>) -> Fut,
        scope: ScopeFn<Req>,
    ) -> RpcEntryBuilder<'_>
    where
        Fut: Future<Output = Result<Res, ApiError>> + Send + 'static,
    {
        let codec = UnaryCodec::new(move |request| {
            bind_idempotent::<Req, Res>(request, |request| CollectionCall::new(request, scope, handler))
        });
        self.add::<Req>(
            role,
            serve_unary(codec),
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

fn serve_unary(codec: UnaryCodec) -> Box<ServeFn> {
    Box::new(move |api, rpc_info, request| {
        let mut grpc = with_message_limits(&api, codec.clone());
        let service = service_fn(move |request: tonic::Request<DecodedCall>| -> BoxFuture<'static, _> {
            let response = unary::serve(api.clone(), rpc_info, request.map(|decoded| decoded.0));
            Box::pin(response.map_ok(|response| response.map(|message| message.to_bytes())))
        });
        Box::pin(async move { grpc.unary(service, request).await })
    })
}

/// Returns the gRPC server of a streaming RPC.
pub(crate) fn grpc_server<Req: ApiMessage, Res: ApiMessage>(api: &Api) -> Grpc<CheckedCodec<Res, Req>> {
    with_message_limits(api, CheckedCodec::default())
}

fn with_message_limits<C: Codec>(api: &Api, codec: C) -> Grpc<C> {
    let grpc = Grpc::new(codec).max_encoding_message_size(MAX_MESSAGE_BYTES);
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
