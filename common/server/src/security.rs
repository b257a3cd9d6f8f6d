//! The flags for TLS that all servers share, and the choice between TLS and plaintext that follows from them.

use std::net::SocketAddr;
use std::path::PathBuf;

use omma_common::tls::{PlaintextPolicy, SecurityError};

use crate::rpc::{InProcessChannel, PeerDialer};
use crate::serve::Security;
use crate::tls::{PeerTls, PublicTls};

/// Flags for TLS on the public ports.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct PublicTlsArgs {
    /// Server certificate and chain for the public ports, as PEM. Reloaded when the file changes.
    #[arg(long, env = "OMMA_TLS_CERT", value_name = "FILE", requires = "tls_key")]
    pub tls_cert: Option<PathBuf>,
    /// Private key for --tls-cert, as PEM.
    #[arg(long, env = "OMMA_TLS_KEY", value_name = "FILE", requires = "tls_cert")]
    pub tls_key: Option<PathBuf>,
}

impl PublicTlsArgs {
    /// Returns the certificate files, or `None` if TLS is disabled.
    pub fn files(&self) -> Option<PublicTls> {
        Some(PublicTls {
            cert: self.tls_cert.clone()?,
            key: self.tls_key.clone()?,
        })
    }

    /// The scheme of the public ports' URLs.
    pub fn scheme(&self) -> &'static str {
        if self.files().is_some() { "https" } else { "http" }
    }
}

/// Flags for mutual TLS between coordinators and shard nodes.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct PeerTlsArgs {
    /// Certificate and chain for mutual TLS within the cluster, as PEM. Its subject alternative names must include the
    /// host and one role URI: omma://shard, omma://coordinator or omma://encoder. Reloaded when the file changes.
    #[arg(long, env = "OMMA_PEER_TLS_CERT", value_name = "FILE", requires_all = ["peer_tls_key", "peer_tls_ca"])]
    pub peer_tls_cert: Option<PathBuf>,
    /// Private key for --peer-tls-cert, as PEM.
    #[arg(long, env = "OMMA_PEER_TLS_KEY", value_name = "FILE", requires_all = ["peer_tls_cert", "peer_tls_ca"])]
    pub peer_tls_key: Option<PathBuf>,
    /// Certificate authorities of the cluster, as PEM. Any process with a certificate from one of them is trusted.
    #[arg(long, env = "OMMA_PEER_TLS_CA", value_name = "FILE", requires_all = ["peer_tls_cert", "peer_tls_key"])]
    pub peer_tls_ca: Option<PathBuf>,
    /// Allow plaintext connections with other machines. Anyone on the network can then read and change all data.
    #[arg(long, env = "OMMA_INSECURE_PLAINTEXT")]
    pub insecure_plaintext: bool,
}

impl PeerTlsArgs {
    /// Returns the certificate files, or `None` if TLS is disabled.
    pub fn files(&self) -> Option<PeerTls> {
        Some(PeerTls {
            cert: self.peer_tls_cert.clone()?,
            key: self.peer_tls_key.clone()?,
            ca: self.peer_tls_ca.clone()?,
        })
    }

    /// Returns the policy for connections without TLS.
    pub fn plaintext(&self) -> PlaintextPolicy {
        PlaintextPolicy::from_flag(self.insecure_plaintext)
    }
}

const PUBLIC_FLAGS: &str = "--tls-cert and --tls-key";
const PEER_FLAGS: &str = "--peer-tls-cert, --peer-tls-key and --peer-tls-ca";

/// Checks that a port at `address` may run without TLS. The error suggests `flags` to enable TLS.
fn plaintext_port_security(
    plaintext: PlaintextPolicy,
    address: SocketAddr,
    flags: &str,
) -> Result<Security, SecurityError> {
    plaintext
        .check("the listening address", &address.to_string(), flags)
        .map(|()| Security::Plain)
}

/// Chooses TLS or plaintext for a public port at `address`.
///
/// # Errors
/// Fails if the files are invalid, or if plaintext would be open to other machines without `--insecure-plaintext`.
pub fn public_port_security(
    files: Option<&PublicTls>,
    plaintext: PlaintextPolicy,
    address: SocketAddr,
) -> Result<Security, SecurityError> {
    match files {
        Some(files) => files.watch().map(Security::Tls),
        None => plaintext_port_security(plaintext, address, PUBLIC_FLAGS),
    }
}

/// Chooses TLS or plaintext for the HTTP port, which shares the certificate of the `public` gRPC port.
///
/// # Errors
/// Fails if plaintext would be open to other machines without `--insecure-plaintext`.
pub fn http_port_security(
    public: &Security,
    plaintext: PlaintextPolicy,
    address: SocketAddr,
) -> Result<Security, SecurityError> {
    match public {
        Security::Tls(config) => Ok(Security::Http1Tls(config.clone())),
        _ => plaintext_port_security(plaintext, address, PUBLIC_FLAGS),
    }
}

/// Chooses mutual TLS or plaintext for a shard node's port.
///
/// # Errors
/// Fails if the files are invalid, or if plaintext would be open to other machines without `--insecure-plaintext`.
pub fn peer_port_security(
    files: Option<&PeerTls>,
    plaintext: PlaintextPolicy,
    address: SocketAddr,
) -> Result<Security, SecurityError> {
    match files {
        Some(files) => files.watch().map(Security::MutualTls),
        None => plaintext_port_security(plaintext, address, PEER_FLAGS),
    }
}

/// Creates a dialer for shard nodes, one of which may run `in_process`. Without TLS, it first checks the node
/// `addresses` that are known at startup.
///
/// # Errors
/// Fails if the files are invalid, or if plaintext would go to other machines without `--insecure-plaintext`.
pub fn peer_dialer(
    files: Option<&PeerTls>,
    plaintext: PlaintextPolicy,
    addresses: &[String],
    in_process: Option<InProcessChannel>,
) -> Result<PeerDialer, SecurityError> {
    if let Some(files) = files {
        return Ok(PeerDialer::mutual_tls(files)?.with_in_process(in_process));
    }

    let dialer = PeerDialer::plain(plaintext).with_in_process(in_process);
    for address in addresses.iter().filter(|address| dialer.in_process(address).is_none()) {
        plaintext.check("the shard node", address, PEER_FLAGS)?;
    }
    Ok(dialer)
}
