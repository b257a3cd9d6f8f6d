//! Reads certificates and keys from PEM files.

use std::path::Path;

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

use super::{SecurityError, provider};

/// Returns a function that reports an error in the contents of the file at `path`.
pub fn invalid_file<E: std::fmt::Display>(path: &Path) -> impl FnOnce(E) -> SecurityError {
    move |error| SecurityError(format!("{} cannot be used: {error}", path.display()))
}

fn unreadable_file<E: std::fmt::Display>(path: &Path) -> impl FnOnce(E) -> SecurityError {
    move |error| SecurityError(format!("cannot read {}: {error}", path.display()))
}

/// Reads all certificates in a file.
///
/// # Errors
/// Fails if the file is unreadable, or holds no certificate.
pub fn load_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, SecurityError> {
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
///
/// # Errors
/// Fails if a file is unreadable or invalid, or if the key does not match.
pub fn load_certificate_and_key(
    cert: &Path,
    key: &Path,
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), SecurityError> {
    let chain = load_certificates(cert)?;
    let private_key = PrivateKeyDer::from_pem_file(key).map_err(unreadable_file(key))?;
    CertifiedKey::from_der(chain.clone(), private_key.clone_key(), &provider()).map_err(invalid_file(key))?;
    Ok((chain, private_key))
}

/// Reads certificate authorities.
///
/// # Errors
/// Fails if the file is unreadable or invalid.
pub fn load_ca_certificates(path: &Path) -> Result<RootCertStore, SecurityError> {
    let mut roots = RootCertStore::empty();
    for certificate in load_certificates(path)? {
        roots.add(certificate).map_err(invalid_file(path))?;
    }
    Ok(roots)
}
