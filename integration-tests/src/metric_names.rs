//! Collects the names of metrics from servers and documents.

use std::collections::BTreeSet;

use anyhow::Result;

use crate::admin::get;
use crate::folders::repository;

/// Names of the metrics that a server exposes, each once.
///
/// # Errors
/// If the server does not answer.
pub async fn exposed(address: &str) -> Result<BTreeSet<String>> {
    let (_, body) = get(address, "/metrics").await?;
    let typed = body.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    Ok(typed
        .filter_map(|line| line.split(' ').next())
        .map(str::to_owned)
        .collect())
}

/// Name of the metric that `name` belongs to, which may be a part of a histogram.
pub fn whole(name: &str) -> &str {
    ["_bucket", "_sum", "_count"]
        .iter()
        .find_map(|end| name.strip_suffix(end))
        .unwrap_or(name)
}

/// Names in a text that begin with `omma_`. Parts of histograms are replaced by the histogram's name.
pub fn mentioned_names(text: &str) -> BTreeSet<String> {
    let is_name = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    let words = text.split(|c| !is_name(c)).filter(|word| word.starts_with("omma_"));
    words.map(|word| whole(word).to_owned()).collect()
}

/// Names in the first column of the tables in `docs/operations/monitoring.md`.
///
/// # Errors
/// If the file cannot be read.
pub fn documented() -> Result<BTreeSet<String>> {
    let text = std::fs::read_to_string(repository().join("docs/operations/monitoring.md"))?;
    let rows = text
        .lines()
        .filter_map(|line| line.strip_prefix("| `omma_")?.split('`').next());
    Ok(rows.map(|rest| format!("omma_{rest}")).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_names_in_expressions() {
        let text = r#"sum(rate(omma_a_seconds_bucket{x="1"}[5m])) / omma_b_total - on (group) (omma_c == 1) somma_d"#;
        assert_eq!(
            mentioned_names(text).into_iter().collect::<Vec<_>>(),
            ["omma_a_seconds", "omma_b_total", "omma_c"]
        );
    }
}
