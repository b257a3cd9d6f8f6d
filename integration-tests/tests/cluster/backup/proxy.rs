//! A TCP proxy that counts bytes, and can stop the writes to an object store.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Result;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

/// A proxy that runs until the end of the test.
#[derive(Default)]
pub(super) struct Proxy {
    pub(super) url: String,
    /// Notified when a write is held back.
    pub(super) stalled: Notify,
    max_writes: u64,
    writes: AtomicU64,
    bytes: AtomicU64,
    request_bytes: AtomicU64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Request,
    Response,
}

impl Proxy {
    /// Forwards connections to `address`. After `max_writes` PUT and DELETE requests, further ones hang forever.
    pub(super) async fn start(address: &str, max_writes: u64) -> Result<Arc<Self>> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        let proxy = Arc::new(Self {
            url,
            max_writes,
            ..Self::default()
        });
        tokio::spawn(proxy.clone().serve(listener, address.to_owned()));
        Ok(proxy)
    }

    /// Returns the number of bytes that were sent in both directions.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::SeqCst)
    }

    /// Returns the number of bytes that were sent to the server.
    pub(super) fn request_bytes(&self) -> u64 {
        self.request_bytes.load(Ordering::SeqCst)
    }

    async fn serve(self: Arc<Self>, listener: TcpListener, address: String) -> Result<()> {
        loop {
            let (from_client, to_client) = listener.accept().await?.0.into_split();
            let (from_server, to_server) = TcpStream::connect(&address).await?.into_split();
            tokio::spawn(self.clone().forward(Direction::Request, from_client, to_server));
            tokio::spawn(self.clone().forward(Direction::Response, from_server, to_client));
        }
    }

    async fn forward(
        self: Arc<Self>,
        direction: Direction,
        mut from: OwnedReadHalf,
        mut to: OwnedWriteHalf,
    ) -> Result<()> {
        to.as_ref().set_nodelay(true)?;
        let mut buffer = vec![0; 1 << 16];
        while let length @ 1.. = from.read(&mut buffer).await? {
            let chunk = &buffer[..length];
            let is_write = chunk.starts_with(b"PUT /") || chunk.starts_with(b"DELETE /");
            if is_write && self.writes.fetch_add(1, Ordering::SeqCst) >= self.max_writes {
                self.stalled.notify_one();
                std::future::pending::<()>().await;
            }
            self.bytes.fetch_add(length as u64, Ordering::SeqCst);
            if direction == Direction::Request {
                self.request_bytes.fetch_add(length as u64, Ordering::SeqCst);
            }
            to.write_all(chunk).await?;
        }
        Ok(())
    }
}
