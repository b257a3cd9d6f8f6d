//! Chooses among the cluster IDs that nodes report after recoveries from quorum loss.

use std::collections::BTreeSet;

use omma_common::generation::descends_from;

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
