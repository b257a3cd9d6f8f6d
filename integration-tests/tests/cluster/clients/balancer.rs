//! A TCP load balancer in front of two coordinators, which can lose the answers of the first one.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Result;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// TLS hides where a request begins, so a lossy connection loses all answers once the client has sent this many bytes. That is more
/// than a handshake, and less than the first window of HTTP/2.
pub(super) const LOSS_BYTES: usize = 24_000;

pub(super) struct Balancer {
    pub(super) address: String,
    is_lossy: watch::Sender<bool>,
    answered_bytes: Arc<AtomicUsize>,
    _accepting: JoinSet<()>,
}

impl Balancer {
    /// Connections go to `first`, and to `second` while that refuses them.
    pub(super) async fn start(first: String, second: String) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let (is_lossy, mut mode) = watch::channel(false);
        let answered_bytes = Arc::<AtomicUsize>::default();
        let answered = Arc::clone(&answered_bytes);
        let mut accepting = JoinSet::new();
        accepting.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let is_lossy = *mode.borrow_and_update();
                let (server, is_lossy) = match TcpStream::connect(&first).await {
                    Ok(server) => (Ok(server), is_lossy),
                    Err(_) => (TcpStream::connect(&second).await, false),
                };
                if let Ok(server) = server {
                    tokio::spawn(relay([client, server], is_lossy, mode.clone(), Arc::clone(&answered)));
                }
            }
        });
        Ok(Self {
            address,
            is_lossy,
            answered_bytes,
            _accepting: accepting,
        })
    }

    /// Cuts all connections, so that the next ones go to the first coordinator again.
    pub(super) fn reset(&self, is_lossy: bool) {
        self.is_lossy.send_replace(is_lossy);
        self.answered_bytes.store(0, Ordering::SeqCst);
    }

    /// Bytes that the coordinators have sent since the last reset.
    pub(super) fn answered_bytes(&self) -> usize {
        self.answered_bytes.load(Ordering::SeqCst)
    }
}

async fn relay(
    mut ends: [TcpStream; 2],
    is_lossy: bool,
    mut mode: watch::Receiver<bool>,
    answered: Arc<AtomicUsize>,
) -> Result<()> {
    ends.iter().try_for_each(|end| end.set_nodelay(true))?;
    let [(from_client, to_client), (from_server, to_server)] = ends.each_mut().map(TcpStream::split);
    let sent = AtomicUsize::new(0);
    let passes = || !is_lossy || sent.load(Ordering::SeqCst) < LOSS_BYTES;
    tokio::select! {
        biased;
        _ = mode.changed() => Ok(()),
        ended = pump(from_client, to_server, &sent, || true) => ended,
        ended = pump(from_server, to_client, &answered, passes) => ended,
    }
}

async fn pump(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    count: &AtomicUsize,
    passes: impl Fn() -> bool,
) -> Result<()> {
    let mut buffer = vec![0; 16 << 10];
    while let length @ 1.. = from.read(&mut buffer).await? {
        count.fetch_add(length, Ordering::SeqCst);
        if passes() {
            to.write_all(&buffer[..length]).await?;
        }
    }
    Ok(())
}
