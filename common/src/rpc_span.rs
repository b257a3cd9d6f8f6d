//! Spans for RPCs, following OpenTelemetry's semantic conventions for gRPC.
//!
//! Attributes are set directly on the OpenTelemetry span, because `tracing` fields would be repeated in every log line.
//! Without the `trace` feature, no attributes are recorded.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::LazyLock;

use http::uri::Authority;
use prost::Message;
use prost_types::FileDescriptorSet;
use tonic::Code;
use tracing::Span;
use tracing::field::Empty;

use crate::error::Reason;
use crate::ids::truncate_collection_name;

/// Returns the name of each RPC method in the encoded `descriptors` with its request type, such as
/// `("omma.v1.SearchService/Search", "omma.v1.SearchRequest")`.
pub fn methods(descriptors: &[u8]) -> Vec<(String, String)> {
    let mut methods = Vec::new();
    // The descriptors are compiled in, so decoding cannot fail.
    let descriptors = FileDescriptorSet::decode(descriptors).unwrap_or_default();
    for file in descriptors.file {
        for service in &file.service {
            for method in &service.method {
                let request = method.input_type().trim_start_matches('.').to_owned();
                methods.push((
                    format!("{}.{}/{}", file.package(), service.name(), method.name()),
                    request,
                ));
            }
        }
    }
    methods
}

/// Returns the method that takes the request type `request`, or the conventional placeholder `_OTHER`.
fn method_for_request(request: &str) -> &'static str {
    static BY_REQUEST: LazyLock<HashMap<String, String>> = LazyLock::new(|| {
        methods(omma_proto::DESCRIPTORS)
            .into_iter()
            .map(|(method, request)| (request, method))
            .collect()
    });
    BY_REQUEST.get(request).map_or("_OTHER", String::as_str)
}

/// The span of one call. If it is dropped before [`RpcSpan::end`], the call counts as canceled.
#[derive(Debug)]
pub struct RpcSpan {
    span: Span,
    is_server: bool,
    has_ended: bool,
}

impl RpcSpan {
    /// Creates a no-op span for an RPC that is not traced.
    pub fn none() -> Self {
        Self {
            span: Span::none(),
            is_server: false,
            has_ended: true,
        }
    }

    /// Creates the server span for `method`, such as `omma.v1.SearchService/Search`. `peer` is `None` for an in-process
    /// client.
    pub fn server(method: &str, peer: Option<SocketAddr>) -> Self {
        let span = tracing::info_span!(
            "rpc",
            otel.name = method,
            otel.kind = "server",
            otel.status_code = Empty
        );
        if let Some(peer) = peer {
            set_attribute(&span, "network.peer.address", peer.ip().to_string());
            set_attribute(&span, "network.peer.port", i64::from(peer.port()));
        }
        let is_server = true;
        Self::new(span, method, is_server)
    }

    /// Creates the client span for the public method `rpc`, such as `Search`. It covers all retries. `address` is
    /// `host:port`.
    pub fn client(rpc: &str, address: &str) -> Self {
        let method = || method_for_request(&format!("omma.v1.{rpc}Request"));
        let span = tracing::info_span!(target: "omma_client", "call", otel.name = method(), otel.kind = "client", otel.status_code = Empty);
        Self::from_client_span(span, method, address)
    }

    /// Wraps the span of a call to `address` (`host:port`). `method` is called only if the span is enabled.
    pub fn from_client_span(span: Span, method: impl Fn() -> &'static str, address: &str) -> Self {
        if span.is_disabled() {
            return Self::none();
        }
        if let Ok(server) = address.parse::<Authority>() {
            set_attribute(
                &span,
                "server.address",
                server.host().trim_matches(['[', ']']).to_owned(),
            );
            if let Some(port) = server.port_u16() {
                set_attribute(&span, "server.port", i64::from(port));
            }
        }
        let is_server = false;
        Self::new(span, method(), is_server)
    }

    fn new(span: Span, method: &str, is_server: bool) -> Self {
        set_attribute(&span, "rpc.system.name", "grpc");
        set_attribute(&span, "rpc.method", method.to_owned());
        Self {
            span,
            is_server,
            has_ended: false,
        }
    }

    /// The span in which the call runs.
    pub fn span(&self) -> &Span {
        &self.span
    }

    /// Records the outcome, where `None` means success. Later outcomes are ignored.
    pub fn end(&mut self, failure: Option<(Code, Option<Reason>)>) {
        if self.has_ended {
            return;
        }
        self.has_ended = true;

        let (code, reason) = failure.unwrap_or((Code::Ok, None));
        set_attribute(&self.span, "rpc.response.status_code", code_name(code));
        if let Some(reason) = reason {
            set_attribute(&self.span, "omma.reason", reason.name());
        }
        if code != Code::Ok && (!self.is_server || is_server_error(code)) {
            set_attribute(&self.span, "error.type", code_name(code));
            self.span.record("otel.status_code", "ERROR");
        }
    }
}

impl Drop for RpcSpan {
    fn drop(&mut self) {
        self.end(Some((Code::Cancelled, None)));
    }
}

/// Records the request's collection on the current span, unless `name` is empty. The name need not be validated.
pub fn record_collection_name(name: &str) {
    if !name.is_empty() {
        set_attribute(
            &Span::current(),
            "omma.collection",
            truncate_collection_name(name).to_owned(),
        );
    }
}

/// Returns whether OpenTelemetry's conventions treat `code` as an error in a server span. In a client span, every code
/// except `OK` is an error.
fn is_server_error(code: Code) -> bool {
    use Code::{DataLoss, DeadlineExceeded, Internal, Unavailable, Unimplemented, Unknown};
    matches!(
        code,
        Unknown | DeadlineExceeded | Unimplemented | Internal | Unavailable | DataLoss
    )
}

#[cfg(feature = "trace")]
fn set_attribute(span: &Span, key: &'static str, value: impl Into<opentelemetry::Value>) {
    tracing_opentelemetry::OpenTelemetrySpanExt::set_attribute(span, key, value);
}

#[cfg(not(feature = "trace"))]
fn set_attribute<T>(_: &Span, _: &'static str, _: T) {}

/// Returns the canonical gRPC name of a status code.
pub fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}
