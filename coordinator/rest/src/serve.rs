//! Serves the HTTP port: HTTP/1.1, with the same certificate and connection limits as the gRPC port.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Method, Request, Response};
use futures::StreamExt;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use omma_common::shutdown::Shutdown;
use omma_coordinator::{HttpArgs, HttpPort, HttpServer};
use omma_server::serve::Connection;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tonic::transport::server::Connected;
use tower::ServiceExt;

use super::extra_route::ExtraRoute;
use super::router::{HttpService, router};
use super::{origin, web_ui};

/// The timeout for receiving a request's headers, which is also the idle timeout of a connection.
const HEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum size of a connection's read buffer, which also limits the size of request headers.
const MAX_BUFFER_BYTES: usize = 64 << 10;

/// Returns the server of the REST API and the web UI, for [`omma_coordinator::run`].
pub fn server(listener: TcpListener, extra_routes: Vec<ExtraRoute>) -> HttpServer {
    HttpServer {
        listener,
        serve: Box::new(move |port| Box::pin(serve(port, extra_routes))),
    }
}

/// Serves until shutdown begins, then finishes the running requests.
async fn serve(port: HttpPort, extra_routes: Vec<ExtraRoute>) {
    let HttpPort {
        connections: mut incoming,
        api,
        allowlist: config,
        grpc_endpoint,
        shutdown,
    } = port;
    let router = router(api, extra_routes, grpc_endpoint);
    let config = Arc::new(config);
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            Some(Ok(connection)) = incoming.next() => {
                connections.spawn(serve_connection(connection, router.clone(), Arc::clone(&config), shutdown.clone()));
            }
            Some(_) = connections.join_next() => {}
            () = shutdown.clone().wait() => break,
        }
    }

    drop(incoming);
    while connections.join_next().await.is_some() {}
}

/// Serves all requests of one connection.
async fn serve_connection(connection: Connection, router: HttpService, config: Arc<HttpArgs>, shutdown: Shutdown) {
    let connection_info = connection.connect_info();
    // Completes when the server wants to close this connection gracefully.
    let drain_signal = connection_info.wait_until_draining();
    let service = service_fn(move |mut request: Request<hyper::body::Incoming>| {
        request.extensions_mut().insert(connection_info.clone());
        let router = router.clone();
        let config = config.clone();
        async move { Ok::<_, Infallible>(handle_request(request.map(Body::new), router, &config).await) }
    });

    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(MAX_BUFFER_BYTES);
    let mut connection_future = std::pin::pin!(http.serve_connection(TokioIo::new(connection), service));
    // Connection errors are ignored, because the client causes them: it disconnected, or did not speak HTTP.
    tokio::select! {
        _ = connection_future.as_mut() => return,
        () = drain_signal => {}
        () = shutdown.wait() => {}
    }
    connection_future.as_mut().graceful_shutdown();
    let _ = connection_future.await;
}

async fn handle_request(request: Request<Body>, router: HttpService, config: &HttpArgs) -> Response<Body> {
    // `Ok(Some(_))` is an allowed cross-origin request, `Ok(None)` any other allowed request, and `Err` a rejection.
    let origin = origin::check_host_and_origin(request.headers(), config);
    let mut response = match &origin {
        // A CORS preflight request.
        Ok(Some(_)) if request.method() == Method::OPTIONS => Response::new(Body::empty()),
        Ok(_) => router
            .oneshot(request)
            .await
            .unwrap_or_else(|never: Infallible| match never {}),
        Err(error) => web_ui::rejected_origin_response(error.to_response(), &request),
    };
    web_ui::add_security_headers(&mut response);
    origin::add_cors_headers(&mut response, origin.ok().flatten());
    response
}
