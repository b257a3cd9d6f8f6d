//! Collects metric names from servers and from the documentation.

use std::collections::BTreeSet;

use anyhow::Result;

use crate::admin::get;
use crate::folders::repository;

/// Returns the names of the metrics that a server exposes.
pub async fn exposed_names(address: &str) -> Result<BTreeSet<String>> {
    let (_, body) = get(address, "/metrics").await?;
    let type_lines = body.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    Ok(type_lines
        .filter_map(|line| line.split(' ').next())
        .map(str::to_owned)
        .collect())
}

/// Returns the name of the metric family, without any histogram suffix.
pub fn family_name(name: &str) -> &str {
    ["_bucket", "_sum", "_count"]
        .iter()
        .find_map(|suffix| name.strip_suffix(suffix))
        .unwrap_or(name)
}

/// Returns the `omma_` metric families that `text` mentions.
pub fn mentioned_names(text: &str) -> BTreeSet<String> {
    let is_name = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    let words = text.split(|c| !is_name(c)).filter(|word| word.starts_with("omma_"));
    words.map(|word| family_name(word).to_owned()).collect()
}

/// Returns the metric names in the first column of the tables in `docs/reference/metrics.md`.
pub fn documented_names() -> Result<BTreeSet<String>> {
    let text = std::fs::read_to_string(repository().join("docs/reference/metrics.md"))?;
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
