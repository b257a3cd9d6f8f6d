//! Tracks one RPC from the arrival of the request to the end of the response.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Instant;

use futures::stream;
use http::HeaderMap;
use http_body::Body as _;
use http_body_util::StreamBody;
use omma_common::error::reason_of;
use omma_common::rpc_span::{RpcSpan, code_name};
use tonic::body::Body;
use tonic::{Code, Status};

use crate::metrics::{Counter, Gauge, Histogram};
use crate::serve::RunningRequest;

/// Metrics of one method.
#[derive(Debug)]
pub(super) struct MethodMetrics {
    /// The method's name, such as `omma.v1.SearchService/Search`.
    pub(super) rpc: String,
    successes: Counter,
    pub(super) in_flight: Gauge,
    duration: Histogram,
}

impl MethodMetrics {
    pub(super) fn new(rpc: &str) -> Self {
        Self {
            successes: super::REQUESTS.with(&[rpc, code_name(Code::Ok)]),
            in_flight: super::IN_FLIGHT.with(&[rpc]),
            duration: super::DURATION.with(&[rpc]),
            rpc: rpc.to_owned(),
        }
    }
}

/// An RPC in flight. Its outcome is recorded exactly once.
#[derive(Debug)]
pub(super) struct Call {
    metrics: Arc<MethodMetrics>,
    pub(super) rpc_span: RpcSpan,
    started_at: Instant,
    has_ended: bool,
    /// Marks the connection as busy. A server that reaches its connection limit prefers to close idle connections.
    _running_request: Option<RunningRequest>,
}

impl Call {
    pub(super) fn begin(
        metrics: Arc<MethodMetrics>,
        rpc_span: RpcSpan,
        running_request: Option<RunningRequest>,
    ) -> Self {
        metrics.in_flight.add(1);
        Self {
            metrics,
            rpc_span,
            started_at: Instant::now(),
            has_ended: false,
            _running_request: running_request,
        }
    }

    /// Ends the call if these headers or trailers contain a gRPC status, and returns whether they do.
    pub(super) fn end_if_status_present(&mut self, headers: &HeaderMap) -> bool {
        match headers.get("grpc-status").map(|code| code.as_bytes()) {
            None => return false,
            // The code 0 is `OK`.
            Some(b"0") => self.end(None),
            Some(_) => self.end(Status::from_header_map(headers).as_ref()),
        }
        true
    }

    /// Passes a body through, within the call's span, and ends the call when the body ends or is dropped.
    pub(super) fn end_after_body(mut self, mut body: Body) -> Body {
        Body::new(StreamBody::new(stream::poll_fn(move |context| {
            let frame = ready!(
                self.rpc_span
                    .span()
                    .in_scope(|| Pin::new(&mut body).poll_frame(context))
            );
            match &frame {
                Some(Ok(frame)) => {
                    if let Some(trailers) = frame.trailers_ref() {
                        self.end_if_status_present(trailers);
                    }
                }
                Some(Err(status)) => self.end(Some(status)),
                None => self.end(None),
            }
            Poll::Ready(frame)
        })))
    }

    /// Records the outcome, where `None` means success. Later outcomes are ignored.
    pub(super) fn end(&mut self, failure: Option<&Status>) {
        if self.has_ended {
            return;
        }
        self.has_ended = true;

        self.metrics.in_flight.add(-1);
        self.metrics.duration.observe_duration(self.started_at.elapsed());
        let failure = failure.map(|status| (status.code(), reason_of(status)));
        self.rpc_span.end(failure);
        let Some((code, reason)) = failure else {
            self.metrics.successes.inc();
            return;
        };

        let rpc = self.metrics.rpc.as_str();
        let reason = reason.map_or("NONE", |reason| reason.name());
        super::REQUESTS.with(&[rpc, code_name(code)]).inc();
        super::ERRORS.with(&[rpc, reason]).inc();
    }
}

impl Drop for Call {
    /// Records the call as canceled if it has not ended: the client disconnected, or the response was dropped.
    fn drop(&mut self) {
        self.end(Some(&Status::cancelled("")));
    }
}
