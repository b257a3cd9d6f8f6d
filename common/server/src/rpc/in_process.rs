//! An in-process transport, with which a coordinator uses a shard node in the same process.
//!
//! Messages are still encoded and pass through the server's layers. They bypass HTTP/2 and the kernel, which would cost
//! more than a small search. The node's requests to itself use the same services, so it needs no port.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::{Request, Response};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use tokio::io::DuplexStream;
use tokio::sync::Semaphore;
use tonic::ConnectError;
use tonic::body::Body;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Service, ServiceExt};

use crate::serve::hold_until_sent;

type Services = BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>;

/// Maximum number of concurrent requests, which is more than a coordinator ever sends. The semaphore exists so that
/// `close` can wait for running requests.
const MAX_IN_FLIGHT: u32 = 1 << 16;
/// The buffer size of each direction of an in-memory connection.
const PIPE_BYTES: usize = 64 << 10;
const CLOSED_MESSAGE: &str = "the in-process shard node is not accepting requests";

/// A connection to the services of a shard node, for callers in the same process. Clones share the connection.
///
/// Before [`InProcessChannel::open`] and after [`InProcessChannel::close`], calls fail as if the port were closed.
#[derive(Debug, Clone)]
pub struct InProcessChannel {
    /// The address of the node's port, if it has one.
    address: Option<Arc<str>>,
    services: Arc<Mutex<Option<Services>>>,
    permits: Arc<Semaphore>,
}

impl InProcessChannel {
    /// Creates a connection that is not open yet. `address` is the `host:port` of the node, or `None` if it
    /// has no port.
    pub fn new(address: Option<&str>) -> Self {
        Self {
            address: address.map(Arc::from),
            services: Arc::default(),
            permits: Arc::new(Semaphore::new(MAX_IN_FLIGHT as usize)),
        }
    }

    /// Returns whether requests to `address` belong on this channel. A node without a port has no peers, so every
    /// address is one that it had earlier, and that another program may be using by now.
    pub fn serves(&self, address: &str) -> bool {
        self.address.as_deref().is_none_or(|own_address| own_address == address)
    }

    /// Opens an in-memory HTTP/2 connection to the services, for callers that need a [`tonic::transport::Channel`].
    pub(crate) fn connect(&self) -> std::io::Result<DuplexStream> {
        if self.services.lock().is_none() {
            return Err(std::io::Error::new(
                std::io::ErrorKind::ConnectionRefused,
                CLOSED_MESSAGE,
            ));
        }

        let (client_end, server_end) = tokio::io::duplex(PIPE_BYTES);
        let channel = self.clone();
        let service =
            hyper::service::service_fn(move |request: Request<Incoming>| channel.clone().call(request.map(Body::new)));
        // The task ends when the client closes its end. The client also gets any error.
        tokio::spawn(http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(server_end), service));
        Ok(client_end)
    }

    /// Starts serving requests. Callers are trusted, so `services` must not require client certificates.
    pub fn open<S>(&self, services: S)
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + Sync + 'static,
        S::Future: Send + 'static,
    {
        *self.services.lock() = Some(BoxCloneSyncService::new(services));
    }

    /// Rejects new requests, and waits up to `timeout` for running requests to finish.
    pub async fn close(&self, timeout: Duration) {
        *self.services.lock() = None;
        let _ = tokio::time::timeout(timeout, self.permits.acquire_many(MAX_IN_FLIGHT)).await;
        self.permits.close();
    }
}

impl Service<Request<Body>> for InProcessChannel {
    type Response = Response<Body>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, BoxError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let services = self.services.lock().clone();
        let permit = self.permits.clone().try_acquire_owned();
        Box::pin(async move {
            let (Some(services), Ok(permit)) = (services, permit) else {
                return Err(ConnectError(CLOSED_MESSAGE.into()).into());
            };
            match services.oneshot(request).await {
                Ok(response) => Ok(hold_until_sent(response, permit)),
                Err(never) => match never {},
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;
    use tokio::sync::oneshot;

    use super::*;

    fn request() -> Request<Body> {
        Request::new(Body::empty())
    }

    #[tokio::test]
    async fn requests_fail_before_open_and_after_close() {
        let channel = InProcessChannel::new(None);
        let assert_connect_error = |error: BoxError| assert!(error.is::<ConnectError>(), "{error}");
        assert_connect_error(channel.clone().oneshot(request()).await.unwrap_err());

        channel.open(tower::service_fn(|_| async {
            Ok(Response::new(Body::new("yes".to_owned())))
        }));
        let response = channel.clone().oneshot(request()).await.unwrap();
        assert_eq!(response.into_body().collect().await.unwrap().to_bytes(), "yes");

        channel.close(Duration::ZERO).await;
        assert_connect_error(channel.oneshot(request()).await.unwrap_err());
    }

    #[tokio::test]
    async fn a_dialer_reaches_a_node_without_a_port_at_any_address() {
        let channel = InProcessChannel::new(None);
        let dialer = crate::rpc::PeerDialer::default().with_in_process(Some(channel.clone()));
        let send = |address| {
            dialer
                .node_channel(address, Duration::from_secs(60))
                .unwrap()
                .oneshot(request())
        };
        assert!(send("in-process").await.is_err(), "the channel is not open yet");

        channel.open(tower::service_fn(|_| async {
            Ok(Response::new(Body::new("yes".to_owned())))
        }));
        for address in ["in-process", "127.0.0.1:1"] {
            let response = send(address).await.unwrap();
            assert_eq!(response.into_body().collect().await.unwrap().to_bytes(), "yes");
        }
    }

    #[test]
    fn a_node_with_a_port_is_served_only_at_its_address() {
        let channel = InProcessChannel::new(Some("127.0.0.1:1"));
        assert!(channel.serves("127.0.0.1:1") && !channel.serves("127.0.0.1:2"));
    }

    #[tokio::test]
    async fn closing_waits_for_running_calls() {
        let channel = InProcessChannel::new(None);
        let (release, release_signal) = oneshot::channel::<()>();
        let release_signal = Arc::new(Mutex::new(Some(release_signal)));
        channel.open(tower::service_fn(move |_| {
            let release_signal = release_signal.lock().take();
            async move {
                if let Some(release_signal) = release_signal {
                    let _ = release_signal.await;
                }
                Ok(Response::new(Body::new("late".to_owned())))
            }
        }));

        let call = tokio::spawn(channel.clone().oneshot(request()));
        tokio::task::yield_now().await;
        let closing = tokio::spawn({
            let channel = channel.clone();
            async move { channel.close(Duration::from_secs(60)).await }
        });
        tokio::task::yield_now().await;
        assert!(!closing.is_finished(), "a call is running");

        release.send(()).unwrap();
        let response = call.await.unwrap().unwrap();
        tokio::task::yield_now().await;
        assert!(!closing.is_finished(), "the response has not been read");
        drop(response);
        closing.await.unwrap();
    }
}
