//! What the table of calls is made of. A row finds its name, its service and its comment in the protocol, by the type
//! of its handler's request.

use std::marker::PhantomData;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{Method, Request, Response};
use futures::future::BoxFuture;
use omma_common::error::ApiError;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_proto::codec::CheckedCodec;
use prost::{Message, Name};
use prost_types::{FileDescriptorProto, FileDescriptorSet};
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::server::Grpc;
use tower::service_fn;

use super::Api;
use super::first_answer::{self, Change};
#[cfg(any(test, fuzzing))]
use super::fuzzed;
use super::unary::{self, Rpc, ScopeOf};
use crate::access::Role;
use crate::cluster_map::Collection;
use crate::context::Context;
use crate::http::{Endpoint, Route};

pub(crate) type Serve =
    dyn Fn(Api, Rpc, Request<Body>) -> BoxFuture<'static, Response<tonic::body::Body>> + Send + Sync;

/// A request or an answer of the public API.
pub(crate) trait ApiMessage: Message + Name + Default + JsonSchema + 'static {}
impl<M: Message + Name + Default + JsonSchema + 'static> ApiMessage for M {}

/// All calls, and their REST routes.
pub(crate) struct Table {
    pub(crate) rows: Vec<Row>,
    pub(crate) routes: Vec<Route>,
    protocol: Vec<FileDescriptorProto>,
}

/// One call.
pub(crate) struct Row {
    /// The gRPC path, such as `/omma.v1.SearchService/Search`.
    pub(crate) path: &'static str,
    /// Any one of them is enough; the usual one comes first.
    pub(crate) roles: Vec<Role>,
    pub(crate) rpc: Rpc,
    serve: Box<Serve>,
    #[cfg(any(test, fuzzing))]
    pub(crate) fuzz: fuzzed::Handler,
}

impl Row {
    /// The name of the call's service, such as `omma.v1.SearchService`.
    pub(crate) fn service(&self) -> &'static str {
        self.path.split('/').nth(1).unwrap_or_default()
    }

    /// Answers a gRPC request.
    pub(crate) fn serve(&self, api: Api, request: Request<Body>) -> BoxFuture<'static, Response<tonic::body::Body>> {
        (self.serve)(api, self.rpc, request)
    }
}

/// The row that was added last, for its routes.
pub(crate) struct NewRow<'a, Req, Res> {
    table: &'a mut Table,
    /// The gRPC path, and the call's comment.
    rpc: (&'static str, &'static str),
    messages: PhantomData<(Req, Res)>,
}

impl Table {
    pub(crate) fn new() -> Self {
        let protocol = FileDescriptorSet::decode(omma_proto::DESCRIPTORS)
            .unwrap_or_default()
            .file;
        Self {
            rows: Vec::new(),
            routes: Vec::new(),
            protocol,
        }
    }

    /// The roles of which the call with this gRPC path needs one; `None` if there is no such call.
    pub(crate) fn roles(&self, path: &str) -> Option<&[Role]> {
        self.rows.iter().find(|row| row.path == path).map(|row| &row.roles[..])
    }

    /// Adds a call with one request and one answer.
    pub(crate) fn call<Req: ApiMessage, Res: ApiMessage, Fut>(
        &mut self,
        role: Role,
        handler: fn(Context, Req) -> Fut,
        scope: ScopeOf<Req>,
    ) -> NewRow<'_, Req, Res>
    where
        Fut: Future<Output = Result<Res, ApiError>> + Send + 'static,
    {
        let serve = serve_unary(scope, handler);
        self.add(
            role,
            serve,
            #[cfg(any(test, fuzzing))]
            fuzzed::handler(handler),
        )
    }

    /// Adds a call about the images of one collection. See [`unary::in_collection`].
    pub(crate) fn in_collection<Req: ApiMessage, Res: ApiMessage, Fut>(
        &mut self,
        role: Role,
        handler: fn(Context, Arc<Collection>, Arc<Req>) -> Fut,
        scope: ScopeOf<Req>,
    ) -> NewRow<'_, Req, Res>
    where
        Fut: Future<Output = Result<Res, ApiError>> + Send + 'static,
    {
        let serve = serve_unary(scope, move |context, message| {
            unary::in_collection(context, message, scope, handler)
        });
        self.add(
            role,
            serve,
            #[cfg(any(test, fuzzing))]
            fuzzed::in_collection(handler),
        )
    }

    /// As [`Table::call`], for a request whose retries get its [`first_answer`].
    pub(crate) fn change<Req: ApiMessage + Change, Res: ApiMessage, Fut>(
        &mut self,
        role: Role,
        handler: fn(Context, Req) -> Fut,
        scope: ScopeOf<Req>,
    ) -> NewRow<'_, Req, Res>
    where
        Fut: Future<Output = Result<Res, ApiError>> + Send + 'static,
    {
        self.add(
            role,
            serve_unary(scope, move |context, message| {
                first_answer::or_else(context, message, handler)
            }),
            #[cfg(any(test, fuzzing))]
            fuzzed::handler(handler),
        )
    }

    /// As [`Table::in_collection`], for a request whose retries get its [`first_answer`].
    pub(crate) fn change_in<Req: ApiMessage + Change, Res: ApiMessage, Fut>(
        &mut self,
        role: Role,
        handler: fn(Context, Arc<Collection>, Arc<Req>) -> Fut,
        scope: ScopeOf<Req>,
    ) -> NewRow<'_, Req, Res>
    where
        Fut: Future<Output = Result<Res, ApiError>> + Send + 'static,
    {
        let first_try = move |context, message| unary::in_collection(context, message, scope, handler);
        self.add(
            role,
            serve_unary(scope, move |context, message| {
                first_answer::or_else(context, message, first_try)
            }),
            #[cfg(any(test, fuzzing))]
            fuzzed::in_collection(handler),
        )
    }

    /// Adds a call that `serve`s its requests itself.
    pub(crate) fn add<Req: Name, Res>(
        &mut self,
        role: Role,
        serve: Box<Serve>,
        #[cfg(any(test, fuzzing))] fuzz: fuzzed::Handler,
    ) -> NewRow<'_, Req, Res> {
        let (path, comment) = self
            .protocol
            .iter()
            .find_map(|file| find(file, &Req::full_name()))
            .unwrap_or_default();
        // The table is made once, and lives as long as the process.
        let path: &str = path.leak();
        let comment: &str = comment.leak();
        let rpc = Rpc {
            name: Req::NAME.trim_end_matches("Request"),
            is_read: role == Role::Read,
        };
        self.rows.push(Row {
            path,
            roles: vec![role],
            rpc,
            serve,
            #[cfg(any(test, fuzzing))]
            fuzz,
        });
        NewRow {
            table: self,
            rpc: (path, comment),
            messages: PhantomData,
        }
    }
}

impl<Req: ApiMessage, Res: ApiMessage> NewRow<'_, Req, Res> {
    /// Marks a call that admins make in great numbers, to watch the cluster or to upload a file. The audit log treats
    /// it as a read.
    pub(crate) fn polled(self) -> Self {
        self.table
            .rows
            .last_mut()
            .into_iter()
            .for_each(|row| row.rpc.is_read = true);
        self
    }

    /// Allows the call to another role, too.
    pub(crate) fn or(self, role: Role) -> Self {
        self.table
            .rows
            .last_mut()
            .into_iter()
            .for_each(|row| row.roles.push(role));
        self
    }

    /// Adds a REST route with code of its own.
    pub(crate) fn route(self, method: Method, path: &'static str, endpoint: Endpoint) -> Self {
        let is_read = self.table.rows.last().is_some_and(|row| row.rpc.is_read);
        self.table
            .routes
            .push(Route::new::<Req>(method, path, self.rpc, is_read, endpoint));
        self
    }

    /// Adds a REST route that needs no code. A part of the path sets the field of its name.
    pub(crate) fn plain(self, method: Method, path: &'static str) -> Self
    where
        Req: DeserializeOwned,
        Res: Serialize,
    {
        let endpoint = Endpoint::plain::<Req, Res>(&method);
        self.route(method, path, endpoint)
    }
}

fn serve_unary<Req: ApiMessage, Res: ApiMessage, Fut>(
    scope: ScopeOf<Req>,
    handler: impl Fn(Context, Req) -> Fut + Copy + Send + Sync + 'static,
) -> Box<Serve>
where
    Fut: Future<Output = Result<Res, ApiError>> + Send + 'static,
{
    Box::new(move |api, rpc, request| {
        let mut grpc = grpc(&api);
        let service = service_fn(move |request| -> BoxFuture<'static, _> {
            Box::pin(unary::serve(api.clone(), rpc, request, scope, handler))
        });
        Box::pin(async move { grpc.unary(service, request).await })
    })
}

/// The codec of a call, with the limits of messages.
pub(crate) fn grpc<Req: ApiMessage, Res: ApiMessage>(api: &Api) -> Grpc<CheckedCodec<Res, Req>> {
    let grpc = Grpc::new(CheckedCodec::default()).max_encoding_message_size(MAX_MESSAGE_BYTES);
    grpc.max_decoding_message_size(api.0.limits.max_message_bytes)
}

/// The gRPC path and the comment of the call with this request, if `file` has it.
fn find(file: &FileDescriptorProto, request: &str) -> Option<(String, String)> {
    let services = (0..).zip(&file.service);
    let mut methods = services.flat_map(|(i, service)| (0..).zip(&service.method).map(move |m| (i, service, m)));
    let (i, service, (j, method)) = methods.find(|(_, _, (_, m))| m.input_type().strip_prefix('.') == Some(request))?;
    // The numbers of a file's services and of a service's methods in descriptor.proto.
    let location = file
        .source_code_info
        .iter()
        .flat_map(|info| &info.location)
        .find(|at| at.path == [6, i, 2, j]);
    let lines: Vec<_> = location
        .iter()
        .flat_map(|at| at.leading_comments().lines())
        .map(str::trim)
        .collect();
    Some((
        format!("/{}.{}/{}", file.package(), service.name(), method.name()),
        lines.join(" "),
    ))
}
