//! Outgoing TCP connections, with or without TLS.

use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use http::Uri;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio_rustls::TlsConnector;
use tonic::transport::Endpoint;

use super::plaintext::PlaintextPolicy;
use super::trust::ServerTrust;
use super::{SecurityError, alpn};

/// An address that cannot be used for a connection.
#[derive(Debug, thiserror::Error)]
#[error("{address:?} is not a valid address: {reason}")]
pub struct InvalidAddress {
    address: String,
    reason: String,
}

/// A DNS or TLS failure. It is wrapped in the returned [`std::io::Error`]; TCP errors are returned as they are.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// The host name cannot be resolved.
    #[error("the name {host:?} cannot be resolved: {source}")]
    Name {
        /// The host name.
        host: String,
        /// The system's error.
        source: std::io::Error,
    },
    /// TCP connected, but the TLS handshake failed.
    #[error("the TLS handshake with the server failed: {source}")]
    Tls {
        /// The error of the handshake.
        source: std::io::Error,
    },
}

impl From<DialError> for std::io::Error {
    fn from(dial_error: DialError) -> Self {
        let kind = match &dial_error {
            DialError::Name { source, .. } | DialError::Tls { source } => source.kind(),
        };
        Self::new(kind, dial_error)
    }
}

/// Opens connections in plaintext or with TLS. Clones share the certificates, which are reloaded when their files
/// change. Reloaded certificates apply only to new connections.
#[derive(Clone)]
pub struct Dialer {
    mode: DialMode,
}

#[derive(Clone)]
enum DialMode {
    Plain(PlaintextPolicy),
    Tls(Arc<dyn Fn() -> Arc<ClientConfig> + Send + Sync>),
}

impl std::fmt::Debug for Dialer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.mode {
            DialMode::Plain(plaintext) => write!(f, "Dialer({plaintext:?})"),
            DialMode::Tls(_) => f.write_str("Dialer(Tls)"),
        }
    }
}

impl Dialer {
    /// Creates a dialer that connects without TLS, to the addresses that `plaintext` allows.
    pub fn plain(plaintext: PlaintextPolicy) -> Self {
        Self {
            mode: DialMode::Plain(plaintext),
        }
    }

    /// Creates a dialer that connects with TLS. It calls `config` for each connection.
    pub fn tls(config: impl Fn() -> Arc<ClientConfig> + Send + Sync + 'static) -> Self {
        Self {
            mode: DialMode::Tls(Arc::new(config)),
        }
    }

    /// Creates a dialer with which clients connect to coordinators over TLS.
    ///
    /// # Errors
    /// Fails if the certificate authorities cannot be read.
    pub fn client(trust: &ServerTrust) -> Result<Self, SecurityError> {
        let config = trust.watch(alpn())?;
        Ok(Self::tls(move || config.get()))
    }

    /// Creates an endpoint for `address` (`host:port`). It must be connected with this dialer as its connector.
    ///
    /// # Errors
    /// Fails if `address` is invalid.
    pub fn endpoint(&self, address: &str) -> Result<Endpoint, InvalidAddress> {
        let invalid = |reason: String| InvalidAddress {
            address: address.to_owned(),
            reason,
        };
        // The dialer handles TLS, so the endpoint's scheme is `http`. The origin tells the server the real scheme.
        let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|e| invalid(e.to_string()))?;
        if matches!(self.mode, DialMode::Plain(_)) {
            return Ok(endpoint);
        }
        let origin = format!("https://{address}")
            .parse()
            .map_err(|e: http::uri::InvalidUri| invalid(e.to_string()))?;
        Ok(endpoint.origin(origin))
    }

    fn tls_config(&self) -> Option<Arc<ClientConfig>> {
        match &self.mode {
            DialMode::Plain(_) => None,
            DialMode::Tls(config) => Some(config()),
        }
    }

    async fn connect(self, uri: Uri) -> std::io::Result<TokioIo<MaybeTlsStream>> {
        let missing_host = || std::io::Error::new(std::io::ErrorKind::InvalidInput, "the address has no host");
        let host = uri
            .host()
            .ok_or_else(missing_host)?
            .trim_start_matches('[')
            .trim_end_matches(']')
            .to_owned();
        let tls = self.tls_config();
        let port = uri.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 });

        let check_plaintext = |ip: IpAddr| match self.mode {
            DialMode::Plain(plaintext) if !plaintext.allows(ip) => {
                let text = format!("{ip} is not on loopback, and this connection would be plaintext");
                Err(std::io::Error::new(std::io::ErrorKind::PermissionDenied, text))
            }
            _ => Ok(()),
        };
        // An IP address can be checked before connecting. A host name is checked afterwards, by the peer's address.
        if let Ok(ip) = host.parse::<IpAddr>() {
            check_plaintext(ip)?;
        }

        let resolved = lookup_host((host.as_str(), port)).await;
        let addresses: Vec<SocketAddr> = resolved
            .map_err(|source| DialError::Name {
                host: host.clone(),
                source,
            })?
            .collect();

        let tcp = TcpStream::connect(addresses.as_slice()).await?;
        tcp.set_nodelay(true)?;
        check_plaintext(tcp.peer_addr()?.ip())?;

        let Some(tls) = tls else {
            return Ok(TokioIo::new(Box::new(tcp)));
        };
        let name = ServerName::try_from(host)
            .map_err(|e| std::io::Error::new(std::io::ErrorKind::InvalidInput, e.to_string()))?;
        let stream = TlsConnector::from(tls)
            .connect(name, tcp)
            .await
            .map_err(|source| DialError::Tls { source })?;
        Ok(TokioIo::new(Box::new(stream)))
    }
}

impl tower::Service<Uri> for Dialer {
    type Response = TokioIo<MaybeTlsStream>;
    type Error = std::io::Error;
    type Future = Pin<Box<dyn Future<Output = std::io::Result<TokioIo<MaybeTlsStream>>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(self.clone().connect(uri))
    }
}

/// A TCP connection with or without TLS.
pub type MaybeTlsStream = Box<dyn Io>;

/// An asynchronous byte stream, with or without TLS.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Io for S {}
