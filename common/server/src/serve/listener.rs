//! Accepts TCP connections and performs the TLS handshake, if TLS is enabled.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use omma_common::tls::{MaybeTlsStream, Reloadable};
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
use crate::tls::{PeerConfigs, PeerRole};

/// Delay after a failed accept. The usual cause is a lack of file descriptors, which closing connections will free.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);
/// Maximum number of established connections that wait for the server to pick them up.
const READY_QUEUE_CAPACITY: usize = 64;
/// Size of the kernel's accept queue. Tokio's default is 128, and a client that finds the queue full waits a second.
const BACKLOG: i32 = 4096;
/// The name of HTTP/1.1 in a TLS handshake (ALPN).
const HTTP_1: &[u8] = b"http/1.1";
/// The soft limit on open files to request if there is no hard limit, as on macOS, which may reject higher values.
const MACOS_OPEN_MAX: u64 = 10_240;
/// Rate limit for log lines about failed handshakes.
static HANDSHAKE_FAILURE_LOG: LogLimit = LogLimit::new();

/// How a port is protected. Certificates are reloaded when their files change, and used from the next connection on.
#[derive(Debug, Clone)]
pub enum Security {
    /// Plain TCP.
    Plain,
    /// TLS. Any client may connect.
    Tls(Reloadable<ServerConfig>),
    /// TLS for HTTP/1.1 only. Browsers would choose HTTP/2 if the handshake offered it.
    Http1Tls(Reloadable<ServerConfig>),
    /// Mutual TLS. Clients need a certificate from a cluster CA that states their role, such as coordinator.
    MutualTls(Reloadable<PeerConfigs>),
}

impl Security {
    fn config(&self) -> Option<Arc<ServerConfig>> {
        match self {
            Self::Plain => None,
            Self::Tls(config) => Some(config.get()),
            Self::Http1Tls(config) => {
                let mut config = ServerConfig::clone(&config.get());
                config.alpn_protocols = vec![HTTP_1.to_vec()];
                Some(Arc::new(config))
            }
            Self::MutualTls(configs) => Some(configs.get().server.clone()),
        }
    }
}

/// Returns a stream of the connections to `listener`, ready to be served. Dropping the stream closes the port.
///
/// Also raises the process's open file limit to the maximum: each connection needs a file descriptor, and many systems
/// default to 1,024.
pub fn listen(
    listener: TcpListener,
    security: Security,
    limits: ConnectionLimits,
) -> ReceiverStream<std::io::Result<Connection>> {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    // Both calls are best effort: on failure, the previous limit stays in effect.
    let _ = setrlimit(
        Resource::Nofile,
        Rlimit {
            current: maximum.or(Some(MACOS_OPEN_MAX)),
            maximum,
        },
    );
    // Calling `listen` on a socket that is already listening changes the size of its accept queue.
    let _ = rustix::net::listen(&listener, BACKLOG);

    let (connection_sender, connections) = mpsc::channel(READY_QUEUE_CAPACITY);
    tokio::spawn(async move {
        tokio::select! {
            () = connection_sender.closed() => {}
            () = accept(listener, security, limits, &connection_sender) => {}
        }
    });
    ReceiverStream::new(connections)
}

async fn accept(
    listener: TcpListener,
    security: Security,
    limits: ConnectionLimits,
    connection_sender: &mpsc::Sender<std::io::Result<Connection>>,
) {
    let handshake_timeout = Duration::from_secs(limits.handshake_seconds);
    let table = ConnectionTable::new(limits.max_connections);
    loop {
        let (tcp, address) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                let is_out_of_descriptors = [Errno::MFILE, Errno::NFILE]
                    .iter()
                    .any(|errno| error.raw_os_error() == Some(errno.raw_os_error()));
                if is_out_of_descriptors {
                    table.evict_one();
                }
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };

        // Fails only if the client is gone, which is noticed soon anyway.
        let _ = tcp.set_nodelay(true);
        let activity = table.add(address.ip());
        let config = security.config();
        let connection_sender = connection_sender.clone();

        // Each handshake runs in its own task, so that a slow client does not block the accept loop.
        tokio::spawn(async move {
            let handshake_result = tokio::select! {
                handshake_result = perform_handshake(tcp, address, config, handshake_timeout) => handshake_result,
                () = activity.eviction_signal.notified() => None,
            };
            if let Some((stream, peer_role)) = handshake_result {
                // Fails only if the server has stopped.
                let _ = connection_sender
                    .send(Ok(Connection::new(stream, address, peer_role, activity, &limits)))
                    .await;
            }
        });
    }
}

/// Performs the TLS handshake, if TLS is enabled. Returns the stream and the role in the client's certificate, or
/// `None` if the handshake fails or times out.
async fn perform_handshake(
    mut tcp: TcpStream,
    address: SocketAddr,
    config: Option<Arc<ServerConfig>>,
    timeout: Duration,
) -> Option<(MaybeTlsStream, Option<PeerRole>)> {
    let Some(config) = config else {
        return Some((Box::new(tcp), None));
    };

    let handshake = async {
        if config.alpn_protocols == [HTTP_1] {
            reject_plain_http(&mut tcp).await?;
        }
        TlsAcceptor::from(config).accept(tcp).await
    };
    let accepted = tokio::time::timeout(timeout, handshake).await;
    let stream = match accepted.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(stream) => stream,
        Err(error) => {
            if let Some(LogPermit { skipped }) = HANDSHAKE_FAILURE_LOG.try_acquire() {
                tracing::info!(%address, %error, skipped, "rejected a connection: its TLS handshake failed");
            }
            return None;
        }
    };

    let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let peer_role = certificate.and_then(PeerRole::from_certificate);
    Some((Box::new(stream), peer_role))
}

/// If the client sends plain HTTP instead of a handshake, responds with an HTTP error and fails. A browser could not
/// display a TLS alert for an `http://` URL.
async fn reject_plain_http(tcp: &mut TcpStream) -> std::io::Result<()> {
    const RESPONSE: &[u8] = b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\n\r\nThis port has TLS: use https://\n";
    const MAX_DISCARDED_BYTES: u64 = 64 << 10;

    let mut first_byte = [0];
    tcp.peek(&mut first_byte).await?;
    // An HTTP request begins with an uppercase method name, and a TLS handshake with the byte 0x16.
    if !first_byte[0].is_ascii_uppercase() {
        return Ok(());
    }

    tcp.write_all(RESPONSE).await?;
    tcp.shutdown().await?;
    // Closing with unread bytes would reset the connection, and the client might lose the response.
    tokio::io::copy(&mut tcp.take(MAX_DISCARDED_BYTES), &mut tokio::io::sink()).await?;
    Err(std::io::Error::other("the client sent plain HTTP"))
}
