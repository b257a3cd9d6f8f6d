//! The HTTP server of the admin port. It allows a few short-lived connections, each for a single GET or HEAD request.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::AbortHandle;
use tokio::time::{Instant, MissedTickBehavior};

use super::{MetricsNames, Probes};
use crate::metrics::{self, Scrape, Selection};

/// Maximum number of open connections.
const MAX_CONNECTIONS: usize = 16;
/// Timeout for receiving the request headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum lifetime of a connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a request.
const MAX_REQUEST_BYTES: usize = 8 << 10;
/// Pause after a connection could not be accepted, for example for lack of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// An open connection.
struct OpenConnection {
    task: AbortHandle,
    /// Whether its request has arrived.
    has_request: Arc<AtomicBool>,
}

/// Serves requests until the future is dropped. At the connection limit, it closes the oldest connection that has not
/// sent a request, or else the oldest of all, so that idle connections cannot block health probes.
///
/// `probes` has one entry for each server that runs in this process.
pub(super) async fn serve(listener: TcpListener, probes: Vec<Probes>, names: MetricsNames) {
    let probes = Arc::new(probes);
    let mut connections = VecDeque::<OpenConnection>::new();
    loop {
        let (stream, client) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "the admin port cannot accept a connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };

        connections.retain(|connection| !connection.task.is_finished());
        if connections.len() >= MAX_CONNECTIONS {
            let oldest_idle = connections
                .iter()
                .position(|connection| !connection.has_request.load(Ordering::Relaxed));
            if let Some(evicted) = connections.remove(oldest_idle.unwrap_or(0)) {
                evicted.task.abort();
            }
        }

        let has_request = Arc::new(AtomicBool::new(false));
        let selection = select_metrics(names, &probes, client.ip());
        let connection = serve_connection(stream, probes.clone(), selection, has_request.clone());
        let task = tokio::spawn(async move {
            // A client that is too slow loses its connection.
            let _ = tokio::time::timeout(CONNECTION_TIMEOUT, connection).await;
        });
        connections.push_back(OpenConnection {
            task: task.abort_handle(),
            has_request,
        });
    }
}

fn select_metrics(names: MetricsNames, probes: &[Probes], client: IpAddr) -> Selection {
    if names == MetricsNames::Everyone || probes.iter().all(|server| server.is_open_to(client)) {
        Selection::All
    } else {
        Selection::WithoutNames
    }
}

async fn serve_connection(
    stream: TcpStream,
    probes: Arc<Vec<Probes>>,
    selection: Selection,
    has_request: Arc<AtomicBool>,
) {
    let service = service_fn(move |request: Request<Incoming>| {
        has_request.store(true, Ordering::Relaxed);
        let probes = probes.clone();
        async move { Ok::<_, Infallible>(respond(request.method(), request.uri().path(), &probes, selection).await) }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(MAX_REQUEST_BYTES)
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service);
    // Ignore errors: they only mean that the client disconnected or did not speak HTTP.
    let _ = connection.await;
}

async fn respond(
    method: &Method,
    path: &str,
    probes: &Arc<Vec<Probes>>,
    selection: Selection,
) -> Response<Full<Bytes>> {
    if method != Method::GET && method != Method::HEAD {
        return text_response(StatusCode::METHOD_NOT_ALLOWED, "only GET\n".to_owned());
    }

    match path {
        "/metrics" => {
            let probes = probes.clone();
            let rendered = tokio::task::spawn_blocking(move || {
                let mut scrape = Scrape::default();
                for server in probes.iter() {
                    server.scrape(&mut scrape);
                }
                let help = "Always 1; the label has the version.";
                scrape.gauge("omma_build_info", help, &[("version", env!("CARGO_PKG_VERSION"))], 1.0);
                metrics::render(scrape, selection)
            });
            match rendered.await {
                Ok(body) => build_response(StatusCode::OK, metrics::TEXT_FORMAT, body),
                Err(error) => text_response(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
            }
        }
        "/startupz" => probe_response(probes.iter().find_map(Probes::startup_step)),
        "/readyz" => probe_response(probes.iter().find_map(Probes::not_ready_reason)),
        "/livez" => probe_response(None),
        "/buildz" => text_response(StatusCode::OK, format!("omma {}\n", env!("CARGO_PKG_VERSION"))),
        "/" => text_response(StatusCode::OK, "/metrics /startupz /livez /readyz /buildz\n".to_owned()),
        _ => text_response(StatusCode::NOT_FOUND, "not found\n".to_owned()),
    }
}

/// Responds with 200 if there is no `problem`, and otherwise with 503 and its description.
fn probe_response(problem: Option<String>) -> Response<Full<Bytes>> {
    match problem {
        None => text_response(StatusCode::OK, "ok\n".to_owned()),
        Some(problem) => text_response(StatusCode::SERVICE_UNAVAILABLE, format!("{problem}\n")),
    }
}

fn text_response(status: StatusCode, body: String) -> Response<Full<Bytes>> {
    build_response(status, "text/plain; charset=utf-8", body)
}

fn build_response(status: StatusCode, content_type: &'static str, body: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::from(body));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, header::HeaderValue::from_static(content_type));
    response
}

crate::metrics! {
    EVENT_LOOP_DELAY: Histogram = Histogram::new(
        "omma_event_loop_delay_seconds",
        "Delay with which the event loop wakes a task.",
        DURATION_BUCKETS,
    );
}

/// Measures how late the event loop wakes a timer, five times per second.
pub(super) async fn watch_event_loop() {
    const INTERVAL: Duration = Duration::from_millis(200);
    // Register the histogram. The `metrics!` macro above generates `init`.
    init();
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let scheduled = ticks.tick().await;
        EVENT_LOOP_DELAY.observe_duration(Instant::now().saturating_duration_since(scheduled));
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::admin::Admin;

    async fn send(admin: &Admin, request: &str) -> String {
        let mut stream = TcpStream::connect(admin.address()).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    }

    #[tokio::test]
    async fn probes_and_metrics_are_served() {
        let probes = Probes::default();
        probes.set_startup_step("reading 3 of 5");
        let admin = Admin::serve("127.0.0.1:0", vec![probes], MetricsNames::Auto)
            .await
            .unwrap()
            .unwrap();
        for (path, status, body) in [
            ("/livez", "200 OK", "ok"),
            ("/startupz", "503 Service Unavailable", "reading 3 of 5"),
            ("/readyz", "503 Service Unavailable", "reading 3 of 5"),
            ("/metrics", "200 OK", "omma_process_resident_memory_bytes"),
            ("/buildz", "200 OK", env!("CARGO_PKG_VERSION")),
            ("/x", "404 Not Found", "not found"),
        ] {
            let response = send(&admin, &format!("GET {path} HTTP/1.1\r\nhost: x\r\n\r\n")).await;
            assert!(
                response.starts_with(&format!("HTTP/1.1 {status}")) && response.contains(body),
                "{path}: {response}"
            );
        }
        let response = send(&admin, "POST /metrics HTTP/1.1\r\nhost: x\r\ncontent-length: 0\r\n\r\n").await;
        assert!(response.starts_with("HTTP/1.1 405"), "{response}");
    }

    #[test]
    fn names_go_only_to_clients_that_need_no_credentials_for_the_data() {
        use omma_common::tls::PlaintextPolicy::{Anywhere, Loopback};

        let open = |plaintext| {
            let probes = Probes::default();
            probes.mark_open(plaintext);
            probes
        };
        let local = IpAddr::from([127, 0, 0, 1]);
        let remote = IpAddr::from([192, 0, 2, 1]);
        for (servers, client, expected) in [
            (vec![open(Loopback)], local, Selection::All),
            (vec![open(Loopback)], remote, Selection::WithoutNames),
            (vec![open(Anywhere)], remote, Selection::All),
            (vec![Probes::default()], local, Selection::WithoutNames),
            (vec![open(Anywhere), Probes::default()], local, Selection::WithoutNames),
        ] {
            assert_eq!(select_metrics(MetricsNames::Auto, &servers, client), expected);
            assert_eq!(select_metrics(MetricsNames::Everyone, &servers, client), Selection::All);
        }
    }

    #[tokio::test]
    async fn an_oversized_request_is_rejected() {
        let admin = Admin::serve("127.0.0.1:0", vec![], MetricsNames::Auto)
            .await
            .unwrap()
            .unwrap();
        let response = send(
            &admin,
            &format!("GET /livez HTTP/1.1\r\nx: {}\r\n\r\n", "y".repeat(20_000)),
        )
        .await;
        assert!(response.starts_with("HTTP/1.1 431"), "{response}");
    }

    #[tokio::test]
    async fn idle_connections_do_not_block_probes() {
        let admin = Admin::serve("127.0.0.1:0", vec![], MetricsNames::Auto)
            .await
            .unwrap()
            .unwrap();
        let mut idle = Vec::new();
        for _ in 0..10 * MAX_CONNECTIONS {
            idle.push(TcpStream::connect(admin.address()).await.unwrap());
        }
        let probe = send(&admin, "GET /livez HTTP/1.1\r\nhost: x\r\n\r\n");
        let response = tokio::time::timeout(HEADER_TIMEOUT / 2, probe).await.unwrap();
        assert!(response.starts_with("HTTP/1.1 200 OK"), "{response}");
    }

    #[tokio::test]
    async fn the_admin_port_can_be_disabled() {
        assert!(Admin::serve("off", vec![], MetricsNames::Auto).await.unwrap().is_none());
        let error = Admin::serve("127.0.0.1:x", vec![], MetricsNames::Auto)
            .await
            .unwrap_err();
        assert!(error.to_string().contains("--admin-listen"), "{error}");
    }
}
