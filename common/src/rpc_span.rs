//! Spans of calls, by OpenTelemetry's semantic conventions for gRPC.
//!
//! Their attributes are no fields of `tracing`, which would repeat them in each line of the log. They need the feature `trace`.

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
use crate::ids::shown_collection_name;

/// Each method of the protocol, such as `omma.v1.SearchService/Search`, with its request, such as `omma.v1.SearchRequest`.
pub(crate) fn methods() -> Vec<(String, String)> {
    let mut all = Vec::new();
    // The descriptors are compiled in, and can be read.
    for file in FileDescriptorSet::decode(omma_proto::DESCRIPTORS)
        .unwrap_or_default()
        .file
    {
        for service in &file.service {
            for method in &service.method {
                let request = method.input_type().trim_start_matches('.').to_owned();
                all.push((
                    format!("{}.{}/{}", file.package(), service.name(), method.name()),
                    request,
                ));
            }
        }
    }
    all
}

fn method_of(request: &str) -> &'static str {
    static BY_REQUEST: LazyLock<HashMap<String, String>> = LazyLock::new(|| {
        methods()
            .into_iter()
            .map(|(method, request)| (request, method))
            .collect()
    });
    BY_REQUEST.get(request).map_or("_OTHER", String::as_str)
}

/// The span of one call. If it is dropped before [`RpcSpan::end`], the call counts as cancelled.
#[derive(Debug)]
pub struct RpcSpan {
    span: Span,
    is_server: bool,
    has_ended: bool,
}

impl RpcSpan {
    /// For a call that is not traced.
    pub fn none() -> Self {
        Self {
            span: Span::none(),
            is_server: false,
            has_ended: true,
        }
    }

    /// For serving `method`, such as `omma.v1.SearchService/Search`. A caller in this process has no address.
    pub fn server(method: &str, peer: Option<SocketAddr>) -> Self {
        let span = tracing::info_span!(
            "rpc",
            otel.name = method,
            otel.kind = "server",
            otel.status_code = Empty
        );
        if let Some(peer) = peer {
            set(&span, "network.peer.address", peer.ip().to_string());
            set(&span, "network.peer.port", i64::from(peer.port()));
        }
        Self::new(span, method, true)
    }

    /// For a client's call of the public `rpc`, such as `Search`, with all its tries. `address` is `host:port`.
    pub fn client(rpc: &str, address: &str) -> Self {
        let method = || method_of(&format!("omma.v1.{rpc}Request"));
        let span = tracing::info_span!(target: "omma_client", "call", otel.name = method(), otel.kind = "client", otel.status_code = Empty);
        Self::outgoing(span, method, address)
    }

    /// For sending `R` to the shard node at `host:port`. Background work gets no span, as each would begin a trace.
    pub fn to_node<R: prost::Name>(address: &str) -> Self {
        Self::within_request(R::full_name, address)
    }

    fn within_request(request: fn() -> String, address: &str) -> Self {
        if Span::current().is_none() {
            return Self::none();
        }
        let method = || method_of(&request());
        let span = tracing::debug_span!(
            "call",
            otel.name = method(),
            otel.kind = "client",
            otel.status_code = Empty
        );
        Self::outgoing(span, method, address)
    }

    fn outgoing(span: Span, method: impl Fn() -> &'static str, address: &str) -> Self {
        if span.is_disabled() {
            return Self::none();
        }
        if let Ok(server) = address.parse::<Authority>() {
            set(
                &span,
                "server.address",
                server.host().trim_matches(['[', ']']).to_owned(),
            );
            server
                .port_u16()
                .into_iter()
                .for_each(|port| set(&span, "server.port", i64::from(port)));
        }
        Self::new(span, method(), false)
    }

    fn new(span: Span, method: &str, is_server: bool) -> Self {
        set(&span, "rpc.system.name", "grpc");
        set(&span, "rpc.method", method.to_owned());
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

    /// Records the outcome; `None` for success. Only the first one counts.
    pub fn end(&mut self, failure: Option<(Code, Option<Reason>)>) {
        if std::mem::replace(&mut self.has_ended, true) {
            return;
        }
        let (code, reason) = failure.unwrap_or((Code::Ok, None));
        set(&self.span, "rpc.response.status_code", code_name(code));
        reason
            .into_iter()
            .for_each(|reason| set(&self.span, "omma.reason", reason.name()));
        if code != Code::Ok && (!self.is_server || is_fault_of_server(code)) {
            set(&self.span, "error.type", code_name(code));
            self.span.record("otel.status_code", "ERROR");
        }
    }
}

impl Drop for RpcSpan {
    fn drop(&mut self) {
        self.end(Some((Code::Cancelled, None)));
    }
}

/// Notes in the current span which collection its call names, if any. The name need not be valid.
pub fn note_collection(name: &str) {
    if !name.is_empty() {
        set(
            &Span::current(),
            "omma.collection",
            shown_collection_name(name).to_owned(),
        );
    }
}

/// With other codes, the conventions count a call as an error of its client only.
fn is_fault_of_server(code: Code) -> bool {
    use Code::{DataLoss, DeadlineExceeded, Internal, Unavailable, Unimplemented, Unknown};
    matches!(
        code,
        Unknown | DeadlineExceeded | Unimplemented | Internal | Unavailable | DataLoss
    )
}

#[cfg(feature = "trace")]
fn set(span: &Span, key: &'static str, value: impl Into<opentelemetry::Value>) {
    tracing_opentelemetry::OpenTelemetrySpanExt::set_attribute(span, key, value);
}

#[cfg(not(feature = "trace"))]
fn set<T>(_: &Span, _: &'static str, _: T) {}

/// Name of a code in gRPC's documentation.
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
