//! A tower layer that counts, times and traces calls.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use http::{HeaderMap, HeaderValue, Request, Response};
use tonic::Status;
use tonic::body::Body;
use tower::{Layer, Service};
use tracing::Instrument;

use super::call::{Call, Stats};
use crate::rpc_span::{RpcSpan, methods};
use crate::serve::ConnectInfo;
use crate::telemetry;

/// Which calls are traced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Traces {
    /// All calls. A call without a trace begins one.
    Begin,
    /// Only calls that are part of a trace.
    Continue,
}

/// Counts, times and traces every call of a server. Must be the outermost layer.
#[derive(Debug, Clone)]
pub struct RpcLayer {
    traces: Traces,
    known: Arc<HashMap<String, OnceLock<Arc<Stats>>>>,
    /// One label for health checks, reflection and unknown methods.
    other: Arc<Stats>,
}

impl RpcLayer {
    /// Creates the layer for the methods of Omma's protocol.
    pub fn new(traces: Traces) -> Self {
        super::init();
        let known = methods().into_iter().map(|(rpc, _)| (rpc, OnceLock::new())).collect();
        Self {
            traces,
            known: Arc::new(known),
            other: Arc::new(Stats::new("other")),
        }
    }

    fn begin<B>(&self, request: &Request<B>) -> Call {
        let running = request
            .extensions()
            .get::<ConnectInfo>()
            .map(ConnectInfo::begin_request);
        match self.known.get_key_value(request.uri().path().trim_start_matches('/')) {
            None => Call::begin(self.other.clone(), RpcSpan::none(), running),
            Some((rpc, stats)) => {
                let stats = stats.get_or_init(|| Arc::new(Stats::new(rpc)));
                Call::begin(stats.clone(), self.span(rpc, request), running)
            }
        }
    }

    fn span<B>(&self, rpc: &str, request: &Request<B>) -> RpcSpan {
        if self.traces == Traces::Continue && !telemetry::is_traced(request.headers()) {
            return RpcSpan::none();
        }
        let traced = RpcSpan::server(rpc, request.extensions().get::<ConnectInfo>().map(|info| info.address));
        telemetry::follow(traced.span(), request.headers());
        traced
    }
}

impl<S> Layer<S> for RpcLayer {
    type Service = RpcService<S>;

    fn layer(&self, inner: S) -> RpcService<S> {
        RpcService {
            inner,
            layer: self.clone(),
        }
    }
}

/// A service within [`RpcLayer`].
#[derive(Debug, Clone)]
pub struct RpcService<S> {
    inner: S,
    layer: RpcLayer,
}

impl<S, R> Service<Request<R>> for RpcService<S>
where
    S: Service<Request<R>, Response = Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, S::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<R>) -> Self::Future {
        shorten(request.headers_mut());
        let mut call = self.layer.begin(&request);
        let span = call.traced.span().clone();
        let answer = span.in_scope(|| self.inner.call(request));
        let counted = async move {
            let response = answer.await.inspect_err(|_| call.end(Some(&Status::unknown(""))))?;
            // If the call failed without a body, the status is in the headers.
            let ended = call.end_with(response.headers());
            Ok::<_, S::Error>(if ended {
                response
            } else {
                response.map(|body| call.end_with_body(body))
            })
        };
        Box::pin(counted.instrument(span))
    }
}

/// Shortens the one header that the transport repeats in its refusals. Otherwise refusals would cost far more than they
/// should, and use memory that no limit counts.
fn shorten(headers: &mut HeaderMap) {
    const ENCODING: &str = "grpc-encoding";
    // Registered encodings have short names.
    if let Some(encoding) = headers.get_mut(ENCODING).filter(|encoding| encoding.len() > 64) {
        *encoding = HeaderValue::from_static("unknown");
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt, Empty as NoBody};
    use tower::ServiceExt;

    use super::*;
    use crate::error::{ApiError, Reason};

    const RPC: &str = "omma.v1.SearchService/Search";

    fn request(rpc: &str) -> Request<NoBody<bytes::Bytes>> {
        Request::builder()
            .uri(format!("http://x/{rpc}"))
            .body(NoBody::new())
            .unwrap()
    }

    fn count(rpc: &str, code: &str) -> u64 {
        super::super::REQUESTS.with(&[rpc, code]).get()
    }

    #[test]
    fn long_encoding_names_are_shortened() {
        for (sent, seen) in [("gzip".to_owned(), "gzip"), ("x".repeat(65), "unknown")] {
            let mut headers =
                HeaderMap::from_iter([(http::HeaderName::from_static("grpc-encoding"), sent.parse().unwrap())]);
            shorten(&mut headers);
            assert_eq!(headers["grpc-encoding"], seen);
        }
    }

    #[tokio::test]
    async fn each_call_is_counted_once_however_it_ends() {
        let layer = RpcLayer::new(Traces::Begin);
        let answer = |request: Request<NoBody<bytes::Bytes>>| async move {
            let mut trailers = HeaderMap::new();
            trailers.insert("grpc-status", "0".parse().unwrap());
            let good = NoBody::new().with_trailers(async move { Some(Ok(trailers)) });
            Ok::<_, std::convert::Infallible>(match request.uri().path() {
                "/omma.v1.SearchService/Search" => Response::new(Body::new(good)),
                _ => ApiError::new(Reason::Overloaded, "busy").to_status().into_http(),
            })
        };
        let service = layer.layer(tower::service_fn(answer));
        let before = (count(RPC, "OK"), count(RPC, "CANCELLED"));
        let response = service.clone().oneshot(request(RPC)).await.unwrap();
        assert_eq!(layer.known[RPC].get().unwrap().in_flight.get(), 1);
        response.into_body().collect().await.unwrap();
        // A response that the client does not read to its end.
        drop(service.clone().oneshot(request(RPC)).await.unwrap());
        assert_eq!(
            (count(RPC, "OK"), count(RPC, "CANCELLED")),
            (before.0 + 1, before.1 + 1)
        );
        assert_eq!(layer.known[RPC].get().unwrap().in_flight.get(), 0);

        let refused = "omma.v1.ImageService/GetImage";
        service.clone().oneshot(request(refused)).await.unwrap();
        assert_eq!(count(refused, "RESOURCE_EXHAUSTED"), 1);
        assert_eq!(super::super::ERRORS.with(&[refused, "OVERLOADED"]).get(), 1);
        service.oneshot(request("no.such.Service/Call")).await.unwrap();
        assert_eq!(count("other", "RESOURCE_EXHAUSTED"), 1);
    }
}
