//! Calls within one process: a coordinator uses the services of a shard node without a connection.
//!
//! Messages are encoded and pass the layers of the server as usual, but not HTTP/2 and the kernel, which would cost more
//! than a small search.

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

/// Concurrent calls: more than a coordinator makes.
const CALLS: u32 = 1 << 16;

/// A connection to the services at one address, for callers in the same process. Clones are the same connection.
///
/// Before [`InProcess::open`] and after [`InProcess::close`], calls fail as if the port were closed.
#[derive(Debug, Clone)]
pub struct InProcess {
    address: Arc<str>,
    services: Arc<Mutex<Option<Services>>>,
    calls: Arc<Semaphore>,
}

impl InProcess {
    /// A connection to the services at `address` (`host:port`, as callers write it), which may open later.
    pub fn at(address: &str) -> Self {
        Self {
            address: address.into(),
            services: Arc::default(),
            calls: Arc::new(Semaphore::new(CALLS as usize)),
        }
    }

    /// The address, as `host:port`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Starts to serve calls. Callers are trusted: `services` must not ask for certificates.
    pub fn open<S>(&self, services: S)
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + Sync + 'static,
        S::Future: Send + 'static,
    {
        *self.services.lock() = Some(BoxCloneSyncService::new(services));
    }

    /// Refuses new calls, and waits up to `timeout` for running ones.
    pub async fn close(&self, timeout: Duration) {
        *self.services.lock() = None;
        let _ = tokio::time::timeout(timeout, self.calls.acquire_many(CALLS)).await;
        self.calls.close();
    }
}

impl Service<Request<Body>> for InProcess {
    type Response = Response<Body>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, BoxError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let services = self.services.lock().clone();
        let permit = self.calls.clone().try_acquire_owned();
        Box::pin(async move {
            let (Some(services), Ok(permit)) = (services, permit) else {
                return Err(ConnectError("the shard node of this process does not serve".into()).into());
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
    async fn calls_fail_before_it_opens_and_after_it_closes() {
        let services = InProcess::at("127.0.0.1:1");
        let refused = |error: BoxError| assert!(error.is::<ConnectError>(), "{error}");
        refused(services.clone().oneshot(request()).await.unwrap_err());
        services.open(tower::service_fn(|_| async {
            Ok(Response::new(Body::new("yes".to_owned())))
        }));
        let answer = services.clone().oneshot(request()).await.unwrap();
        assert_eq!(answer.into_body().collect().await.unwrap().to_bytes(), "yes");
        services.close(Duration::ZERO).await;
        refused(services.oneshot(request()).await.unwrap_err());
    }

    #[tokio::test]
    async fn closing_waits_for_running_calls() {
        let services = InProcess::at("127.0.0.1:1");
        let (go, gone) = oneshot::channel::<()>();
        let gone = Arc::new(Mutex::new(Some(gone)));
        services.open(tower::service_fn(move |_| {
            let gone = gone.lock().take();
            async move {
                if let Some(gone) = gone {
                    let _ = gone.await;
                }
                Ok(Response::new(Body::new("late".to_owned())))
            }
        }));
        let call = tokio::spawn(services.clone().oneshot(request()));
        tokio::task::yield_now().await;
        let closing = tokio::spawn({
            let services = services.clone();
            async move { services.close(Duration::from_secs(60)).await }
        });
        tokio::task::yield_now().await;
        assert!(!closing.is_finished(), "a call is running");
        go.send(()).unwrap();
        let answer = call.await.unwrap().unwrap();
        tokio::task::yield_now().await;
        assert!(!closing.is_finished(), "its answer has not been read");
        drop(answer);
        closing.await.unwrap();
    }
}
