//! A server's certificates, which are reloaded when their files change.
//!
//! The public port uses a server certificate ([`PublicTls`]). Connections between coordinators and shard nodes use
//! mutual TLS ([`PeerTls`]), and each certificate states the role of its process ([`PeerRole`]).

mod expiry;
mod files;
pub mod issue;
mod reload_failure;
mod role;
mod verify;

pub use files::{PeerConfigs, PeerTls, PublicTls};
pub use reload_failure::ReloadedFiles;
pub(crate) use reload_failure::init as register_reload_metrics;
pub use role::PeerRole;

#[cfg(test)]
mod tests;
