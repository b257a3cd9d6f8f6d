//! Reports configuration files that changed but failed to load, so that the previous version is still in use. Servers
//! export this as a metric.

use std::time::SystemTime;

/// A kind of configuration file that is reloaded at run time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReloadedFiles {
    /// API keys of clients.
    ApiKeys,
    /// Public keys that verify clients' JSON Web Tokens.
    JwtKeySet,
    /// Certificate of the public port.
    PublicCertificate,
    /// Certificate and authorities for connections between peers.
    PeerCertificate,
    /// Certificate authorities that a client trusts.
    CaCertificates,
}

impl ReloadedFiles {
    /// Returns how log messages refer to the files.
    pub(super) fn description(self) -> &'static str {
        match self {
            Self::ApiKeys => "the API keys",
            Self::JwtKeySet => "the key set",
            Self::PublicCertificate => "the public certificate",
            Self::PeerCertificate => "the peer certificate",
            Self::CaCertificates => "the certificate authorities",
        }
    }

    #[cfg(feature = "server")]
    fn metric_label(self) -> &'static str {
        match self {
            Self::ApiKeys => "api_keys",
            Self::JwtKeySet => "key_set",
            Self::PublicCertificate => "public_certificate",
            Self::PeerCertificate => "peer_certificate",
            Self::CaCertificates => "authorities",
        }
    }

    /// Records the time at which reloading began to fail. `None` clears the failure.
    #[cfg_attr(not(feature = "server"), allow(unused_variables))]
    pub(super) fn set_failed_since(self, since: Option<SystemTime>) {
        #[cfg(feature = "server")]
        RELOAD_FAILED_SINCE.with(&[self.metric_label()]).set(
            since
                .and_then(|since| since.duration_since(SystemTime::UNIX_EPOCH).ok())
                .map_or(0, |time| time.as_secs() as i64),
        );
    }
}

#[cfg(feature = "server")]
crate::metrics! {
    /// Labeled by kind of file. A client's CA certificates have no series, because clients export no metrics.
    RELOAD_FAILED_SINCE: Gauges = Gauges::with_label(
        "omma_config_reload_failed_since_seconds",
        "Unix time at which reloading the files began to fail, or 0 if the last reload succeeded.",
        "files",
        &["api_keys", "key_set", "public_certificate", "peer_certificate"],
    );
}
