//! Outgoing connections with and without TLS, and certificates that are reloaded when their files change.
//!
//! Without certificates, connections are restricted to loopback unless plaintext is allowed ([`PlaintextPolicy`]).

mod dial;
pub mod pem;
mod plaintext;
mod reloadable;
mod trust;

use std::sync::Arc;

pub use dial::{DialError, Dialer, InvalidAddress, Io, MaybeTlsStream};
pub use plaintext::PlaintextPolicy;
pub use reloadable::{Reloadable, WatchedFiles};
use rustls::crypto::CryptoProvider;
pub use trust::{ServerTrust, config_with_empty_trust_store};

/// Why a port or a connection cannot be secured, and what to do about it.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct SecurityError(pub String);

/// Returns the cryptography provider that all TLS configurations in the process use.
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Returns the ALPN protocols for gRPC, which requires HTTP/2.
pub fn alpn() -> Vec<Vec<u8>> {
    vec![b"h2".to_vec()]
}
