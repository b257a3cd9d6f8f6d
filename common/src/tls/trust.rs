//! The certificate authorities that a client trusts.

use std::path::PathBuf;

use rustls::{ClientConfig, RootCertStore};

use super::pem::load_ca_certificates;
use super::reloadable::{Reloadable, WatchedFiles};
use super::{SecurityError, provider};

/// Which servers a client trusts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServerTrust {
    /// Certificate authorities as PEM; `None` uses the system's trust store.
    pub ca: Option<PathBuf>,
}

struct AuthorityFiles;

impl WatchedFiles for AuthorityFiles {
    fn description(&self) -> &'static str {
        "the certificate authorities"
    }
}

impl ServerTrust {
    /// Loads the configuration for connections with the protocols `alpn`, and reloads it when the file changes.
    pub(super) fn watch(&self, alpn: Vec<Vec<u8>>) -> Result<Reloadable<ClientConfig>, SecurityError> {
        let trust = self.clone();
        let files = self.ca.iter().cloned().collect();
        Reloadable::watch_files(AuthorityFiles, files, move || trust.load(alpn.clone()))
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
