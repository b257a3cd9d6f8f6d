//! Carries traces across processes and threads.
//!
//! Trace context is propagated in the W3C `traceparent` header. [`inject`] writes it into an outgoing request, and
//! [`set_remote_parent`] reads it from an incoming request. [`ParentSpan`] lets other threads add child spans to a
//! request's span.

mod parent_span;
mod propagation;

pub use parent_span::ParentSpan;
pub use propagation::{child_span_if_traced, inject, is_traced, link, set_remote_parent, trace_id};

/// Name of the instrumentation library.
pub const TRACER_NAME: &str = "omma";
