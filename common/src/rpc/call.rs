//! Metrics of one call, from its arrival to the end of its response.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Instant;

use futures::stream;
use http::HeaderMap;
use http_body::Body as _;
use http_body_util::StreamBody;
use tonic::body::Body;
use tonic::{Code, Status};

use crate::error::reason_of;
use crate::metrics::{Counter, Gauge, Histogram};
use crate::rpc_span::{RpcSpan, code_name};
use crate::serve::RunningRequest;

/// Metrics of one method.
#[derive(Debug)]
pub(super) struct Stats {
    pub(super) rpc: String,
    ok: Counter,
    pub(super) in_flight: Gauge,
    duration: Histogram,
}

impl Stats {
    pub(super) fn new(rpc: &str) -> Self {
        Self {
            ok: super::REQUESTS.with(&[rpc, code_name(Code::Ok)]),
            in_flight: super::IN_FLIGHT.with(&[rpc]),
            duration: super::DURATION.with(&[rpc]),
            rpc: rpc.to_owned(),
        }
    }
}

/// A running call.
#[derive(Debug)]
pub(super) struct Call {
    stats: Arc<Stats>,
    pub(super) traced: RpcSpan,
    begun: Instant,
    ended: bool,
    /// Tells the connection that it is in use.
    _running: Option<RunningRequest>,
}

impl Call {
    pub(super) fn begin(stats: Arc<Stats>, traced: RpcSpan, running: Option<RunningRequest>) -> Self {
        stats.in_flight.add(1);
        Self {
            stats,
            traced,
            begun: Instant::now(),
            ended: false,
            _running: running,
        }
    }

    /// Ends the call with the status in these headers or trailers; `false` if they have none.
    pub(super) fn end_with(&mut self, headers: &HeaderMap) -> bool {
        match headers.get("grpc-status").map(|code| code.as_bytes()) {
            None => return false,
            Some(b"0") => self.end(None),
            Some(_) => self.end(Status::from_header_map(headers).as_ref()),
        }
        true
    }

    /// Passes a body through, within the call's span, and ends the call when the body ends or is dropped.
    pub(super) fn end_with_body(mut self, mut body: Body) -> Body {
        Body::new(StreamBody::new(stream::poll_fn(move |context| {
            let frame = ready!(self.traced.span().in_scope(|| Pin::new(&mut body).poll_frame(context)));
            match &frame {
                Some(Ok(frame)) => {
                    if let Some(trailers) = frame.trailers_ref() {
                        self.end_with(trailers);
                    }
                }
                Some(Err(status)) => self.end(Some(status)),
                None => self.end(None),
            }
            Poll::Ready(frame)
        })))
    }

    pub(super) fn end(&mut self, failure: Option<&Status>) {
        if std::mem::replace(&mut self.ended, true) {
            return;
        }
        self.stats.in_flight.add(-1);
        self.stats.duration.observe_duration(self.begun.elapsed());
        let failure = failure.map(|status| (status.code(), reason_of(status)));
        self.traced.end(failure);
        let Some((code, reason)) = failure else {
            return self.stats.ok.inc();
        };
        let (rpc, reason) = (self.stats.rpc.as_str(), reason.map_or("NONE", |r| r.name()));
        super::REQUESTS.with(&[rpc, code_name(code)]).inc();
        super::ERRORS.with(&[rpc, reason]).inc();
    }
}

impl Drop for Call {
    /// The client has gone, or the response was dropped.
    fn drop(&mut self) {
        self.end(Some(&Status::cancelled("")));
    }
}
