//! Flags that several commands have.

use std::time::Duration;

use clap::Args;

/// The collection that a command works on.
#[derive(Debug, Clone, Args)]
pub struct InCollection {
    /// Name of the collection.
    #[arg(long, short, value_name = "NAME", env = "OMMA_COLLECTION", default_value = "photos")]
    pub collection: String,
}

/// Parses a time such as `30s`. It must be longer than zero, and a year at most.
pub fn parse_timeout(text: &str) -> Result<Duration, String> {
    let timeout = humantime::parse_duration(text).map_err(|e| format!("{e}; write 500ms, 30s, 2min"))?;
    match timeout {
        Duration::ZERO => Err("must be longer than nothing".into()),
        _ if timeout.as_secs() > 366 * 24 * 3600 => Err("must be a year at most".into()),
        _ => Ok(timeout),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_bounds() {
        assert_eq!(
            ["0s", "1year", "18446744073709551615s"].map(|text| parse_timeout(text).is_ok()),
            [false, true, false]
        );
    }
}
