//! Adds child spans to a request for work that is timed on another thread, such as a thread that processes batches.

use std::time::{Instant, SystemTime};

use opentelemetry::trace::{Span as _, SpanBuilder, TraceContextExt, Tracer};
use opentelemetry::{Context, KeyValue, global};
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;

use super::TRACER_NAME;

/// A handle to a request's span, to which timed intervals can be added as children. It is empty if the request is not
/// sampled, as most are not. Cheap to clone and to send to other threads.
#[derive(Debug, Clone, Default)]
pub struct ParentSpan(Option<Context>);

impl ParentSpan {
    /// Captures the current span.
    pub fn current() -> Self {
        let context = Span::current().context();
        let is_sampled = context.span().span_context().is_sampled();
        Self(is_sampled.then_some(context))
    }

    /// Returns whether the request is sampled.
    pub fn is_sampled(&self) -> bool {
        self.0.is_some()
    }

    /// Records the interval from `start` to `end` as a child span named `name`.
    pub fn record_child(&self, name: &'static str, start: Instant, end: Instant, attributes: &[(&'static str, i64)]) {
        let Some(context) = &self.0 else { return };

        // OpenTelemetry expects wall-clock times.
        let now = Instant::now();
        let system_now = SystemTime::now();
        let to_system_time = |instant: Instant| system_now - now.saturating_duration_since(instant);

        let attributes = attributes.iter().map(|(name, value)| KeyValue::new(*name, *value));
        let builder = SpanBuilder::from_name(name)
            .with_start_time(to_system_time(start))
            .with_attributes(attributes);
        global::tracer(TRACER_NAME)
            .build_with_context(builder, context)
            .end_with_timestamp(to_system_time(end));
    }
}
