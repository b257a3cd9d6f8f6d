//! Outgoing connections to shard nodes.

use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use http::Uri;
use hyper_util::rt::TokioIo;
use omma_cluster::generation::Generation;
use omma_common::tls::{Dialer, InvalidAddress, MaybeTlsStream, PlaintextPolicy, SecurityError};
use tonic::transport::{Channel, Endpoint};

use super::in_process::InProcessChannel;
use crate::tls::PeerTls;

/// Connects coordinators and shard nodes to shard nodes: in plaintext, with mutual TLS, or within the process.
#[derive(Debug, Clone)]
pub struct PeerDialer {
    network: Dialer,
    generation: Generation,
    in_process: Option<InProcessChannel>,
}

impl Default for PeerDialer {
    fn default() -> Self {
        Self::plain(PlaintextPolicy::Loopback)
    }
}

impl PeerDialer {
    fn new(network: Dialer) -> Self {
        Self {
            network,
            generation: Generation::default(),
            in_process: None,
        }
    }

    /// Creates a dialer that connects without TLS, to the addresses that `plaintext` allows.
    pub fn plain(plaintext: PlaintextPolicy) -> Self {
        Self::new(Dialer::plain(plaintext))
    }

    /// Creates a dialer that connects with mutual TLS. The files are reloaded when they change.
    ///
    /// # Errors
    /// Fails if the files are unreadable or invalid.
    pub fn mutual_tls(files: &PeerTls) -> Result<Self, SecurityError> {
        let configs = files.watch()?;
        Ok(Self::new(Dialer::tls(move || configs.get().client.clone())))
    }

    /// Makes connections to a shard node in this process bypass the network.
    pub fn with_in_process(self, in_process: Option<InProcessChannel>) -> Self {
        Self { in_process, ..self }
    }

    /// Returns the channel to the shard node at `address`, if that node runs in this process.
    pub fn in_process(&self, address: &str) -> Option<&InProcessChannel> {
        self.in_process.as_ref().filter(|channel| channel.serves(address))
    }

    /// Returns the cluster generation that requests to shard nodes must carry. Clones of the dialer share it.
    pub fn generation(&self) -> &Generation {
        &self.generation
    }

    /// Creates an endpoint for `address` (`host:port`). It must be connected with this dialer as its connector.
    ///
    /// # Errors
    /// Fails if `address` is invalid.
    pub fn endpoint(&self, address: &str) -> Result<Endpoint, InvalidAddress> {
        self.network.endpoint(address)
    }

    /// Creates a lazily connected HTTP/2 channel to the shard node at `address`. Keepalive pings detect an unresponsive
    /// node within 2 seconds plus `ping_timeout`.
    ///
    /// # Errors
    /// Fails if `address` is invalid.
    pub fn node_channel(&self, address: &str, ping_timeout: Duration) -> Result<Channel, InvalidAddress> {
        let endpoint = self
            .endpoint(address)?
            .connect_timeout(Duration::from_secs(1))
            .http2_keep_alive_interval(Duration::from_secs(2))
            .keep_alive_timeout(ping_timeout)
            .keep_alive_while_idle(true)
            // Flow control windows, in bytes. A stream's window is smaller than the connection's, so that a single
            // large transfer cannot block the other streams.
            .initial_stream_window_size(4 << 20)
            .initial_connection_window_size(16 << 20);
        Ok(endpoint.connect_with_connector_lazy(self.clone()))
    }

    /// Connects at once. The future is boxed, so that the caller's crate does not compile its own HTTP/2 client.
    pub fn connect<'a>(&self, endpoint: &'a Endpoint) -> BoxFuture<'a, Result<Channel, tonic::transport::Error>> {
        Box::pin(endpoint.connect_with_connector(self.clone()))
    }
}

impl tower::Service<Uri> for PeerDialer {
    type Response = TokioIo<MaybeTlsStream>;
    type Error = std::io::Error;
    type Future = BoxFuture<'static, std::io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let Some(channel) = uri
            .authority()
            .and_then(|address| self.in_process(address.as_str()))
            .cloned()
        else {
            return self.network.call(uri);
        };
        Box::pin(async move { Ok(TokioIo::new(Box::new(channel.connect()?) as MaybeTlsStream)) })
    }
}
