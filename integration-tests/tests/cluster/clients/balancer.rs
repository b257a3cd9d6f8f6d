//! A TCP load balancer in front of two coordinators. It can drop the responses of the first one.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Result;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// A lossy connection drops all responses once the client has sent this many bytes. Counting bytes is necessary because
/// TLS hides request boundaries. The value is larger than a handshake, and smaller than the initial HTTP/2 window.
pub(super) const DROP_THRESHOLD_BYTES: usize = 24_000;

pub(super) struct Balancer {
    pub(super) address: String,
    is_lossy: watch::Sender<bool>,
    response_bytes: Arc<AtomicUsize>,
    _accept_task: JoinSet<()>,
}

impl Balancer {
    /// Starts forwarding connections to `first`, or to `second` while `first` is down.
    pub(super) async fn start(first: String, second: String) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let (is_lossy, mut mode) = watch::channel(false);
        let response_bytes = Arc::<AtomicUsize>::default();
        let response_counter = Arc::clone(&response_bytes);
        let mut accept_task = JoinSet::new();
        accept_task.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let is_lossy = *mode.borrow_and_update();
                let (server, is_lossy) = match TcpStream::connect(&first).await {
                    Ok(server) => (Ok(server), is_lossy),
                    Err(_) => (TcpStream::connect(&second).await, false),
                };
                if let Ok(server) = server {
                    tokio::spawn(relay(
                        [client, server],
                        is_lossy,
                        mode.clone(),
                        Arc::clone(&response_counter),
                    ));
                }
            }
        });

        Ok(Self {
            address,
            is_lossy,
            response_bytes,
            _accept_task: accept_task,
        })
    }

    /// Cuts all connections, so that the next ones go to the first coordinator again.
    pub(super) fn reset(&self, is_lossy: bool) {
        self.is_lossy.send_replace(is_lossy);
        self.response_bytes.store(0, Ordering::SeqCst);
    }

    /// Returns the number of bytes that the coordinators have sent since the last reset.
    pub(super) fn response_bytes(&self) -> usize {
        self.response_bytes.load(Ordering::SeqCst)
    }
}

async fn relay(
    mut streams: [TcpStream; 2],
    is_lossy: bool,
    mut mode: watch::Receiver<bool>,
    response_counter: Arc<AtomicUsize>,
) -> Result<()> {
    for stream in &streams {
        stream.set_nodelay(true)?;
    }
    let [(from_client, to_client), (from_server, to_server)] = streams.each_mut().map(TcpStream::split);
    let request_bytes = AtomicUsize::new(0);
    let should_forward = || !is_lossy || request_bytes.load(Ordering::SeqCst) < DROP_THRESHOLD_BYTES;
    tokio::select! {
        biased;
        _ = mode.changed() => Ok(()),
        result = pump(from_client, to_server, &request_bytes, || true) => result,
        result = pump(from_server, to_client, &response_counter, should_forward) => result,
    }
}

async fn pump(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    count: &AtomicUsize,
    should_forward: impl Fn() -> bool,
) -> Result<()> {
    let mut buffer = vec![0; 16 << 10];
    while let length @ 1.. = from.read(&mut buffer).await? {
        count.fetch_add(length, Ordering::SeqCst);
        if should_forward() {
            to.write_all(&buffer[..length]).await?;
        }
    }
    Ok(())
}
