//! Reduces hubness in search results.
//!
//! A hub is an image that is similar to many unrelated queries: a photo of a whole fruit shelf matches every kind of
//! fruit. Centering the scores on the query's neighborhood removes this advantage. The method follows Hara et al.,
//! "Localized Centering" (2015).

use crate::linalg::stack_columns;

/// The fraction of a candidate's hubness that is subtracted from its score. A higher value would promote outliers.
const HUBNESS_PENALTY: f32 = 0.5;

/// Reranks the candidates of one query, and returns their indices from best to worst.
///
/// `scores` are the candidates' similarities to the query, and `embeddings` has one entry for each score. Each score is
/// reduced in proportion to the candidate's hubness, which is its mean similarity to all candidates.
pub fn demote_hubs(scores: &[f32], embeddings: &[&[f32]]) -> Vec<usize> {
    let matrix = stack_columns(embeddings);
    // An embedding's dot product with the mean embedding equals its mean similarity to all candidates.
    let hubness = matrix.tr_mul(&matrix.column_mean());
    let adjusted_score = |index: usize| scores[index] - HUBNESS_PENALTY * hubness[index];

    let mut ranking: Vec<usize> = (0..scores.len()).collect();
    ranking.sort_by(|&a, &b| adjusted_score(b).total_cmp(&adjusted_score(a)));
    ranking
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hub_is_demoted_unless_its_score_is_clearly_higher() {
        // The first embedding lies between the other two.
        let embeddings: [&[f32]; 3] = [&[0.8, 0.6], &[0.0, 1.0], &[1.0, 0.0]];
        assert_eq!(demote_hubs(&[0.8, 0.75, 0.2], &embeddings), [1, 0, 2]);
        assert_eq!(demote_hubs(&[0.95, 0.75, 0.2], &embeddings), [0, 1, 2]);
    }

    #[test]
    fn no_candidates_give_an_empty_ranking() {
        assert!(demote_hubs(&[], &[]).is_empty());
    }
}
