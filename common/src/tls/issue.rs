//! Creates a certificate authority and certificates, for clusters without another source of them and for tests.

use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    SanType,
};

use super::kind::PeerKind;

/// Certificates are valid from this long before their creation, because clocks differ.
const SLACK: Duration = Duration::from_secs(3600);

/// A certificate could not be created.
#[derive(Debug, thiserror::Error)]
#[error("cannot make a certificate: {0}")]
pub struct IssueError(#[from] rcgen::Error);

/// A certificate and its private key, as PEM.
#[derive(Debug, Clone)]
pub struct Issued {
    /// The certificate.
    pub cert: String,
    /// Its private key.
    pub key: String,
}

/// A certificate authority.
#[derive(Debug)]
pub struct Authority {
    cert: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// Creates an authority that is valid for `life`.
    ///
    /// # Errors
    /// If the system has no randomness.
    pub fn new(life: Duration) -> Result<Self, IssueError> {
        let (params, key) = (
            with_validity(authority_params(), SystemTime::now(), life),
            KeyPair::generate()?,
        );
        let cert = params.self_signed(&key)?.pem();
        Ok(Self {
            cert,
            issuer: Issuer::new(params, key),
        })
    }

    /// Opens an authority that [`Authority::new`] created, from its PEM files.
    ///
    /// # Errors
    /// If `key` is not a private key.
    pub fn open(cert: String, key: &str) -> Result<Self, IssueError> {
        Ok(Self {
            cert,
            issuer: Issuer::new(authority_params(), KeyPair::from_pem(key)?),
        })
    }

    /// Its certificate, as PEM.
    pub fn cert(&self) -> &str {
        &self.cert
    }

    /// Its private key, as PEM.
    pub fn key(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Creates a certificate for `hosts` (names or addresses), valid for `life` after `from`. For a peer it names the kind
    /// of process.
    ///
    /// # Errors
    /// If a host is neither a name nor an address.
    pub fn issue(
        &self,
        name: &str,
        kind: Option<PeerKind>,
        hosts: &[String],
        from: SystemTime,
        life: Duration,
    ) -> Result<Issued, IssueError> {
        let mut params = with_validity(CertificateParams::new(hosts.to_vec())?, from, life);
        params.distinguished_name = Default::default();
        params.distinguished_name.push(DnType::CommonName, name);
        if let Some(kind) = kind {
            params.subject_alt_names.push(SanType::URI(kind.uri().try_into()?));
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate()?;
        let cert = params.signed_by(&key, &self.issuer)?;
        Ok(Issued {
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

fn with_validity(mut params: CertificateParams, from: SystemTime, life: Duration) -> CertificateParams {
    params.not_before = (from - SLACK).into();
    params.not_after = (from + life).into();
    params
}
