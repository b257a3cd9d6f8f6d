//! Creates a certificate authority and certificates, for tests and for clusters without their own PKI.

use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    SanType,
};

use super::role::PeerRole;

/// How far certificates are backdated, to tolerate clock skew.
const CLOCK_SKEW_MARGIN: Duration = Duration::from_secs(3600);

/// A certificate could not be created.
#[derive(Debug, thiserror::Error)]
#[error("cannot make a certificate: {0}")]
pub struct IssueError(#[from] rcgen::Error);

/// A certificate and its private key, as PEM.
#[derive(Debug, Clone)]
pub struct IssuedCertificate {
    /// The certificate.
    pub cert: String,
    /// The certificate's private key.
    pub key: String,
}

/// A certificate authority.
#[derive(Debug)]
pub struct CertificateAuthority {
    cert: String,
    issuer: Issuer<'static, KeyPair>,
}

impl CertificateAuthority {
    /// Creates an authority that is valid for `lifetime`.
    ///
    /// # Errors
    /// Fails if the system provides no random numbers.
    pub fn new(lifetime: Duration) -> Result<Self, IssueError> {
        let params = with_validity(authority_params(), SystemTime::now(), lifetime);
        let key = KeyPair::generate()?;
        let cert = params.self_signed(&key)?.pem();
        Ok(Self {
            cert,
            issuer: Issuer::new(params, key),
        })
    }

    /// Opens an authority that [`CertificateAuthority::new`] created, from its PEM files.
    ///
    /// # Errors
    /// Fails if `key` is not a private key.
    pub fn from_pem(cert: String, key: &str) -> Result<Self, IssueError> {
        Ok(Self {
            cert,
            issuer: Issuer::new(authority_params(), KeyPair::from_pem(key)?),
        })
    }

    /// Returns the authority's certificate, as PEM.
    pub fn cert(&self) -> &str {
        &self.cert
    }

    /// Returns the authority's private key, as PEM.
    pub fn key(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Issues a certificate for `hosts` (DNS names or IP addresses) that expires `lifetime` after `valid_from`. For a
    /// peer certificate, `role` is added as a subject alternative name.
    ///
    /// # Errors
    /// Fails if a host is neither a DNS name nor an IP address.
    pub fn issue(
        &self,
        name: &str,
        role: Option<PeerRole>,
        hosts: &[String],
        valid_from: SystemTime,
        lifetime: Duration,
    ) -> Result<IssuedCertificate, IssueError> {
        let mut params = with_validity(CertificateParams::new(hosts.to_vec())?, valid_from, lifetime);
        params.distinguished_name = Default::default();
        params.distinguished_name.push(DnType::CommonName, name);
        if let Some(role) = role {
            params.subject_alt_names.push(SanType::URI(role.uri().try_into()?));
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate()?;
        let cert = params.signed_by(&key, &self.issuer)?;
        Ok(IssuedCertificate {
            cert: cert.pem(),
            key: key.serialize_pem(),
        })
    }
}

fn authority_params() -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = Default::default();
    params.distinguished_name.push(DnType::CommonName, "Omma authority");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn with_validity(mut params: CertificateParams, valid_from: SystemTime, lifetime: Duration) -> CertificateParams {
    params.not_before = (valid_from - CLOCK_SKEW_MARGIN).into();
    params.not_after = (valid_from + lifetime).into();
    params
}
