//! The role of a peer, which its certificate states as a URI among the subject alternative names.

use rustls::pki_types::CertificateDer;

/// The role of a process in the cluster. It determines which internal RPCs the process may call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum PeerRole {
    /// A shard node. It may use all internal RPCs, including Raft's.
    Shard,
    /// A coordinator. It may read and write data, but not join a Raft group.
    Coordinator,
    /// An encoder node, which stores no data. It may fetch models and run them on the pixels that it is sent.
    Encoder,
}

impl PeerRole {
    /// Returns the URI that identifies this role in a certificate.
    pub fn uri(self) -> &'static str {
        match self {
            PeerRole::Shard => "omma://shard",
            PeerRole::Coordinator => "omma://coordinator",
            PeerRole::Encoder => "omma://encoder",
        }
    }

    /// Reads the role from a certificate, without verifying the certificate. Returns `None` unless it states exactly
    /// one role.
    pub fn from_certificate(certificate: &CertificateDer<'_>) -> Option<Self> {
        let parsed = webpki::EndEntityCert::try_from(certificate).ok()?;
        let has_uri = |role: &Self| parsed.valid_uri_names().any(|uri| uri == role.uri());
        let mut roles = [Self::Shard, Self::Coordinator, Self::Encoder]
            .into_iter()
            .filter(has_uri);

        match (roles.next(), roles.next()) {
            (Some(only_role), None) => Some(only_role),
            _ => None,
        }
    }
}
