//! Selects the *seeds* of a hybrid search: the best keyword matches, which its first pass searches.

use std::ops::Bound;

use omma_index::attributes::{KeywordScores, Selection};

/// There are about this many seeds, plus [`SEEDS_PER_HIT`] for each requested hit.
const MIN_SEEDS: usize = if cfg!(test) { 40 } else { 500 };
const SEEDS_PER_HIT: usize = 2;
/// The maximum number of further matches that become seeds because they tie with the last seed.
const MAX_TIED_SEEDS: usize = if cfg!(test) { 20 } else { 8_192 };

/// Returns the seeds of a search for `limit` hits, and the highest score among all other matches.
///
/// Short texts such as titles often have equal scores. If a tie were left to the later passes, its score would be their
/// bound for all weaker matches too, and they would have to search much deeper.
pub(super) fn select_seeds(scores: &KeywordScores, limit: usize) -> (Selection, Option<f32>) {
    let seed_count = MIN_SEEDS + SEEDS_PER_HIT * limit;
    let Some(boundary) = scores.nth_best(seed_count) else {
        return (scores.select(..), None);
    };

    let with_ties = scores.select(boundary..);
    if with_ties.len() <= seed_count + MAX_TIED_SEEDS {
        return (with_ties, scores.max_in(..boundary));
    }
    let without_ties = scores.select((Bound::Excluded(boundary), Bound::Unbounded));
    (without_ties, Some(boundary))
}

#[cfg(test)]
mod tests {
    use omma_index::attributes::{AttributeIndex, InsertionPosition};
    use omma_proto::attributes::string;
    use omma_text::QueryAnalyzer;

    use super::*;

    /// Scores `strong_count` titles that match a query well, followed by `weak_count` titles that match it less well.
    fn scores(strong_count: u64, weak_count: u64) -> KeywordScores {
        let mut index = AttributeIndex::default();
        for key in 0..strong_count + weak_count {
            let title = if key < strong_count { "red lamp" } else { "old lamp" };
            let attributes = [("title".to_owned(), string(title))].into();
            let position = InsertionPosition { time: 0, tie_break: 0 };
            index.insert_image(key, &key.to_string(), position, &attributes);
        }
        index.keyword_scores(&QueryAnalyzer::default().keywords("red lamp").unwrap(), None)
    }

    #[test]
    fn a_tie_becomes_seeds_unless_it_is_too_large() {
        // The numbers of strong matches, weak matches and expected seeds.
        for (strong_count, weak_count, seed_count) in [(5, 5, 10), (5, 50, 55), (5, 99, 5), (50, 99, 50), (99, 5, 0)] {
            let scores = scores(strong_count, weak_count);
            let (seeds, best_remaining_score) = select_seeds(&scores, 1);
            assert!(seeds.keys().eq(0..seed_count), "{strong_count} and {weak_count}");
            assert_eq!(best_remaining_score, scores.get(seed_count));
        }
    }
}
