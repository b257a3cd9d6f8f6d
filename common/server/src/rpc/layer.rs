//! A tower layer that counts, times and traces calls.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use http::{HeaderMap, HeaderValue, Request, Response};
use omma_common::rpc_span::RpcSpan;
use omma_common::telemetry;
use tonic::Status;
use tonic::body::Body;
use tower::{Layer, Service};
use tracing::Instrument;

use super::call::{Call, MethodMetrics};
use super::spans::all_methods;
use crate::serve::ConnectInfo;

/// Which requests a server traces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TracePolicy {
    /// Trace all requests. A request without trace context starts a new trace.
    AllRequests,
    /// Trace only requests that carry trace context.
    OnlyWithParent,
}

/// Counts, times and traces every call of a server. Must be the outermost layer.
#[derive(Debug, Clone)]
pub struct RpcLayer {
    trace_policy: TracePolicy,
    /// Metrics by method name. A method's series are created on its first request.
    metrics_by_method: Arc<HashMap<String, OnceLock<Arc<MethodMetrics>>>>,
    /// Metrics shared by health checks, reflection and unknown methods.
    fallback_metrics: Arc<MethodMetrics>,
}

impl RpcLayer {
    /// Creates the layer for the methods of Omma's protocol.
    pub fn new(trace_policy: TracePolicy) -> Self {
        super::init();
        let metrics_by_method = all_methods().map(|(rpc, _)| (rpc, OnceLock::new())).collect();
        Self {
            trace_policy,
            metrics_by_method: Arc::new(metrics_by_method),
            fallback_metrics: Arc::new(MethodMetrics::new("other")),
        }
    }

    fn begin<B>(&self, request: &Request<B>) -> Call {
        let running_request = request
            .extensions()
            .get::<ConnectInfo>()
            .map(ConnectInfo::begin_request);
        match self
            .metrics_by_method
            .get_key_value(request.uri().path().trim_start_matches('/'))
        {
            None => Call::begin(self.fallback_metrics.clone(), RpcSpan::none(), running_request),
            Some((rpc, metrics)) => {
                let metrics = metrics.get_or_init(|| Arc::new(MethodMetrics::new(rpc)));
                Call::begin(metrics.clone(), self.span(rpc, request), running_request)
            }
        }
    }

    fn span<B>(&self, rpc: &str, request: &Request<B>) -> RpcSpan {
        if self.trace_policy == TracePolicy::OnlyWithParent && !telemetry::is_traced(request.headers()) {
            return RpcSpan::none();
        }
        let rpc_span = RpcSpan::server(rpc, request.extensions().get::<ConnectInfo>().map(|info| info.address));
        telemetry::set_remote_parent(rpc_span.span(), request.headers());
        rpc_span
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

/// The service that [`RpcLayer`] wraps around an inner service.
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
        replace_long_encoding(request.headers_mut());
        let mut call = self.layer.begin(&request);
        let span = call.rpc_span.span().clone();
        let response_future = span.in_scope(|| self.inner.call(request));
        let tracked_response = async move {
            let response = response_future
                .await
                .inspect_err(|_| call.end(Some(&Status::unknown(""))))?;
            // If the call failed without a body, the status is in the headers.
            let has_ended = call.end_if_status_present(response.headers());
            Ok::<_, S::Error>(if has_ended {
                response
            } else {
                response.map(|body| call.end_after_body(body))
            })
        };
        Box::pin(tracked_response.instrument(span))
    }
}

/// Replaces an overlong `grpc-encoding` header, the only header that tonic echoes in its error responses. Otherwise a
/// client could make those responses large, using memory that no limit accounts for.
fn replace_long_encoding(headers: &mut HeaderMap) {
    const ENCODING: &str = "grpc-encoding";
    // The names of all registered encodings are much shorter than this.
    const MAX_ENCODING_BYTES: usize = 64;
    if let Some(encoding) = headers
        .get_mut(ENCODING)
        .filter(|encoding| encoding.len() > MAX_ENCODING_BYTES)
    {
        *encoding = HeaderValue::from_static("unknown");
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt, Empty as NoBody};
    use tower::ServiceExt;

    use super::*;
    use omma_common::error::{ApiError, Reason};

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
        for (sent, expected) in [("gzip".to_owned(), "gzip"), ("x".repeat(65), "unknown")] {
            let mut headers =
                HeaderMap::from_iter([(http::HeaderName::from_static("grpc-encoding"), sent.parse().unwrap())]);
            replace_long_encoding(&mut headers);
            assert_eq!(headers["grpc-encoding"], expected);
        }
    }

    #[tokio::test]
    async fn each_call_is_counted_once_however_it_ends() {
        let layer = RpcLayer::new(TracePolicy::AllRequests);
        let handler = |request: Request<NoBody<bytes::Bytes>>| async move {
            let mut trailers = HeaderMap::new();
            trailers.insert("grpc-status", "0".parse().unwrap());
            let ok_body = NoBody::new().with_trailers(async move { Some(Ok(trailers)) });
            Ok::<_, std::convert::Infallible>(match request.uri().path() {
                "/omma.v1.SearchService/Search" => Response::new(Body::new(ok_body)),
                _ => ApiError::new(Reason::Overloaded, "busy").to_status().into_http(),
            })
        };
        let service = layer.layer(tower::service_fn(handler));
        let ok_before = count(RPC, "OK");
        let canceled_before = count(RPC, "CANCELLED");

        let response = service.clone().oneshot(request(RPC)).await.unwrap();
        assert_eq!(layer.metrics_by_method[RPC].get().unwrap().in_flight.get(), 1);
        response.into_body().collect().await.unwrap();
        // A response that the client does not read to its end.
        drop(service.clone().oneshot(request(RPC)).await.unwrap());
        assert_eq!(
            (count(RPC, "OK"), count(RPC, "CANCELLED")),
            (ok_before + 1, canceled_before + 1)
        );
        assert_eq!(layer.metrics_by_method[RPC].get().unwrap().in_flight.get(), 0);

        let rejected = "omma.v1.ImageService/GetImage";
        service.clone().oneshot(request(rejected)).await.unwrap();
        assert_eq!(count(rejected, "RESOURCE_EXHAUSTED"), 1);
        assert_eq!(super::super::ERRORS.with(&[rejected, "OVERLOADED"]).get(), 1);
        service.oneshot(request("no.such.Service/Call")).await.unwrap();
        assert_eq!(count("other", "RESOURCE_EXHAUSTED"), 1);
    }
}
