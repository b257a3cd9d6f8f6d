//! Turns a server's certificate files into configurations for rustls.

use std::path::PathBuf;
use std::sync::Arc;

use omma_common::tls::pem::{invalid_file, load_ca_certificates, load_certificate_and_key, load_certificates};
use omma_common::tls::{Reloadable, SecurityError, alpn, provider};
use rustls::client::Resumption;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ClientConfig, ServerConfig, version};

use super::reload_failure::ReloadedFiles;
use super::role::PeerRole;
use super::verify::{PeerClientVerifier, ShardServerVerifier};

/// Files of the certificate on the public port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublicTls {
    /// The certificate, followed by its chain up to the authority, as PEM.
    pub cert: PathBuf,
    /// The private key, as PEM.
    pub key: PathBuf,
}

/// Files with which coordinators and shard nodes authenticate each other.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerTls {
    /// The certificate, followed by its chain up to the authority, as PEM.
    pub cert: PathBuf,
    /// The private key, as PEM.
    pub key: PathBuf,
    /// The certificate authorities of the cluster, as PEM.
    pub ca: PathBuf,
}

/// The server and client configurations of one peer.
#[derive(Debug)]
pub struct PeerConfigs {
    /// The configuration for incoming connections.
    pub server: Arc<ServerConfig>,
    /// The configuration for outgoing connections.
    pub client: Arc<ClientConfig>,
}

impl PublicTls {
    /// Loads the files, and reloads them when they change.
    ///
    /// # Errors
    /// Fails if a file is unreadable or invalid, or if the key does not match the certificate.
    pub fn watch(&self) -> Result<Reloadable<ServerConfig>, SecurityError> {
        let files = self.clone();
        let paths = vec![self.cert.clone(), self.key.clone()];
        Reloadable::watch_files(ReloadedFiles::PublicCertificate, paths, move || files.load())
    }

    fn load(&self) -> Result<ServerConfig, SecurityError> {
        let (chain, key) = load_certificate_and_key(&self.cert, &self.key)?;
        let config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(invalid_file(&self.cert))?
            .with_no_client_auth()
            .with_single_cert(chain.clone(), key);
        let mut config = config.map_err(invalid_file(&self.cert))?;
        config.alpn_protocols = alpn();

        super::expiry::record("public", &chain);
        Ok(config)
    }
}

impl PeerTls {
    /// Loads the files, and reloads them when they change.
    ///
    /// # Errors
    /// Fails if a file is unreadable or invalid, or if the key does not match the certificate.
    pub fn watch(&self) -> Result<Reloadable<PeerConfigs>, SecurityError> {
        let files = self.clone();
        let paths = vec![self.cert.clone(), self.key.clone(), self.ca.clone()];
        Reloadable::watch_files(ReloadedFiles::PeerCertificate, paths, move || files.load())
    }

    fn load(&self) -> Result<PeerConfigs, SecurityError> {
        let roots = Arc::new(load_ca_certificates(&self.ca)?);
        let (certificates, key) = load_certificate_and_key(&self.cert, &self.key)?;
        if certificates.first().and_then(PeerRole::from_certificate).is_none() {
            return Err(SecurityError(format!(
                "the certificate in {} has no peer role: add exactly one of these URIs as a subject alternative name: \
                 omma://shard, omma://coordinator or omma://encoder",
                self.cert.display()
            )));
        }

        let client_verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider())
            .build()
            .map_err(invalid_file(&self.ca))?;
        let mut server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&version::TLS13])
            .map_err(invalid_file(&self.cert))?
            .with_client_cert_verifier(Arc::new(PeerClientVerifier(client_verifier)))
            .with_single_cert(certificates.clone(), key.clone_key())
            .map_err(invalid_file(&self.cert))?;
        server.alpn_protocols = alpn();
        // Disable session resumption. A resumed session skips the certificate check, so a peer could keep connecting
        // after its certificate has expired.
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;

        let mut client = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&version::TLS13])
            .map_err(invalid_file(&self.cert))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(
                ShardServerVerifier::new(roots).map_err(invalid_file(&self.ca))?,
            ))
            .with_client_auth_cert(certificates.clone(), key)
            .map_err(invalid_file(&self.cert))?;
        client.alpn_protocols = alpn();
        client.resumption = Resumption::disabled();

        super::expiry::record("peer_ca", &load_certificates(&self.ca)?);
        super::expiry::record("peer", &certificates);
        Ok(PeerConfigs {
            server: Arc::new(server),
            client: Arc::new(client),
        })
    }
}
