//! Client spans for the RPCs between Omma's servers.

use std::collections::HashMap;
use std::sync::LazyLock;

use omma_common::rpc_span::{RpcSpan, methods};
use tracing::Span;
use tracing::field::Empty;

/// Returns the name and the request type of each public and internal RPC method.
pub(super) fn all_methods() -> impl Iterator<Item = (String, String)> {
    [omma_proto::DESCRIPTORS, omma_proto_internal::DESCRIPTORS]
        .into_iter()
        .flat_map(methods)
}

/// Creates the client span for sending `R` to the shard node at `address` (`host:port`). If there is no current span,
/// the result is a no-op, so that background RPCs do not each start a new trace.
pub fn client_span<R: prost::Name>(address: &str) -> RpcSpan {
    child_of_current_span(R::full_name, address)
}

fn child_of_current_span(request_type_name: fn() -> String, address: &str) -> RpcSpan {
    static BY_REQUEST: LazyLock<HashMap<String, String>> =
        LazyLock::new(|| all_methods().map(|(method, request)| (request, method)).collect());

    if Span::current().is_none() {
        return RpcSpan::none();
    }
    let method = || BY_REQUEST.get(&request_type_name()).map_or("_OTHER", String::as_str);
    let span = tracing::debug_span!(
        "call",
        otel.name = method(),
        otel.kind = "client",
        otel.status_code = Empty
    );
    RpcSpan::from_client_span(span, method, address)
}
