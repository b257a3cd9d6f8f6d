//! Reads certificates and keys from PEM files into configurations for rustls.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, RootCertStore, ServerConfig, version};

use super::reload_failure::ReloadedFiles;
use super::reloadable::Reloadable;
use super::role::PeerRole;
use super::verify::{PeerClientVerifier, ShardServerVerifier};
use super::{SecurityError, alpn, provider};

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

/// Which servers a client trusts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServerTrust {
    /// Certificate authorities as PEM; `None` uses the system's trust store.
    pub ca: Option<PathBuf>,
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

        #[cfg(feature = "server")]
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

        #[cfg(feature = "server")]
        {
            super::expiry::record("peer_ca", &load_certificates(&self.ca)?);
            super::expiry::record("peer", &certificates);
        }
        Ok(PeerConfigs {
            server: Arc::new(server),
            client: Arc::new(client),
        })
    }
}

impl ServerTrust {
    /// Loads the configuration for connections with the protocols `alpn`, and reloads it when the file changes.
    pub(super) fn watch(&self, alpn: Vec<Vec<u8>>) -> Result<Reloadable<ClientConfig>, SecurityError> {
        let trust = self.clone();
        let files = self.ca.iter().cloned().collect();
        Reloadable::watch_files(ReloadedFiles::CaCertificates, files, move || trust.load(alpn.clone()))
    }

    /// Builds the configuration for connections to web servers, over HTTP/1.1.
    ///
    /// # Errors
    /// Fails if the certificate authorities cannot be read.
    pub fn web_config(&self) -> Result<ClientConfig, SecurityError> {
        self.load(vec![b"http/1.1".to_vec()])
    }

    fn load(&self, alpn: Vec<Vec<u8>>) -> Result<ClientConfig, SecurityError> {
        let roots = match &self.ca {
            Some(ca) => load_ca_certificates(ca)?,
            None => system_roots()?,
        };
        client_config(roots, alpn)
    }
}

/// Builds a configuration that trusts no server, for HTTP clients that require one even for plaintext.
///
/// # Errors
/// Fails if the cryptography provider supports no TLS version.
pub fn config_with_empty_trust_store() -> Result<ClientConfig, SecurityError> {
    client_config(RootCertStore::empty(), Vec::new())
}

fn client_config(roots: RootCertStore, alpn: Vec<Vec<u8>>) -> Result<ClientConfig, SecurityError> {
    let config = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let mut config = config
        .map_err(|e| SecurityError(e.to_string()))?
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = alpn;
    Ok(config)
}

fn invalid_file<E: std::fmt::Display>(path: &Path) -> impl FnOnce(E) -> SecurityError {
    move |error| SecurityError(format!("{} cannot be used: {error}", path.display()))
}

fn unreadable_file<E: std::fmt::Display>(path: &Path) -> impl FnOnce(E) -> SecurityError {
    move |error| SecurityError(format!("cannot read {}: {error}", path.display()))
}

fn load_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, SecurityError> {
    let certificates = CertificateDer::pem_file_iter(path).map_err(unreadable_file(path))?;
    let certificates: Vec<_> = certificates.collect::<Result<_, _>>().map_err(unreadable_file(path))?;
    if certificates.is_empty() {
        let expected_format = "a PEM block that begins with -----BEGIN CERTIFICATE-----";
        return Err(SecurityError(format!(
            "{} holds no certificate ({expected_format})",
            path.display()
        )));
    }
    Ok(certificates)
}

/// Reads a certificate with its chain and its key, and checks that the key matches the certificate.
pub(super) fn load_certificate_and_key(
    cert: &Path,
    key: &Path,
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), SecurityError> {
    let chain = load_certificates(cert)?;
    let private_key = PrivateKeyDer::from_pem_file(key).map_err(unreadable_file(key))?;
    CertifiedKey::from_der(chain.clone(), private_key.clone_key(), &provider()).map_err(invalid_file(key))?;
    Ok((chain, private_key))
}

pub(super) fn load_ca_certificates(path: &Path) -> Result<RootCertStore, SecurityError> {
    let mut roots = RootCertStore::empty();
    for certificate in load_certificates(path)? {
        roots.add(certificate).map_err(invalid_file(path))?;
    }
    Ok(roots)
}

fn system_roots() -> Result<RootCertStore, SecurityError> {
    let system_store = rustls_native_certs::load_native_certs();
    let mut roots = RootCertStore::empty();
    // Skip certificates that cannot be parsed instead of failing, because most systems have a few outdated ones.
    roots.add_parsable_certificates(system_store.certs);

    if roots.is_empty() {
        let cause = system_store
            .errors
            .first()
            .map_or_else(|| "there are none".to_owned(), ToString::to_string);
        let advice = "name a file with --ca, or in SSL_CERT_FILE";
        let text = format!("the system's certificate authorities cannot be read ({cause}): {advice}");
        return Err(SecurityError(text));
    }
    Ok(roots)
}
