//! Serves the HTTP port: HTTP/1.1, with the same certificate and connection limits as the gRPC port.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::{Method, Request, Response};
use futures::{Stream, StreamExt};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use omma_common::serve::Connection;
use omma_common::shutdown::Shutdown;
use tokio::task::JoinSet;
use tonic::transport::server::Connected;
use tower::ServiceExt;

use super::call::Gateway;
use super::endpoint::Route;
use super::id_path::escape_id;
use super::page::PageConfig;
use super::{origin, page, router};
use crate::config::HttpArgs;

/// Time for a request's headers to arrive, and for which a connection may be idle.
const HEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// Most bytes of a request's headers, and of a body that are read at once.
const BUFFER: usize = 64 << 10;

/// Serves until `shutdown` begins, then finishes the running requests.
pub(crate) async fn serve(
    mut incoming: impl Stream<Item = std::io::Result<Connection>> + Unpin,
    routes: &'static [Route],
    gateway: Gateway,
    allowed: HttpArgs,
    page_config: PageConfig,
    shutdown: Shutdown,
) {
    let router = router::router(routes, &gateway, page_config);
    let allowed = Arc::new(allowed);
    let mut open = JoinSet::new();
    loop {
        tokio::select! {
            Some(Ok(connection)) = incoming.next() => {
                open.spawn(answer_all(connection, router.clone(), Arc::clone(&allowed), shutdown.clone()));
            }
            Some(_) = open.join_next() => {}
            () = shutdown.clone().begun() => break,
        }
    }
    drop(incoming);
    while open.join_next().await.is_some() {}
}

/// Serves all requests of one connection.
async fn answer_all(connection: Connection, router: Router, allowed: Arc<HttpArgs>, shutdown: Shutdown) {
    let info = connection.connect_info();
    let retired = info.retired();
    let service = service_fn(move |mut request: Request<hyper::body::Incoming>| {
        request.extensions_mut().insert(info.clone());
        let router = router.clone();
        let allowed = allowed.clone();
        async move { Ok::<_, Infallible>(answer(request.map(Body::new), router, &allowed).await) }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(BUFFER);
    let mut served = std::pin::pin!(http.serve_connection(TokioIo::new(connection), service));
    // Errors are caused by the client: it disconnected, or did not speak HTTP.
    tokio::select! {
        _ = served.as_mut() => return,
        () = retired => {}
        () = shutdown.begun() => {}
    }
    served.as_mut().graceful_shutdown();
    let _ = served.await;
}

async fn answer(mut request: Request<Body>, router: Router, allowed: &HttpArgs) -> Response<Body> {
    let origin = origin::check(request.headers(), allowed);
    escape_id(request.uri_mut());
    let mut response = match &origin {
        // A browser asks whether the page may send its request.
        Ok(Some(_)) if request.method() == Method::OPTIONS => Response::new(Body::empty()),
        Ok(_) => router
            .oneshot(request)
            .await
            .unwrap_or_else(|never: Infallible| match never {}),
        Err(failure) => page::for_rejected_origin(failure.answer(""), &request),
    };
    page::add_security_headers(&mut response);
    origin::share(&mut response, origin.ok().flatten());
    response
}
