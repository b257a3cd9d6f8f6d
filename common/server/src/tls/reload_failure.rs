//! A metric for configuration files that changed but failed to load, so that the previous version is still in use.

use std::time::SystemTime;

use omma_common::tls::WatchedFiles;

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
}

impl ReloadedFiles {
    fn metric_label(self) -> &'static str {
        match self {
            Self::ApiKeys => "api_keys",
            Self::JwtKeySet => "key_set",
            Self::PublicCertificate => "public_certificate",
            Self::PeerCertificate => "peer_certificate",
        }
    }
}

impl WatchedFiles for ReloadedFiles {
    fn description(&self) -> &'static str {
        match self {
            Self::ApiKeys => "the API keys",
            Self::JwtKeySet => "the key set",
            Self::PublicCertificate => "the public certificate",
            Self::PeerCertificate => "the peer certificate",
        }
    }

    fn set_failed_since(&self, since: Option<SystemTime>) {
        RELOAD_FAILED_SINCE.with(&[self.metric_label()]).set(
            since
                .and_then(|since| since.duration_since(SystemTime::UNIX_EPOCH).ok())
                .map_or(0, |time| time.as_secs() as i64),
        );
    }
}

crate::metrics! {
    RELOAD_FAILED_SINCE: Gauges = Gauges::with_label(
        "omma_config_reload_failed_since_seconds",
        "Unix time at which reloading the files began to fail, or 0 if the last reload succeeded.",
        "files",
        &["api_keys", "key_set", "public_certificate", "peer_certificate"],
    );
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_metric_holds_the_time_of_a_failure_until_a_reload_succeeds() {
        let files = ReloadedFiles::ApiKeys;
        files.set_failed_since(Some(SystemTime::UNIX_EPOCH + Duration::from_secs(77)));
        assert_eq!(RELOAD_FAILED_SINCE.with(&["api_keys"]).get(), 77);
        files.set_failed_since(None);
        assert_eq!(RELOAD_FAILED_SINCE.with(&["api_keys"]).get(), 0);
    }
}
