//! TLS for incoming and outgoing connections, with certificates that are reloaded when their files change.
//!
//! The public port uses a server certificate ([`PublicTls`]). Connections between coordinators and shard nodes use
//! mutual TLS ([`PeerTls`]), and each certificate states the role of its process ([`PeerRole`]). Without certificates,
//! connections are restricted to loopback unless the deployment explicitly allows plaintext ([`PlaintextPolicy`]).

#[cfg(feature = "server")]
pub mod args;
mod dial;
#[cfg(feature = "server")]
mod expiry;
mod files;
#[cfg(feature = "certs")]
pub mod issue;
mod plaintext;
mod reload_failure;
mod reloadable;
mod role;
mod verify;

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

pub use dial::{DialError, Dialer, InvalidAddress, Io, MaybeTlsStream};
pub use files::{PeerConfigs, PeerTls, PublicTls, ServerTrust, config_with_empty_trust_store};
pub use plaintext::PlaintextPolicy;
pub use reload_failure::ReloadedFiles;
#[cfg(feature = "server")]
pub(crate) use reload_failure::init as register_reload_metrics;
pub use reloadable::Reloadable;
pub use role::PeerRole;

/// Why a port or a connection cannot be secured, and what to do about it.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct SecurityError(String);

/// Returns the cryptography provider that all TLS configurations in the process use.
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Returns the ALPN protocols for gRPC, which requires HTTP/2.
fn alpn() -> Vec<Vec<u8>> {
    vec![b"h2".to_vec()]
}

#[cfg(feature = "certs")]
#[cfg(test)]
mod tests;
