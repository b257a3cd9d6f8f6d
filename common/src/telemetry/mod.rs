//! Logs and traces: `tracing` writes to standard error, and via OTLP to a collector if one is configured.
//!
//! Trace context is propagated in the W3C `traceparent` header. [`inject`] writes it into an outgoing request, and
//! [`set_remote_parent`] reads it from an incoming request. [`ParentSpan`] lets other threads add child spans to a
//! request's span.

#[cfg(feature = "server")]
mod args;
#[cfg(feature = "server")]
mod library_log_limit;
mod parent_span;
mod propagation;

#[cfg(feature = "server")]
pub use args::{DEFAULT_FILTER, Telemetry, TelemetryArgs, TelemetryError};
pub use parent_span::ParentSpan;
pub use propagation::{child_span_if_traced, inject, is_traced, link, set_remote_parent, trace_id};

/// Name of the instrumentation library.
const TRACER_NAME: &str = "omma";
