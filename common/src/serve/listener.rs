//! Accepts connections: TCP, then TLS if it is on.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustls::ServerConfig;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;
use tokio_stream::wrappers::ReceiverStream;

use super::connection::Connection;
use super::connection_table::ConnectionTable;
use super::limits::ConnectionLimits;
use crate::log_limit::{LogLimit, LogPermit};
use crate::tls::{MaybeTlsStream, PeerConfigs, PeerKind, Reloadable};

/// Pause after a failed accept, mostly for lack of file descriptors. Connections that end meanwhile free some.
const AFTER_FAILURE: Duration = Duration::from_millis(50);
/// Accepted connections that wait for the server.
const READY: usize = 64;
/// Connections that the kernel queues until they are accepted. Tokio asks for 128, and a client beyond those waits a second.
const BACKLOG: i32 = 4096;
/// The name of HTTP/1.1 in a TLS handshake (ALPN).
const HTTP_1: &[u8] = b"http/1.1";
/// macOS has no hard limit of open files, but may refuse a soft limit above this.
const MACOS_OPEN_MAX: u64 = 10_240;
/// Limits log lines about failed handshakes.
static FAILED: LogLimit = LogLimit::new();

/// How a port is protected. Certificates are reloaded when their files change, and used from the next connection on.
#[derive(Debug, Clone)]
pub enum Security {
    /// Plain TCP.
    Plain,
    /// TLS. Any client may connect.
    Public(Reloadable<ServerConfig>),
    /// The same for HTTP/1.1. Browsers would choose HTTP/2 if the handshake offered it.
    Web(Reloadable<ServerConfig>),
    /// TLS with client certificates: for processes with a certificate of the cluster that names their kind.
    Peers(Reloadable<PeerConfigs>),
}

impl Security {
    fn config(&self) -> Option<Arc<ServerConfig>> {
        match self {
            Self::Plain => None,
            Self::Public(config) => Some(config.get()),
            Self::Web(config) => {
                let mut config = ServerConfig::clone(&config.get());
                config.alpn_protocols = vec![HTTP_1.to_vec()];
                Some(Arc::new(config))
            }
            Self::Peers(configs) => Some(configs.get().server.clone()),
        }
    }
}

/// Accepts connections of `listener` and returns them, ready to be served. Dropping the stream closes the port. Also raises
/// the process's limit of open files to the maximum: each connection needs one, and many systems start with 1,024.
pub fn listen(
    listener: TcpListener,
    security: Security,
    limits: ConnectionLimits,
) -> ReceiverStream<std::io::Result<Connection>> {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    // If one of these fails, its limit stays as it was.
    let _ = setrlimit(
        Resource::Nofile,
        Rlimit {
            current: maximum.or(Some(MACOS_OPEN_MAX)),
            maximum,
        },
    );
    let _ = rustix::net::listen(&listener, BACKLOG);
    let (ready, connections) = mpsc::channel(READY);
    tokio::spawn(async move {
        tokio::select! {
            () = ready.closed() => {}
            () = accept(listener, security, limits, &ready) => {}
        }
    });
    ReceiverStream::new(connections)
}

async fn accept(
    listener: TcpListener,
    security: Security,
    limits: ConnectionLimits,
    ready: &mpsc::Sender<std::io::Result<Connection>>,
) {
    let longest_handshake = Duration::from_secs(limits.handshake_seconds);
    let table = ConnectionTable::new(limits.max_connections);
    loop {
        let (tcp, address) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot take a connection");
                if [Errno::MFILE, Errno::NFILE]
                    .map(|e| Some(e.raw_os_error()))
                    .contains(&error.raw_os_error())
                {
                    table.evict_one();
                }
                tokio::time::sleep(AFTER_FAILURE).await;
                continue;
            }
        };
        // Fails only if the client is gone, which is noticed soon anyway.
        let _ = tcp.set_nodelay(true);
        let (usage, config, ready) = (table.add(address.ip()), security.config(), ready.clone());
        tokio::spawn(async move {
            let secured = tokio::select! {
                secured = secure(tcp, address, config, longest_handshake) => secured,
                () = usage.evicted.notified() => None,
            };
            if let Some((wire, kind)) = secured {
                // Fails only if the server has stopped.
                let _ = ready
                    .send(Ok(Connection::new(wire, address, kind, usage, &limits)))
                    .await;
            }
        });
    }
}

/// Does the TLS handshake, if TLS is on. Also returns the kind of process that the client's certificate names.
async fn secure(
    mut tcp: TcpStream,
    address: SocketAddr,
    config: Option<Arc<ServerConfig>>,
    longest: Duration,
) -> Option<(MaybeTlsStream, Option<PeerKind>)> {
    let Some(config) = config else {
        return Some((Box::new(tcp), None));
    };
    let handshake = async {
        if config.alpn_protocols == [HTTP_1] {
            refuse_plain_http(&mut tcp).await?;
        }
        TlsAcceptor::from(config).accept(tcp).await
    };
    let accepted = tokio::time::timeout(longest, handshake).await;
    let stream = match accepted.unwrap_or_else(|late| Err(late.into())) {
        Ok(stream) => stream,
        Err(error) => {
            if let Some(LogPermit { skipped }) = FAILED.try_acquire() {
                tracing::info!(%address, %error, skipped, "refused a connection: its TLS handshake failed");
            }
            return None;
        }
    };
    let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let kind = certificate.and_then(PeerKind::of);
    Some((Box::new(stream), kind))
}

/// Fails if the client begins with an HTTP method in place of a handshake, and tells it so. Browsers cannot show a TLS alert there.
async fn refuse_plain_http(tcp: &mut TcpStream) -> std::io::Result<()> {
    const ANSWER: &[u8] = b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\n\r\nThis port has TLS: use https://\n";
    const MAX_DISCARDED_BYTES: u64 = 64 << 10;
    let mut first = [0];
    tcp.peek(&mut first).await?;
    if !first[0].is_ascii_uppercase() {
        return Ok(());
    }
    tcp.write_all(ANSWER).await?;
    tcp.shutdown().await?;
    // Closing with unread bytes would reset the connection, and the client might lose the answer.
    tokio::io::copy(&mut tcp.take(MAX_DISCARDED_BYTES), &mut tokio::io::sink()).await?;
    Err(std::io::Error::other("the client sent plain HTTP"))
}
