//! HTTP server of the admin port. Connections are few, short and take one GET request each.

use std::collections::VecDeque;
use std::convert::Infallible;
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

use super::Probes;
use crate::metrics::{self, Scrape};

/// Most open connections.
const CONNECTIONS: usize = 16;
/// Longest time until the head of a request has arrived.
const HEAD_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest time of a connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// Most bytes of a request.
const MAX_REQUEST_BYTES: usize = 8 << 10;
/// Pause after a connection could not be accepted, for example for lack of file descriptors.
const AFTER_FAILURE: Duration = Duration::from_millis(100);

/// An open connection.
struct OpenConnection {
    task: AbortHandle,
    /// Whether its request has arrived.
    asked: Arc<AtomicBool>,
}

/// Serves until it is dropped. If there are too many connections, it closes the oldest one without a request, or else the
/// oldest one. So idle connections cannot keep probes out.
pub(super) async fn serve(listener: TcpListener, probes: Vec<Probes>) {
    let (probes, mut open) = (Arc::new(probes), VecDeque::<OpenConnection>::new());
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                open.retain(|connection| !connection.task.is_finished());
                if open.len() >= CONNECTIONS {
                    let silent = open
                        .iter()
                        .position(|connection| !connection.asked.load(Ordering::Relaxed));
                    if let Some(oldest) = open.remove(silent.unwrap_or(0)) {
                        oldest.task.abort();
                    }
                }
                let (probes, asked) = (probes.clone(), Arc::new(AtomicBool::new(false)));
                let answered = answer(stream, probes, asked.clone());
                let task = tokio::spawn(async move {
                    // A client that is too slow loses its connection.
                    let _ = tokio::time::timeout(CONNECTION_TIMEOUT, answered).await;
                });
                open.push_back(OpenConnection {
                    task: task.abort_handle(),
                    asked,
                });
            }
            Err(error) => {
                tracing::warn!(%error, "the admin port cannot take a connection");
                tokio::time::sleep(AFTER_FAILURE).await;
            }
        }
    }
}

async fn answer(stream: TcpStream, probes: Arc<Vec<Probes>>, asked: Arc<AtomicBool>) {
    let service = service_fn(move |request: Request<Incoming>| {
        asked.store(true, Ordering::Relaxed);
        let probes = probes.clone();
        async move { Ok::<_, Infallible>(respond(request.method(), request.uri().path(), &probes).await) }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .max_buf_size(MAX_REQUEST_BYTES)
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service);
    // Errors are the client's: it disconnected, or did not speak HTTP.
    let _ = connection.await;
}

async fn respond(method: &Method, path: &str, probes: &Arc<Vec<Probes>>) -> Response<Full<Bytes>> {
    if method != Method::GET && method != Method::HEAD {
        return text(StatusCode::METHOD_NOT_ALLOWED, "only GET\n".to_owned());
    }
    match path {
        "/metrics" => {
            let probes = probes.clone();
            let rendered = tokio::task::spawn_blocking(move || {
                let mut scrape = Scrape::default();
                probes.iter().for_each(|v| v.scrape(&mut scrape));
                let help = "Always 1; the label has the version.";
                scrape.gauge("omma_build_info", help, &[("version", env!("CARGO_PKG_VERSION"))], 1.0);
                metrics::render(scrape)
            });
            match rendered.await {
                Ok(body) => with_type(StatusCode::OK, metrics::TEXT_FORMAT, body),
                Err(error) => text(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
            }
        }
        "/startupz" => probe_response(probes.iter().find_map(Probes::startup_step)),
        "/readyz" => probe_response(probes.iter().find_map(Probes::not_ready_reason)),
        "/livez" => probe_response(None),
        "/buildz" => text(StatusCode::OK, format!("omma {}\n", env!("CARGO_PKG_VERSION"))),
        "/" => text(StatusCode::OK, "/metrics /startupz /livez /readyz /buildz\n".to_owned()),
        _ => text(StatusCode::NOT_FOUND, "not found\n".to_owned()),
    }
}

/// 200, or 503 with the reason.
fn probe_response(problem: Option<String>) -> Response<Full<Bytes>> {
    match problem {
        None => text(StatusCode::OK, "ok\n".to_owned()),
        Some(problem) => text(StatusCode::SERVICE_UNAVAILABLE, format!("{problem}\n")),
    }
}

fn text(status: StatusCode, body: String) -> Response<Full<Bytes>> {
    with_type(status, "text/plain; charset=utf-8", body)
}

fn with_type(status: StatusCode, content_type: &'static str, body: String) -> Response<Full<Bytes>> {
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
        SECONDS,
    );
}

/// Measures the delay of the event loop, five times a second.
pub(super) async fn watch_event_loop() {
    const EVERY: Duration = Duration::from_millis(200);
    init();
    let mut ticks = tokio::time::interval(EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let asked = ticks.tick().await;
        EVENT_LOOP_DELAY.observe_duration(Instant::now().saturating_duration_since(asked));
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::admin::Admin;

    async fn get(admin: &Admin, request: &str) -> String {
        let mut stream = TcpStream::connect(admin.address()).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    }

    #[tokio::test]
    async fn probes_and_metrics_are_served() {
        let probes = Probes::default();
        probes.step("reading 3 of 5");
        let admin = Admin::serve("127.0.0.1:0", vec![probes]).await.unwrap().unwrap();
        for (path, status, body) in [
            ("/livez", "200 OK", "ok"),
            ("/startupz", "503 Service Unavailable", "reading 3 of 5"),
            ("/readyz", "503 Service Unavailable", "reading 3 of 5"),
            ("/metrics", "200 OK", "omma_process_resident_memory_bytes"),
            ("/buildz", "200 OK", env!("CARGO_PKG_VERSION")),
            ("/x", "404 Not Found", "not found"),
        ] {
            let answer = get(&admin, &format!("GET {path} HTTP/1.1\r\nhost: x\r\n\r\n")).await;
            assert!(
                answer.starts_with(&format!("HTTP/1.1 {status}")) && answer.contains(body),
                "{path}: {answer}"
            );
        }
        let answer = get(&admin, "POST /metrics HTTP/1.1\r\nhost: x\r\ncontent-length: 0\r\n\r\n").await;
        assert!(answer.starts_with("HTTP/1.1 405"), "{answer}");
    }

    #[tokio::test]
    async fn a_too_large_request_is_refused() {
        let admin = Admin::serve("127.0.0.1:0", vec![]).await.unwrap().unwrap();
        let answer = get(
            &admin,
            &format!("GET /livez HTTP/1.1\r\nx: {}\r\n\r\n", "y".repeat(20_000)),
        )
        .await;
        assert!(answer.starts_with("HTTP/1.1 431"), "{answer}");
    }

    #[tokio::test]
    async fn idle_connections_do_not_block_probes() {
        let admin = Admin::serve("127.0.0.1:0", vec![]).await.unwrap().unwrap();
        let mut silent = Vec::new();
        for _ in 0..10 * CONNECTIONS {
            silent.push(TcpStream::connect(admin.address()).await.unwrap());
        }
        let probe = get(&admin, "GET /livez HTTP/1.1\r\nhost: x\r\n\r\n");
        let answer = tokio::time::timeout(HEAD_TIMEOUT / 2, probe).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 200 OK"), "{answer}");
    }

    #[tokio::test]
    async fn the_admin_port_can_be_off() {
        assert!(Admin::serve("off", vec![]).await.unwrap().is_none());
        let error = Admin::serve("127.0.0.1:x", vec![]).await.unwrap_err();
        assert!(error.to_string().contains("--admin-listen"), "{error}");
    }
}
