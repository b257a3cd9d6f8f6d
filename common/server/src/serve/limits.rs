//! Limits of a server's connections.

use std::time::Duration;

const SECONDS_PER_YEAR: u64 = 365 * 24 * 60 * 60;

/// Limits of a server's connections, and the flags that set them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::Args)]
pub struct ConnectionLimits {
    /// Maximum number of open connections on each port. Above it, the least used connection of the client with the most
    /// connections is closed.
    #[arg(long, value_name = "CONNECTIONS", default_value_t = 4096)]
    pub max_connections: usize,
    /// Timeout for the TLS handshake, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 10,
        value_parser = |text: &str| text.parse::<u64>().map(|seconds| seconds.max(1)))]
    pub handshake_seconds: u64,
    /// Stop accepting requests on a connection after this many seconds, so that clients reconnect and see renewed certificates.
    /// Running requests get 25 % more time, at least 60 s.
    #[arg(long, value_name = "SECONDS", default_value_t = 3600,
        value_parser = clap::value_parser!(u64).range(1..=SECONDS_PER_YEAR))]
    pub max_connection_age_seconds: u64,
}

impl ConnectionLimits {
    /// Returns the age at which a connection stops accepting new requests.
    pub fn max_age(&self) -> Duration {
        Duration::from_secs(self.max_connection_age_seconds)
    }

    /// Returns the age at which a connection is closed even if requests are running. The grace period is longer than
    /// any request may take, and long enough to finish sending a Raft snapshot.
    pub(super) fn hard_max_age(&self) -> Duration {
        self.max_age() + (self.max_age() / 4).max(Duration::from_secs(60))
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        limits: ConnectionLimits,
    }

    #[test]
    fn the_handshake_timeout_is_at_least_one_second() {
        assert_eq!(
            Cli::parse_from(["x", "--handshake-seconds", "0"])
                .limits
                .handshake_seconds,
            1
        );
    }
}
