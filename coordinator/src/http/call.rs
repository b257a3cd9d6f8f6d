//! Turns an HTTP request into an RPC.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::{Body, HttpBody};
use axum::http::HeaderMap;
use axum::http::header::CONTENT_ENCODING;
use axum::http::uri::PathAndQuery;
use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt, stream};
use http_body_util::BodyExt;
use omma_common::deadline::TIMEOUT_HEADER;
use omma_common::error::{ApiError, Reason};
use omma_common::fair::QuotaGuard;
use omma_common::serve::{ConnectInfo, hold_until_sent};
use parking_lot::Mutex;
use prost::Message;
use serde::Serialize;
use tonic::body::Body as GrpcBody;
use tonic::codegen::http;
use tonic_prost::ProstCodec;
use tower::util::BoxCloneSyncService;

use super::failure::RestError;
use super::form::{self, Form};
use super::originals::Darkroom;
use super::request::RestRequest;
use super::response::{Answer, json_response};
use crate::access::{Access, Caller, ClientId, ClientLimits, Work, gzip, out_of_memory};
use crate::router::outcome_unknown;

/// The services of the gRPC port, with the same layers.
type Services = BoxCloneSyncService<http::Request<GrpcBody>, http::Response<GrpcBody>, Infallible>;

/// Headers that are passed on: the credentials, the deadline and the trace.
const PASSED_ON: [&str; 4] = ["authorization", TIMEOUT_HEADER, "traceparent", "tracestate"];

/// A body up to this size is parsed or written at once.
const SMALL_BODY_BYTES: usize = 32 << 10;
/// Approximate memory of a decoded answer for each byte of its encoding.
const DECODED_BYTES: usize = 4;

/// Turns HTTP requests into RPCs.
#[derive(Debug, Clone)]
pub(crate) struct Gateway {
    services: Services,
    limits: Arc<ClientLimits>,
    access: Access,
    /// Most bytes of a body, or of a line of one that is a stream.
    pub(super) max_bytes: usize,
    /// Only `omma serve` has one.
    pub(crate) darkroom: Option<Arc<Darkroom>>,
}

impl Gateway {
    /// `max_bytes` is the limit of a message. Bodies reserve memory from `limits` until they are complete.
    pub(crate) fn new<S>(services: S, max_bytes: usize, limits: Arc<ClientLimits>, access: Access) -> Self
    where
        S: tower::Service<http::Request<GrpcBody>, Response = http::Response<GrpcBody>, Error = Infallible>,
        S: Clone + Send + Sync + 'static,
        S::Future: Send + 'static,
    {
        // Base64 takes four characters for three bytes.
        let max_bytes = max_bytes / 3 * 4;
        Self {
            services: BoxCloneSyncService::new(services),
            limits,
            access,
            max_bytes,
            darkroom: None,
        }
    }

    pub(super) fn too_large(&self, what: &str) -> ApiError {
        let text = format!("{what} is larger than {} bytes: send less at once", self.max_bytes);
        ApiError::new(Reason::MessageTooLarge, text).with_limit("body bytes", self.max_bytes)
    }

    /// The sender of a request that has been authorised. Behind a proxy, all tenants have the same address.
    pub(super) fn client(&self, headers: &HeaderMap, connection: Option<&ConnectInfo>) -> ClientId {
        let caller = self
            .access
            .caller(headers)
            .unwrap_or_else(|_| Arc::new(Caller::without_rights()));
        ClientId::of(&caller, connection.map(|connection| connection.address))
    }

    /// Takes `bytes` of the memory for requests.
    pub(super) fn reserve(&self, client: ClientId, bytes: usize) -> Result<QuotaGuard, ApiError> {
        self.limits
            .memory
            .take(client.0, bytes)
            .ok_or_else(|| out_of_memory(self.limits.memory.total()))
    }

    /// Charges the client with an answer until it has read that.
    pub(super) fn held(
        &self,
        client: ClientId,
        response: http::Response<Body>,
    ) -> Result<http::Response<Body>, ApiError> {
        let memory = self.reserve(
            client,
            (response.body().size_hint().lower() as usize).min(self.limits.memory.total() / 4),
        )?;
        Ok(hold_until_sent(response.map(GrpcBody::new), memory).map(Body::new))
    }

    /// Runs `parse`, which reads so many `bytes`. A large text would hold up all other requests of an async worker.
    pub(super) async fn parse<T: Send + 'static>(
        &self,
        client: ClientId,
        bytes: usize,
        parse: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        if bytes > SMALL_BODY_BYTES {
            return self.limits.compute(client, parse).await;
        }
        // A body that is refused here never reaches the turn of its call.
        Ok(self
            .limits
            .turns
            .run(client.0, Work::Parsing, || async { parse() })
            .await)
    }

    /// A whole body, inflated, and the memory for so many `copies` of it.
    async fn receive(
        &self,
        client: ClientId,
        headers: &HeaderMap,
        mut body: Body,
        copies: usize,
    ) -> Result<(Bytes, QuotaGuard), ApiError> {
        let mut memory = self.limits.memory.guard(client.0);
        let mut whole = BytesMut::new();
        let mut admit = |before: usize, more: usize| match before + more <= self.max_bytes {
            true if memory.grow(more * copies) => Ok(()),
            true => Err(out_of_memory(memory.total())),
            false => Err(self.too_large("the body")),
        };
        while let Some(data) = next_piece(&mut body).await? {
            admit(whole.len(), data.len())?;
            whole.extend_from_slice(&data);
        }
        let mut whole = whole.freeze();
        if is_gzip(headers)? && !whole.is_empty() {
            admit(0, gzip::declared_size(&whole))?;
            whole = self
                .limits
                .compute(client, move || gzip::inflate(&whole, Vec::new()))
                .await??
                .into();
        }
        Ok((whole, memory))
    }

    /// Reads a whole body into the request, and lets `make` build the message.
    async fn read<Req: Send + 'static>(
        &self,
        mut request: RestRequest,
        body: Body,
        connection: Option<&ConnectInfo>,
        make: impl FnOnce(&RestRequest) -> Result<Req, ApiError> + Send + 'static,
    ) -> Result<Req, ApiError> {
        let client = self.client(&request.headers, connection);
        let boundary = form::boundary(&request.headers)?;
        // A form is copied once while it is taken apart.
        let copies = if boundary.is_some() { 2 } else { 1 };
        let (whole, memory) = self.receive(client, &request.headers, body, copies).await?;
        let bytes = whole.len();
        let parse = move || {
            let _memory = memory;
            match boundary {
                Some(boundary) => request.form = Some(Form::parse(whole, boundary)?),
                None => request.body = whole,
            }
            make(&request)
        };
        self.parse(client, bytes, parse).await?
    }

    /// Makes an RPC with a stream of messages in both directions. `messages` is polled only after the caller has been
    /// authorised.
    pub(super) async fn stream_rpc<Req, Res>(
        &self,
        rpc: &'static str,
        headers: &HeaderMap,
        connection: Option<ConnectInfo>,
        messages: impl Stream<Item = Req> + Send + 'static,
    ) -> Result<tonic::Streaming<Res>, RestError>
    where
        Req: Message + Send + Sync + 'static,
        Res: Message + Default + Send + Sync + 'static,
    {
        if is_gzip(headers)? {
            return Err(
                ApiError::field("Content-Encoding", "is not possible for a stream: send it uncompressed").into(),
            );
        }
        let request = grpc_request(messages, headers, connection);
        let codec = ProstCodec::<Req, Res>::default();
        let mut client = client_of(self.services.clone());
        Ok(client
            .streaming(request, PathAndQuery::from_static(rpc), codec)
            .await?
            .into_inner())
    }
}

fn is_gzip(headers: &HeaderMap) -> Result<bool, ApiError> {
    match headers
        .get(CONTENT_ENCODING)
        .map(|encoding| encoding.as_bytes().to_ascii_lowercase())
        .as_deref()
    {
        None | Some(b"identity") => Ok(false),
        Some(b"gzip") => Ok(true),
        Some(_) => Err(ApiError::field("Content-Encoding", "can only be gzip")),
    }
}

/// The next piece of a body; `None` at its end.
pub(super) async fn next_piece(body: &mut Body) -> Result<Option<Bytes>, ApiError> {
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|e| ApiError::field("body", format!("could not be read: {e}")))?;
        if let Ok(data) = frame.into_data() {
            return Ok(Some(data));
        }
    }
    Ok(None)
}

/// A request and its RPC.
pub(super) struct Call {
    pub(super) gateway: Gateway,
    /// The RPC's gRPC path.
    pub(super) rpc: &'static str,
    pub(super) is_read: bool,
    pub(super) connection: Option<ConnectInfo>,
    pub(super) rest_request: RestRequest,
    pub(super) body: Body,
}

impl Call {
    /// As [`Call::call_rpc`], and answers in JSON. The client is charged with a large answer until it has read that.
    pub(super) async fn answer_json<Req, Res>(
        self,
        make: impl FnOnce(&RestRequest) -> Result<Req, ApiError> + Send + 'static,
    ) -> Answer
    where
        Req: Message + Send + Sync + 'static,
        Res: Message + Default + Serialize + Send + Sync + 'static,
    {
        let gateway = self.gateway.clone();
        let is_read = self.is_read;
        let client = gateway.client(&self.rest_request.headers, self.connection.as_ref());
        let answer: Res = self.call_rpc(make).await?;
        let bytes = answer.encoded_len();
        if bytes <= SMALL_BODY_BYTES {
            return Ok(json_response(&answer));
        }
        // A write has had its effect, and a retry gets its answer.
        let failure = |error| if is_read { error } else { outcome_unknown(error) };
        let decoded = gateway
            .reserve(client, (DECODED_BYTES * bytes).min(gateway.limits.memory.total() / 4))
            .map_err(failure)?;
        let response = gateway.limits.compute(client, move || json_response(&answer)).await?;
        drop(decoded);
        Ok(gateway.held(client, response).map_err(failure)?)
    }

    /// Makes the RPC. The body is read only after the caller has been authorised, and `make` then builds the message.
    pub(super) async fn call_rpc<Req, Res>(
        self,
        make: impl FnOnce(&RestRequest) -> Result<Req, ApiError> + Send + 'static,
    ) -> Result<Res, RestError>
    where
        Req: Message + Send + Sync + 'static,
        Res: Message + Default + Send + Sync + 'static,
    {
        let Self {
            gateway,
            rpc,
            connection,
            rest_request,
            body,
            ..
        } = self;
        let headers = rest_request.headers.clone();
        let services = gateway.services.clone();
        let client = connection.clone();
        let problem = Arc::new(Mutex::new(None));
        let noted = problem.clone();
        let message = stream::once(async move {
            let made = gateway.read(rest_request, body, client.as_ref(), make).await;
            made.map_err(|error| *noted.lock() = Some(error)).ok()
        });
        let request = grpc_request(message.filter_map(std::future::ready), &headers, connection);
        // A message that is sent later is a stream of one message.
        let codec = ProstCodec::<Req, Res>::default();
        let answer = client_of(services)
            .client_streaming(request, PathAndQuery::from_static(rpc), codec)
            .await;
        // Prefer the body's error: gRPC saw only an empty stream.
        match problem.lock().take() {
            Some(error) => Err(error.into()),
            None => Ok(answer?.into_inner()),
        }
    }
}

fn client_of(services: Services) -> tonic::client::Grpc<Services> {
    tonic::client::Grpc::new(services).max_decoding_message_size(usize::MAX)
}

fn grpc_request<M>(messages: M, headers: &HeaderMap, connection: Option<ConnectInfo>) -> tonic::Request<M> {
    let mut request = tonic::Request::new(messages);
    for name in PASSED_ON {
        if let Some(value) = headers.get(name).and_then(|value| value.as_bytes().try_into().ok()) {
            request.metadata_mut().insert(name, value);
        }
    }
    if let Some(connection) = connection {
        request.extensions_mut().insert(connection);
    }
    request
}
