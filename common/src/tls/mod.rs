//! TLS: certificates that are reloaded from files, identities of peers, and connections in both directions.
//!
//! The public port has a certificate ([`PublicTls`]). Between coordinators and shard nodes both sides have one
//! ([`PeerTls`]), which names the kind of process ([`PeerKind`]). Without certificates, connections stay on loopback unless
//! the deployment allows plaintext ([`Plaintext`]).

#[cfg(feature = "server")]
pub mod args;
mod dial;
mod files;
#[cfg(feature = "certs")]
pub mod issue;
mod kind;
mod plaintext;
mod reload_failure;
mod reloadable;
mod verify;

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

pub use dial::{DialError, Dialer, InvalidAddress, Io, MaybeTlsStream};
pub use files::{PeerConfigs, PeerTls, PublicTls, ServerTrust, config_without_authorities};
pub use kind::PeerKind;
pub use plaintext::Plaintext;
pub use reload_failure::ReloadedFiles;
#[cfg(feature = "server")]
pub(crate) use reload_failure::init as show_stale_files;
pub use reloadable::Reloadable;

/// Why a port or a connection cannot be secured, and what to do about it.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct SecurityError(String);

/// The whole process uses one implementation of cryptography.
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// gRPC needs HTTP/2.
fn alpn() -> Vec<Vec<u8>> {
    vec![b"h2".to_vec()]
}

#[cfg(feature = "certs")]
#[cfg(test)]
mod tests;
