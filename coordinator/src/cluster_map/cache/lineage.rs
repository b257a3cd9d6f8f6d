//! Compares cluster IDs. Each recovery from quorum loss appends its generation to the ID, as in `UUID.5.9`. If the lost
//! nodes are recovered too, the history forks into branches that have different data, such as `UUID.5` and `UUID.7`.

use std::collections::BTreeSet;

/// Returns whether `cluster_id` is `ancestor`, or results from it through recoveries.
pub(super) fn descends_from(cluster_id: &str, ancestor: &str) -> bool {
    let suffix = cluster_id.strip_prefix(ancestor);
    suffix.is_some_and(|suffix| suffix.is_empty() || suffix.starts_with('.'))
}

/// Returns the ID without its generations.
pub(super) fn origin_of(cluster_id: &str) -> &str {
    cluster_id.split_once('.').map_or(cluster_id, |(origin, _)| origin)
}

/// Returns the newest ID on the branch that was recovered first, which is the one that running coordinators follow.
pub(super) fn preferred_id(cluster_ids: BTreeSet<&str>) -> Option<&str> {
    // Generations are timestamps with the same number of digits, so earlier branches sort first.
    cluster_ids
        .into_iter()
        .reduce(|best, id| if descends_from(id, best) { id } else { best })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_recovery_wins() {
        assert_eq!(preferred_id(["a", "a.7"].into()), Some("a.7"));
        assert_eq!(preferred_id(["a", "a.7.8", "a.5"].into()), Some("a.5"));
        assert_eq!(preferred_id(["a.5.9", "a.7", "a.5"].into()), Some("a.5.9"));
    }
}
