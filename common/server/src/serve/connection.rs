//! An accepted connection that closes when it gets too old, or is evicted to make room for a new connection.
//!
//! At the *maximum age*, the server tells the client to reconnect, and the connection drains: running requests may
//! still finish. At the later *hard maximum age*, the connection is closed even if requests are running.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Fuse, FusedFuture};
use omma_common::tls::MaybeTlsStream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, sleep_until};
use tonic::transport::server::Connected;

use super::connection_table::{ConnectionActivity, RunningRequest};
use super::limits::ConnectionLimits;
use crate::tls::PeerRole;

/// Delay between telling the client to reconnect and ending its streams, so that they restart on the new connection.
const DRAIN_DELAY: Duration = Duration::from_secs(1);

/// Describes the connection on which a request arrived. Available as a request extension.
#[derive(Debug, Clone)]
pub struct ConnectInfo {
    /// Address of the client.
    pub address: SocketAddr,
    /// The role in the client's certificate, or `None` if the port does not require client certificates.
    pub peer_role: Option<PeerRole>,
    /// When the connection stops accepting new requests.
    drains_at: Instant,
    activity: Arc<ConnectionActivity>,
}

impl ConnectInfo {
    /// Completes when the connection starts draining. Long-lived streams should then end, so that they restart on
    /// another connection before this one is closed.
    pub fn wait_until_draining(&self) -> impl Future<Output = ()> + Send + 'static {
        sleep_until(self.drains_at)
    }

    /// Marks a request as running, until the guard is dropped.
    pub fn begin_request(&self) -> RunningRequest {
        self.activity.begin_request()
    }
}

/// A connection that closes itself when it reaches its hard maximum age or is evicted.
pub struct Connection {
    stream: MaybeTlsStream,
    info: ConnectInfo,
    /// Completes when the connection reaches its hard maximum age or is evicted.
    expiry: Fuse<BoxFuture<'static, ()>>,
}

impl Connection {
    pub(super) fn new(
        stream: MaybeTlsStream,
        address: SocketAddr,
        peer_role: Option<PeerRole>,
        activity: Arc<ConnectionActivity>,
        limits: &ConnectionLimits,
    ) -> Self {
        let now = Instant::now();
        let closes_at = now + limits.hard_max_age();
        let watched_activity = activity.clone();
        let expiry = async move {
            tokio::select! {
                () = sleep_until(closes_at) => {}
                () = watched_activity.eviction_signal.notified() => {}
            }
        };

        let info = ConnectInfo {
            address,
            peer_role,
            drains_at: now + limits.max_age() + DRAIN_DELAY,
            activity,
        };
        Self {
            stream,
            info,
            expiry: expiry.boxed().fuse(),
        }
    }

    fn poll_expired(&mut self, cx: &mut Context<'_>) -> bool {
        self.expiry.is_terminated() || self.expiry.poll_unpin(cx).is_ready()
    }

    /// Returns `result`, or an error if the write is blocked and the connection has expired. If a client stops reading
    /// responses, the server blocks on writing and no longer calls `poll_read`, so writes must check the expiry too.
    fn abort_if_expired<T>(
        &mut self,
        cx: &mut Context<'_>,
        result: Poll<std::io::Result<T>>,
    ) -> Poll<std::io::Result<T>> {
        if result.is_pending() && self.poll_expired(cx) {
            return Poll::Ready(Err(std::io::ErrorKind::ConnectionAborted.into()));
        }
        result
    }
}

impl Connected for Connection {
    type ConnectInfo = ConnectInfo;

    fn connect_info(&self) -> ConnectInfo {
        self.info.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<std::io::Result<()>> {
        // Check the expiry before reading. Otherwise a client that never stops sending could keep the connection open.
        if self.poll_expired(cx) {
            // Report end of file, as if the client had closed the connection.
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<std::io::Result<usize>> {
        let result = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.abort_if_expired(cx, result)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        let result = Pin::new(&mut self.stream).poll_flush(cx);
        self.abort_if_expired(cx, result)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        let result = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.abort_if_expired(cx, result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[std::io::IoSlice<'_>],
    ) -> Poll<std::io::Result<usize>> {
        let result = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.abort_if_expired(cx, result)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::super::connection_table::ConnectionTable;
    use super::*;

    async fn connect(table: &ConnectionTable) -> (TcpStream, Connection) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (tcp, address) = listener.accept().await.unwrap();
        let limits = ConnectionLimits {
            max_connections: 1,
            handshake_seconds: 1,
            max_connection_age_seconds: 3600,
        };
        let activity = table.add(address.ip());
        (client, Connection::new(Box::new(tcp), address, None, activity, &limits))
    }

    #[tokio::test]
    async fn an_evicted_connection_ends_even_if_it_is_busy() {
        let table = ConnectionTable::new(1);
        // The table has room for one connection, so each new connection evicts the previous one.
        // The first client never reads, and the second one never stops sending.
        let (_idle_client, mut blocked_connection) = connect(&table).await;
        let (mut busy_client, mut busy_connection) = connect(&table).await;

        let write_until_error = async { while blocked_connection.write_all(&[7; 1 << 16]).await.is_ok() {} };
        tokio::time::timeout(Duration::from_secs(10), write_until_error)
            .await
            .expect("eviction should abort the blocked write");

        let sender = tokio::spawn(async move { while busy_client.write_all(&[7; 1 << 10]).await.is_ok() {} });
        assert!(busy_connection.read(&mut [0; 8]).await.unwrap() > 0);
        let _next = table.add([127, 0, 0, 1].into());
        while busy_connection.read(&mut [0; 8]).await.unwrap() > 0 {}
        sender.abort();
    }
}
