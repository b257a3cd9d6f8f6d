//! Decides where connections without TLS are allowed.

use std::net::IpAddr;

use super::SecurityError;

/// The policy for connections without TLS.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PlaintextPolicy {
    /// Plaintext is allowed only on loopback.
    #[default]
    Loopback,
    /// Plaintext is allowed with any address.
    Anywhere,
}

impl PlaintextPolicy {
    /// Returns the policy for a flag such as `--insecure-plaintext`.
    pub fn from_flag(insecure: bool) -> Self {
        if insecure { Self::Anywhere } else { Self::Loopback }
    }

    /// Whether a connection without TLS may go to or come from `address`.
    pub fn allows(self, address: IpAddr) -> bool {
        self == Self::Anywhere || address.to_canonical().is_loopback()
    }

    /// Checks that plaintext is allowed for `address` (`host:port`). Host names are not resolved: only `localhost` and
    /// literal IP addresses count as loopback.
    ///
    /// # Errors
    /// Fails if the policy requires TLS. The message begins with `description`, and suggests `flags` to enable TLS.
    pub fn check(self, description: &str, address: &str, flags: &str) -> Result<(), SecurityError> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let ip = host.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>();
        let is_allowed_host = host.eq_ignore_ascii_case("localhost") || ip.is_ok_and(|ip| self.allows(ip));
        if is_allowed_host || self == Self::Anywhere {
            return Ok(());
        }

        Err(SecurityError(format!(
            "{description} {address} is not on loopback and has no TLS: set {flags} (`omma certs` makes certificates), or use \
             --insecure-plaintext, which lets everybody on the network read and change all data"
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plaintext_stays_on_loopback_unless_a_flag_allows_it() {
        for (address, is_loopback) in [
            ("127.0.0.1:1", true),
            ("localhost:1", true),
            ("[::1]:1", true),
            ("[::ffff:127.0.0.1]:1", true),
            ("0.0.0.0:1", false),
            ("[::]:1", false),
            ("10.0.0.1:1", false),
            ("127.0.0.1.evil.example:1", false),
            ("shard-0:1", false),
        ] {
            assert_eq!(
                PlaintextPolicy::Loopback.check("", address, "").is_ok(),
                is_loopback,
                "{address}"
            );
            assert!(PlaintextPolicy::Anywhere.check("", address, "").is_ok());
        }

        let error = PlaintextPolicy::Loopback.check("the port", "0.0.0.0:7700", "--tls-cert and --tls-key");
        let text = error.unwrap_err().to_string();
        assert!(text.contains("0.0.0.0:7700") && text.contains("--tls-cert") && text.contains("--insecure-plaintext"));
    }
}
