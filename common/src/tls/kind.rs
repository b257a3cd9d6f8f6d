//! Which kind of process a certificate belongs to: a URI in its subject alternative names.

use rustls::pki_types::CertificateDer;

/// A kind of process that may use the peer port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum PeerKind {
    /// A shard node. It may make all calls between nodes, including Raft's.
    Shard,
    /// A coordinator. It may read and write data, but not join a group.
    Coordinator,
    /// An encoder node. It may fetch models and run them on the pixels that it is sent.
    Encoder,
}

impl PeerKind {
    /// The URI in the certificates of this kind.
    pub fn uri(self) -> &'static str {
        match self {
            PeerKind::Shard => "omma://shard",
            PeerKind::Coordinator => "omma://coordinator",
            PeerKind::Encoder => "omma://encoder",
        }
    }

    /// The kind that a certificate names; `None` if it names none or several. Does not verify the certificate.
    pub fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        let parsed = webpki::EndEntityCert::try_from(certificate).ok()?;
        let is_named = |kind: &Self| parsed.valid_uri_names().any(|uri| uri == kind.uri());
        let mut named = [Self::Shard, Self::Coordinator, Self::Encoder]
            .into_iter()
            .filter(is_named);
        named.next().filter(|_| named.next().is_none())
    }
}
