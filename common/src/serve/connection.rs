//! One connection of a server.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Fuse, FusedFuture};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, sleep_until};
use tonic::transport::server::Connected;

use super::connection_table::{RunningRequest, Usage};
use super::limits::ConnectionLimits;
use crate::tls::{MaybeTlsStream, PeerKind};

/// Delay before streams end after the client was told to reconnect, so that they restart on the new connection.
const AFTER_RETIREMENT: Duration = Duration::from_secs(1);

/// Facts about the connection of a request. An extension of each request.
#[derive(Debug, Clone)]
pub struct ConnectInfo {
    /// Address of the client.
    pub address: SocketAddr,
    /// Kind of process that the client's certificate names; `None` if the port asks for no certificates.
    pub kind: Option<PeerKind>,
    /// Time from which the connection takes no new requests.
    retires: Instant,
    usage: Arc<Usage>,
}

impl ConnectInfo {
    /// Returns when the connection takes no new requests. Long-lived streams should then end, so that they restart on
    /// another connection before this one is closed.
    pub fn retired(&self) -> impl Future<Output = ()> + Send + 'static {
        sleep_until(self.retires)
    }

    /// Marks a request as running, until the guard is dropped.
    pub fn begin_request(&self) -> RunningRequest {
        self.usage.begin_request()
    }
}

/// A connection that ends by itself when it is too old or is evicted.
pub struct Connection {
    wire: MaybeTlsStream,
    info: ConnectInfo,
    end: Fuse<BoxFuture<'static, ()>>,
}

impl Connection {
    pub(super) fn new(
        wire: MaybeTlsStream,
        address: SocketAddr,
        kind: Option<PeerKind>,
        usage: Arc<Usage>,
        limits: &ConnectionLimits,
    ) -> Self {
        let (now, used) = (Instant::now(), usage.clone());
        let oldest = now + limits.end();
        let end = async move {
            tokio::select! {
                () = sleep_until(oldest) => {}
                () = used.evicted.notified() => {}
            }
        };
        let info = ConnectInfo {
            address,
            kind,
            retires: now + limits.age() + AFTER_RETIREMENT,
            usage,
        };
        Self {
            wire,
            info,
            end: end.boxed().fuse(),
        }
    }

    fn poll_ended(&mut self, cx: &mut Context<'_>) -> bool {
        self.end.is_terminated() || self.end.poll_unpin(cx).is_ready()
    }

    /// The result of a write, or an error if the write waits on a connection that has ended. A client that does not read is
    /// not read from either, so `poll_read` would not notice the end.
    fn unless_ended<T>(&mut self, cx: &mut Context<'_>, written: Poll<std::io::Result<T>>) -> Poll<std::io::Result<T>> {
        match written.is_pending() && self.poll_ended(cx) {
            true => Poll::Ready(Err(std::io::ErrorKind::ConnectionAborted.into())),
            false => written,
        }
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
        // Checked first: a client that always sends would otherwise never be closed.
        if self.poll_ended(cx) {
            // Looks like the end of the client's side.
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.wire).poll_read(cx, buf)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<std::io::Result<usize>> {
        let written = Pin::new(&mut self.wire).poll_write(cx, buf);
        self.unless_ended(cx, written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        let flushed = Pin::new(&mut self.wire).poll_flush(cx);
        self.unless_ended(cx, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        let shut = Pin::new(&mut self.wire).poll_shutdown(cx);
        self.unless_ended(cx, shut)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[std::io::IoSlice<'_>],
    ) -> Poll<std::io::Result<usize>> {
        let written = Pin::new(&mut self.wire).poll_write_vectored(cx, bufs);
        self.unless_ended(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.wire.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::super::connection_table::ConnectionTable;
    use super::*;

    async fn connected(table: &ConnectionTable) -> (TcpStream, Connection) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let other = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (tcp, address) = listener.accept().await.unwrap();
        let limits = ConnectionLimits {
            max_connections: 1,
            handshake_seconds: 1,
            max_connection_age_seconds: 3600,
        };
        let usage = table.add(address.ip());
        (other, Connection::new(Box::new(tcp), address, None, usage, &limits))
    }

    #[tokio::test]
    async fn an_evicted_connection_ends_even_if_it_is_busy() {
        let table = ConnectionTable::new(1);
        // One end never reads, the other one always sends.
        let (_silent, mut writes) = connected(&table).await;
        let (mut talks, mut reads) = connected(&table).await;
        let unread = async { while writes.write_all(&[7; 1 << 16]).await.is_ok() {} };
        tokio::time::timeout(Duration::from_secs(10), unread)
            .await
            .expect("it ends, though something waits to be written");
        let talking = tokio::spawn(async move { while talks.write_all(&[7; 1 << 10]).await.is_ok() {} });
        assert!(reads.read(&mut [0; 8]).await.unwrap() > 0);
        let _next = table.add([127, 0, 0, 1].into());
        while reads.read(&mut [0; 8]).await.unwrap() > 0 {}
        talking.abort();
    }
}
