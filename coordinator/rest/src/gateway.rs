//! Translates REST requests into in-process gRPC requests.

use std::sync::Arc;

use axum::body::{Body, HttpBody};
use axum::http::HeaderMap;
use axum::http::header::CONTENT_ENCODING;
use axum::http::uri::PathAndQuery;
use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, stream};
use http_body_util::BodyExt;
use omma_common::deadline::{MESSAGE_TIMEOUT_HEADER, TIMEOUT_HEADER};
use omma_common::error::{ApiError, Reason};
use omma_coordinator::access::{ClientId, REST_ROUTE_HEADER, gzip};
use omma_coordinator::{LocalApi, RpcService, to_outcome_unknown};
use omma_proto::codec::decode;
use omma_proto::stubs::{AnyCodec, AnyMessage};
use omma_server::fair::QuotaGuard;
use omma_server::serve::{ConnectInfo, hold_until_sent};
use parking_lot::Mutex;
use prost::{Message, Name};
use serde::Serialize;
use tonic::Status;
use tonic::body::Body as GrpcBody;
use tonic::codegen::http;

use super::error::{RestError, RestResult};
use super::form::{self, Form};
use super::request::RestRequest;
use super::response::json_response;

/// Converts a REST request, whose body has been read, to the request message of its RPC.
type BuildMessage = Box<dyn FnOnce(&RestRequest) -> Result<AnyMessage, ApiError> + Send>;

/// The headers that are copied to the gRPC request: credentials, route, deadline and trace context.
const FORWARDED_HEADERS: [&str; 6] = [
    "authorization",
    REST_ROUTE_HEADER,
    TIMEOUT_HEADER,
    MESSAGE_TIMEOUT_HEADER,
    "traceparent",
    "tracestate",
];

/// Bodies up to this size are parsed or serialized directly on the async worker.
const MAX_INLINE_BODY_BYTES: usize = 32 << 10;
/// The approximate ratio of a response's size in memory to its encoded size.
const DECODED_SIZE_FACTOR: usize = 4;
/// A response reserves at most the memory budget divided by this number, even if it is larger. Without this cap, a huge
/// response could never get its reservation.
const RESPONSE_BUDGET_DIVISOR: usize = 4;

/// Forwards REST requests to the gRPC services, and applies the per-client memory and CPU limits to their bodies.
#[derive(Debug, Clone)]
pub(super) struct Gateway {
    pub(super) api: LocalApi,
    /// The maximum size of a request body, or of one line of an NDJSON body.
    pub(super) max_body_bytes: usize,
}

impl Gateway {
    pub(super) fn new(api: LocalApi) -> Self {
        // A JSON body may be larger than its gRPC message, because base64 takes four characters for three bytes.
        let max_body_bytes = api.max_message_bytes() / 3 * 4;
        Self { api, max_body_bytes }
    }

    /// Returns the error for an input that exceeds the size limit. `input_name` is a phrase such as "the body".
    pub(super) fn too_large_error(&self, input_name: &str) -> ApiError {
        let message = format!(
            "{input_name} is larger than {} bytes: split it into smaller requests",
            self.max_body_bytes
        );
        ApiError::new(Reason::MessageTooLarge, message).with_limit("body bytes", self.max_body_bytes)
    }

    /// Counts the response body against the client's memory budget until the body has been sent.
    pub(super) fn reserve_memory_until_sent(
        &self,
        client: ClientId,
        response: http::Response<Body>,
    ) -> Result<http::Response<Body>, ApiError> {
        let body_bytes = response.body().size_hint().lower() as usize;
        let max_reserved_bytes = self.api.memory_budget() / RESPONSE_BUDGET_DIVISOR;
        let memory = self.api.reserve_memory(client, body_bytes.min(max_reserved_bytes))?;
        Ok(hold_until_sent(response.map(GrpcBody::new), memory).map(Body::new))
    }

    /// Runs `parse` on an input of size `bytes`. Large inputs are parsed on another thread, to keep async workers free.
    pub(super) async fn run_parser<T: Send + 'static>(
        &self,
        client: ClientId,
        bytes: usize,
        parse: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        if bytes > MAX_INLINE_BODY_BYTES {
            return self.api.run_blocking(client, parse).await;
        }
        Ok(self.api.parse_inline(client, parse).await)
    }

    /// Reads and decompresses the entire body, and reserves memory for it. `copy_count` is the number of copies of the
    /// body that will be in memory at the same time.
    async fn read_body(
        &self,
        client: ClientId,
        headers: &HeaderMap,
        mut body: Body,
        copy_count: usize,
    ) -> Result<(Bytes, QuotaGuard), ApiError> {
        let mut memory = self.api.empty_reservation(client);
        let mut reserve = |buffered_bytes: usize, new_bytes: usize| {
            if buffered_bytes + new_bytes > self.max_body_bytes {
                return Err(self.too_large_error("the body"));
            }
            self.api.grow_reservation(&mut memory, new_bytes * copy_count)
        };

        let mut buffer = BytesMut::new();
        while let Some(chunk) = next_chunk(&mut body).await? {
            reserve(buffer.len(), chunk.len())?;
            buffer.extend_from_slice(&chunk);
        }

        let mut content = buffer.freeze();
        if is_gzip(headers)? && !content.is_empty() {
            // The decompressed body goes into a new, empty buffer. The gzip trailer declares its size.
            reserve(0, gzip::declared_size(&content))?;
            content = self
                .api
                .run_blocking(client, move || gzip::inflate(&content, Vec::new()))
                .await??
                .into();
        }
        Ok((content, memory))
    }

    /// Reads `body` into `request`, and converts that to a gRPC message with `build_message`.
    async fn read_message(
        &self,
        mut request: RestRequest,
        body: Body,
        connection: Option<&ConnectInfo>,
        build_message: BuildMessage,
    ) -> Result<AnyMessage, ApiError> {
        let client = self.api.client_id(&request.headers, connection);
        let boundary = form::boundary(&request.headers)?;
        // Parsing a multipart form copies it once.
        let copy_count = if boundary.is_some() { 2 } else { 1 };
        let (content, memory) = self.read_body(client, &request.headers, body, copy_count).await?;

        let bytes = content.len();
        let parse = move || {
            // Keep the memory reserved until parsing ends.
            let _memory = memory;
            match boundary {
                Some(boundary) => request.form = Some(Form::parse(content, boundary, request.schema.file_part)?),
                None => request.body = content,
            }
            build_message(&request)
        };
        self.run_parser(client, bytes, parse).await?
    }

    /// Calls an RPC other than that of the request's route, with the credentials in `headers`.
    pub(super) fn unary_rpc(
        &self,
        rpc: &'static str,
        headers: &HeaderMap,
        connection: Option<ConnectInfo>,
        message: AnyMessage,
    ) -> BoxFuture<'static, Result<Bytes, Status>> {
        let request = grpc_request(message, headers, connection);
        let mut client = self.grpc_client();
        Box::pin(async move {
            let response = client.unary(request, PathAndQuery::from_static(rpc), AnyCodec).await?;
            Ok(response.into_inner())
        })
    }

    /// Starts a bidirectional streaming RPC. `messages` is polled only after the caller has been authorized.
    pub(super) async fn stream_rpc<Req, Res>(
        &self,
        rpc: &'static str,
        headers: &HeaderMap,
        connection: Option<ConnectInfo>,
        messages: impl Stream<Item = Req> + Send + 'static,
    ) -> Result<BoxStream<'static, Result<Res, Status>>, RestError>
    where
        Req: Message + Send + Sync + 'static,
        Res: Message + Name + Default + Send + Sync + 'static,
    {
        if is_gzip(headers)? {
            return Err(ApiError::invalid_field(
                "Content-Encoding",
                "is not supported for streams: send the body uncompressed",
            )
            .into());
        }

        let request = grpc_request(messages.map(AnyMessage::new), headers, connection);
        let mut client = self.grpc_client();
        let responses = client
            .streaming(request, PathAndQuery::from_static(rpc), AnyCodec)
            .await?;
        Ok(responses.into_inner().map(|message| decode(message?)).boxed())
    }

    fn grpc_client(&self) -> tonic::client::Grpc<RpcService> {
        tonic::client::Grpc::new(self.api.service()).max_decoding_message_size(usize::MAX)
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
        Some(_) => Err(ApiError::invalid_field("Content-Encoding", "can only be gzip")),
    }
}

/// Returns the next chunk of data, or `None` at the end of the body.
pub(super) async fn next_chunk(body: &mut Body) -> Result<Option<Bytes>, ApiError> {
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|e| ApiError::invalid_field("body", format!("could not be read: {e}")))?;
        if let Ok(data) = frame.into_data() {
            return Ok(Some(data));
        }
    }
    Ok(None)
}

/// An incoming REST request, with everything that a handler needs to forward it to its RPC.
pub(super) struct RestCall {
    pub(super) gateway: Gateway,
    /// The RPC's gRPC path.
    pub(super) rpc: &'static str,
    pub(super) is_read: bool,
    pub(super) connection: Option<ConnectInfo>,
    pub(super) rest_request: RestRequest,
    pub(super) body: Body,
}

impl RestCall {
    /// Calls the RPC and returns its response as JSON. A large response counts against the client's memory budget.
    pub(super) fn respond_json<Req: Message + 'static, Res: Message + Name + Default + Serialize>(
        self,
        build_message: impl FnOnce(&RestRequest) -> Result<Req, ApiError> + Send + 'static,
    ) -> BoxFuture<'static, RestResult> {
        let to_json = |message| Ok(json_response(&decode::<Res>(message)?));
        Box::pin(self.respond(erase_type(build_message), to_json))
    }

    async fn respond(self, build_message: BuildMessage, to_json: fn(Bytes) -> RestResult) -> RestResult {
        let gateway = self.gateway.clone();
        let api = &gateway.api;
        let is_read = self.is_read;
        let client = api.client_id(&self.rest_request.headers, self.connection.as_ref());

        let message = self.send(build_message).await?;
        let bytes = message.len();
        if bytes <= MAX_INLINE_BODY_BYTES {
            return to_json(message);
        }

        // If memory runs out now, a write has already been applied, so the error must not claim that it was rejected.
        // Report an unknown outcome instead. Retrying with the same idempotency key returns the original response.
        let map_error = |error| if is_read { error } else { to_outcome_unknown(error) };
        let reserved_bytes = (DECODED_SIZE_FACTOR * bytes).min(api.memory_budget() / RESPONSE_BUDGET_DIVISOR);
        let reservation = api.reserve_memory(client, reserved_bytes).map_err(map_error)?;
        let response = api.run_blocking(client, move || to_json(message)).await??;
        drop(reservation);
        Ok(gateway.reserve_memory_until_sent(client, response).map_err(map_error)?)
    }

    /// Calls the RPC with the message from `build_message`, and decodes its response.
    pub(super) async fn call_rpc<Req: Message + 'static, Res: Message + Name + Default>(
        self,
        build_message: impl FnOnce(&RestRequest) -> Result<Req, ApiError> + Send + 'static,
    ) -> Result<Res, RestError> {
        Ok(decode(self.send(erase_type(build_message)).await?)?)
    }

    /// Calls the RPC, and returns its encoded response. The body is read only after the caller has been authorized.
    pub(super) async fn send(self, build_message: BuildMessage) -> Result<Bytes, RestError> {
        let Self {
            gateway,
            rpc,
            connection,
            rest_request,
            body,
            ..
        } = self;
        let headers = rest_request.headers.clone();
        let mut client = gateway.grpc_client();
        let body_connection = connection.clone();

        // A request stream cannot yield errors. If the body is invalid, the stream stores the error here, and ends.
        let body_error = Arc::new(Mutex::new(None));
        let shared_body_error = body_error.clone();
        let message = stream::once(async move {
            match gateway
                .read_message(rest_request, body, body_connection.as_ref(), build_message)
                .await
            {
                Ok(message) => Some(message),
                Err(error) => {
                    *shared_body_error.lock() = Some(error);
                    None
                }
            }
        });

        // Sending the message as a stream of one item delays reading the body until the service polls it.
        let request = grpc_request(message.filter_map(std::future::ready), &headers, connection);
        let response = client
            .client_streaming(request, PathAndQuery::from_static(rpc), AnyCodec)
            .await;

        // If the body was invalid, the RPC failed only because it received no message. Report the real cause.
        match body_error.lock().take() {
            Some(error) => Err(error.into()),
            None => Ok(response?.into_inner()),
        }
    }
}

fn erase_type<Req: Message + 'static>(
    build_message: impl FnOnce(&RestRequest) -> Result<Req, ApiError> + Send + 'static,
) -> BuildMessage {
    Box::new(move |request| build_message(request).map(AnyMessage::new))
}

fn grpc_request<M>(messages: M, headers: &HeaderMap, connection: Option<ConnectInfo>) -> tonic::Request<M> {
    let mut request = tonic::Request::new(messages);
    for name in FORWARDED_HEADERS {
        if let Some(value) = headers.get(name).and_then(|value| value.as_bytes().try_into().ok()) {
            request.metadata_mut().insert(name, value);
        }
    }
    if let Some(connection) = connection {
        request.extensions_mut().insert(connection);
    }
    request
}
