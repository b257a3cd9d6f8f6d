//! Passes trace context between processes, as W3C `traceparent`.

use http::HeaderMap;
use opentelemetry::propagation::{Extractor, Injector, TextMapPropagator};
use opentelemetry::trace::TraceContextExt;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use tonic::metadata::{Ascii, MetadataKey, MetadataMap};
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;

struct MetadataInjector<'a>(&'a mut MetadataMap);

impl Injector for MetadataInjector<'_> {
    fn set(&mut self, key: &str, value: String) {
        if let (Ok(key), Ok(value)) = (MetadataKey::<Ascii>::from_bytes(key.as_bytes()), value.parse()) {
            self.0.insert(key, value);
        }
    }
}

struct HeaderExtractor<'a>(&'a HeaderMap);

impl Extractor for HeaderExtractor<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).and_then(|v| v.to_str().ok())
    }

    fn keys(&self) -> Vec<&str> {
        self.0.keys().map(http::HeaderName::as_str).collect()
    }
}

/// Writes the current span's context into an outgoing request, if the span belongs to a trace.
pub fn inject(metadata: &mut MetadataMap) {
    let span = Span::current();
    if !span.is_none() {
        TraceContextPropagator::new().inject_context(&span.context(), &mut MetadataInjector(metadata));
    }
}

/// Makes `span` a child of the context in an incoming request, if there is one.
pub fn set_remote_parent(span: &Span, headers: &HeaderMap) {
    if is_traced(headers) {
        let context = TraceContextPropagator::new().extract(&HeaderExtractor(headers));
        // Fails only if no OpenTelemetry layer is installed: then there is nothing to link.
        let _ = span.set_parent(context);
    }
}

/// Whether an incoming request is part of a trace.
pub fn is_traced(headers: &HeaderMap) -> bool {
    headers.contains_key("traceparent")
}

/// Returns the ID of the trace that the current span belongs to, in hexadecimal.
pub fn trace_id() -> Option<String> {
    let context = Span::current().context().span().span_context().clone();
    context.is_valid().then(|| context.trace_id().to_string())
}

/// Calls `create_span` if there is a current span, and otherwise returns a no-op span. This keeps background work, which
/// belongs to no request, from starting a new trace for each operation.
pub fn child_span_if_traced(create_span: impl FnOnce() -> Span) -> Span {
    if Span::current().is_none() {
        Span::none()
    } else {
        create_span()
    }
}

/// Links `span` to `other`, which is not its parent. Does nothing if `other` belongs to no trace.
pub fn link(span: &Span, other: &Span) {
    span.add_link(other.context().span().span_context().clone());
}
