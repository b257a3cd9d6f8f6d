//! An in-process transport, with which a coordinator uses a shard node in the same process.
//!
//! Messages are still encoded and pass through the server's layers. They bypass HTTP/2 and the kernel, which would cost
//! more than a small search.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::{Request, Response};
use parking_lot::Mutex;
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

/// A connection to the services at one address, for callers in the same process. Clones share the connection.
///
/// Before [`InProcessChannel::open`] and after [`InProcessChannel::close`], calls fail as if the port were closed.
#[derive(Debug, Clone)]
pub struct InProcessChannel {
    address: Arc<str>,
    services: Arc<Mutex<Option<Services>>>,
    permits: Arc<Semaphore>,
}

impl InProcessChannel {
    /// Creates a connection that is not open yet. `address` is the `host:port` by which callers know the services.
    pub fn new(address: &str) -> Self {
        Self {
            address: address.into(),
            services: Arc::default(),
            permits: Arc::new(Semaphore::new(MAX_IN_FLIGHT as usize)),
        }
    }

    /// The address, as `host:port`.
    pub fn address(&self) -> &str {
        &self.address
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
                return Err(ConnectError("the in-process shard node is not accepting requests".into()).into());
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
        let channel = InProcessChannel::new("127.0.0.1:1");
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
    async fn closing_waits_for_running_calls() {
        let channel = InProcessChannel::new("127.0.0.1:1");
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
