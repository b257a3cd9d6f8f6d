//! Flags that several commands share.

use std::time::Duration;

use clap::Args;

/// The longest allowed timeout: one leap year.
const MAX_TIMEOUT_SECONDS: u64 = 366 * 24 * 3600;

/// The collection that a command works on.
#[derive(Debug, Clone, Args)]
pub struct CollectionArg {
    /// Name of the collection.
    #[arg(long, short, value_name = "NAME", env = "OMMA_COLLECTION", default_value = "photos")]
    pub collection: String,
}

/// The collection of a command that is too destructive to fall back on the default collection.
// If only one option of a command is destructive, use `CollectionArg`, and give that option
// `requires = "collection"`. A default value does not satisfy this requirement.
#[derive(Debug, Clone, Args)]
pub struct RequiredCollectionArg {
    /// Name of the collection. This command has no default.
    #[arg(long, short, value_name = "NAME", env = "OMMA_COLLECTION")]
    pub collection: String,
}

/// Parses a timeout such as `30s`.
///
/// # Errors
/// Fails if the text is not a duration, or if the duration is zero or longer than a year.
pub fn parse_timeout(text: &str) -> Result<Duration, String> {
    let timeout = humantime::parse_duration(text).map_err(|error| format!("{error}; use a duration such as 30s"))?;
    match timeout {
        Duration::ZERO => Err("must be greater than zero".into()),
        _ if timeout.as_secs() > MAX_TIMEOUT_SECONDS => Err("must be at most one year".into()),
        _ => Ok(timeout),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_must_be_positive_and_at_most_a_year() {
        assert_eq!(
            ["0s", "1year", "18446744073709551615s"].map(|text| parse_timeout(text).is_ok()),
            [false, true, false]
        );
    }
}
