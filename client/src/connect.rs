//! Connects to a coordinator, the stateless server that provides a cluster's public API.

use std::path::PathBuf;
use std::time::Duration;

use futures::future::BoxFuture;
use omma_common::limits::{DEFAULT_DEADLINE_SECONDS, MAX_MESSAGE_BYTES};
use omma_common::tls::{Dialer, PlaintextPolicy, ServerTrust};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::{Channel, Endpoint};

use crate::call::{Credentials, Omma, Settings};
use crate::error::{ClientError, TransportFailure, format_error_chain};

/// The maximum time to establish a connection. It is capped at half the request timeout, to leave time for a retry.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The time after which an unacknowledged keep-alive ping closes the connection.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// The HTTP/2 flow control window. With the default of 64 KiB, each image file would take several round trips.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
/// The first attempt and seven retries.
const DEFAULT_MAX_ATTEMPTS: u32 = 8;

impl Omma {
    /// Connects to a coordinator, such as `http://127.0.0.1:7700`, with the default settings.
    ///
    /// # Errors
    /// Fails if `endpoint` is not a valid URI, or if the server is unreachable.
    pub async fn connect(endpoint: impl Into<String>) -> Result<Self, ClientError> {
        Self::builder(endpoint).connect().await
    }

    /// Returns a builder for a connection with custom settings.
    pub fn builder(endpoint: impl Into<String>) -> Builder {
        Builder::new(endpoint)
    }
}

/// Configures a connection. Created by [`Omma::builder`].
#[derive(Clone)]
#[must_use]
pub struct Builder {
    endpoint: String,
    settings: Settings,
    trust: ServerTrust,
    api_key: Option<String>,
}

/// Omits the API key.
impl std::fmt::Debug for Builder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Builder")
            .field("endpoint", &self.endpoint)
            .field("settings", &self.settings)
            .field("trust", &self.trust)
            .finish()
    }
}

impl Builder {
    fn new(endpoint: impl Into<String>) -> Self {
        let settings = Settings {
            timeout: Duration::from_secs(DEFAULT_DEADLINE_SECONDS),
            max_attempts: DEFAULT_MAX_ATTEMPTS,
            waits_for_restart: true,
            max_message_bytes: MAX_MESSAGE_BYTES,
        };
        Self {
            endpoint: endpoint.into(),
            settings,
            trust: ServerTrust::default(),
            api_key: None,
        }
    }

    /// Trusts the CA certificates in this PEM file, instead of the system's, for an `https` endpoint. Changes to the
    /// file take effect with the next connection.
    pub fn ca(mut self, file: impl Into<PathBuf>) -> Self {
        self.trust.ca = Some(file.into());
        self
    }

    /// Sends an API key or an identity provider's token with every request. Over plain `http`, anyone on the network
    /// path can read it.
    pub fn api_key(mut self, key: impl Into<String>) -> Self {
        self.api_key = Some(key.into());
        self
    }

    /// Sets the timeout of each request, including retries. Defaults to 30 s. The server receives it as `grpc-timeout`.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.settings.timeout = timeout;
        self
    }

    /// Sets the maximum number of retries per request. Defaults to 7, and 0 disables retries.
    ///
    /// There are two exceptions, in which a request is retried until its timeout:
    ///
    /// - The server is overloaded. This applies unless `retries` is 0.
    /// - A previously reachable server is down, and may be restarting. This is the default behavior, and calling
    ///   `retries` with any value turns it off.
    pub fn retries(mut self, retries: u32) -> Self {
        self.settings.max_attempts = retries.saturating_add(1);
        self.settings.waits_for_restart = false;
        self
    }

    /// Sets the maximum size of a request or response, in bytes. Defaults to 32 MiB, which matches the servers.
    pub fn max_message_bytes(mut self, bytes: usize) -> Self {
        self.settings.max_message_bytes = bytes;
        self
    }

    /// Connects to the server.
    ///
    /// # Errors
    /// Fails if the endpoint, the CA file or the API key is invalid, or if the server is unreachable.
    pub async fn connect(self) -> Result<Omma, ClientError> {
        let (endpoint, dialer) = self.endpoint()?;
        let credentials = self.credentials()?;
        let channel = open_channel(&endpoint, dialer).await.map_err(|error| {
            let message = format!("cannot connect to {}: {}", self.endpoint, format_error_chain(&error));
            ClientError::transport(TransportFailure::from_error(&error), message)
        })?;
        Ok(Omma::from_channel(channel, endpoint.uri(), credentials, self.settings))
    }

    /// Returns a client that connects when it sends its first request.
    ///
    /// # Errors
    /// Fails if the endpoint, the CA file or the API key is invalid.
    pub fn connect_lazily(self) -> Result<Omma, ClientError> {
        let (endpoint, dialer) = self.endpoint()?;
        Ok(Omma::from_channel(
            endpoint.connect_with_connector_lazy(dialer),
            endpoint.uri(),
            self.credentials()?,
            self.settings,
        ))
    }

    fn credentials(&self) -> Result<Credentials, ClientError> {
        let Some(key) = &self.api_key else {
            return Ok(Credentials::default());
        };
        let invalid = |_| ClientError::invalid_argument("the API key has characters that are not allowed");
        let mut header: MetadataValue<Ascii> = format!("Bearer {key}").parse().map_err(invalid)?;
        header.set_sensitive(true);
        Ok(Credentials(Some(header)))
    }

    fn endpoint(&self) -> Result<(Endpoint, Dialer), ClientError> {
        let invalid = |problem: &dyn std::fmt::Display| {
            let example = "an endpoint such as http://127.0.0.1:7700 or https://omma.example:7700";
            ClientError::invalid_argument(format!("{:?} is not {example}: {problem}", self.endpoint))
        };
        let uri: http::Uri = with_scheme(&self.endpoint)
            .parse()
            .map_err(|error: http::uri::InvalidUri| invalid(&error))?;
        let authority = uri
            .authority()
            .filter(|authority| !authority.host().is_empty())
            .ok_or_else(|| invalid(&"it names no host"))?;

        let dialer = match uri.scheme_str() {
            Some("https") => {
                Dialer::client(&self.trust).map_err(|error| ClientError::invalid_argument(error.to_string()))?
            }
            Some("http") => Dialer::plain(PlaintextPolicy::Anywhere),
            _ => return Err(invalid(&"the scheme is neither http nor https")),
        };
        let endpoint = dialer.endpoint(authority.as_str()).map_err(|error| invalid(&error))?;
        let endpoint = endpoint
            .connect_timeout(CONNECT_TIMEOUT.min(self.settings.timeout / 2))
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(STREAM_WINDOW_BYTES * 4)
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT);
        Ok((endpoint, dialer))
    }
}

/// The future is boxed, so that the caller's crate does not compile its own HTTP/2 client.
fn open_channel(endpoint: &Endpoint, dialer: Dialer) -> BoxFuture<'_, Result<Channel, tonic::transport::Error>> {
    Box::pin(endpoint.connect_with_connector(dialer))
}

/// Turns `host:port` into `http://host:port`.
fn with_scheme(endpoint: &str) -> String {
    if endpoint.contains("://") {
        endpoint.to_owned()
    } else {
        format!("http://{endpoint}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn endpoints_are_checked_before_anything_is_sent() {
        for invalid in ["", "http://", "http://a b", "ftp://a"] {
            let error = Omma::builder(invalid).connect_lazily().err().map(|error| error.code());
            assert_eq!(error, Some(tonic::Code::InvalidArgument), "{invalid:?}");
        }
        for valid in ["127.0.0.1:7700", "http://localhost:7700", "http://[::1]:7700"] {
            assert!(Omma::builder(valid).connect_lazily().is_ok(), "{valid}");
        }
    }

    #[tokio::test]
    async fn connection_refused_error_has_address_and_advice() {
        let address = std::net::TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap();
        let error = Omma::connect(format!("http://{address}")).await.err().unwrap();
        let text = error.to_string();
        assert!(
            text.contains(&address.to_string()) && text.contains("omma serve"),
            "{text}"
        );
    }

    #[tokio::test]
    async fn dns_failure_is_reported() {
        // A label of more than 63 characters is invalid, so this fails without a DNS query.
        let name = "o".repeat(64);
        let text = Omma::connect(format!("http://{name}:1"))
            .await
            .err()
            .unwrap()
            .to_string();
        assert!(
            text.contains("cannot be resolved") && text.contains("check the server's name"),
            "{text}"
        );
    }

    #[tokio::test]
    async fn server_without_tls_is_reported_as_a_tls_error() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = tokio::spawn(async move {
            loop {
                drop(listener.accept().await);
            }
        });
        let text = Omma::connect(format!("https://{address}"))
            .await
            .err()
            .unwrap()
            .to_string();
        assert!(text.contains("TLS handshake") && text.contains("--ca"), "{text}");
        server.abort();
    }

    #[tokio::test]
    async fn retries_are_unlimited_only_after_a_first_success() {
        let omma = Omma::builder("127.0.0.1:1")
            .timeout(Duration::from_secs(600))
            .connect_lazily()
            .unwrap();
        let call_with_failures = async |failures: u32| {
            let attempts = std::cell::Cell::new(0);
            let connection_reset = || tonic::Status::from_error(Box::new(std::io::Error::other("reset")));
            let send = |_| {
                let should_fail = attempts.get() < failures;
                attempts.set(attempts.get() + 1);
                std::future::ready(if should_fail {
                    Err(connection_reset())
                } else {
                    Ok(tonic::Response::new(()))
                })
            };
            omma.call("Test", (), send).await
        };
        // Before the first success, the client gives up at the attempt limit, and suggests trying TLS.
        assert!(
            call_with_failures(DEFAULT_MAX_ATTEMPTS)
                .await
                .unwrap_err()
                .to_string()
                .contains("https://")
        );
        call_with_failures(0).await.unwrap();
        call_with_failures(DEFAULT_MAX_ATTEMPTS).await.unwrap();
    }

    #[tokio::test]
    async fn unresponsive_server_is_reported_as_a_timeout() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = tokio::spawn(async move {
            let mut connections = Vec::new();
            loop {
                connections.push(listener.accept().await);
            }
        });
        let omma = Omma::builder(address.to_string())
            .timeout(Duration::from_millis(400))
            .connect()
            .await
            .unwrap();
        let text = omma.list_collections().await.unwrap_err().to_string();
        assert!(text.contains("[DEADLINE_EXCEEDED]: allow more time"), "{text}");
        server.abort();
    }

    /// Provokes a connect timeout by filling the listen backlog, after which Linux ignores new connection attempts.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn connect_timeout_is_reported_as_unreachable() {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let listener = socket.listen(0).unwrap();
        let address = listener.local_addr().unwrap();
        let mut backlog = Vec::new();
        while let Ok(connection) =
            tokio::time::timeout(Duration::from_millis(200), tokio::net::TcpStream::connect(address)).await
        {
            backlog.push(connection.unwrap());
            assert!(backlog.len() < 100, "the listen backlog never filled up");
        }

        let omma = Omma::builder(address.to_string())
            .timeout(Duration::from_millis(400))
            .connect_lazily()
            .unwrap();
        let text = omma.list_collections().await.unwrap_err().to_string();
        assert!(text.contains("check the address"), "{text}");
    }
}
