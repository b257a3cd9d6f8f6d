//! Diversifies search results by maximal marginal relevance (MMR; Carbonell and Goldstein, 1998).

use crate::linalg::{argmax, min_max, pairwise_dot_products, stack_columns};

/// The lower bound on the range in min-max scaling. It avoids a division by zero if all values are equal.
const MIN_RANGE: f32 = 1e-6;

/// A candidate that has not been selected yet.
struct Candidate {
    index: usize,
    /// The highest normalized similarity to any selected candidate.
    redundancy: f32,
}

/// Greedily selects up to `k` candidates by maximal marginal relevance, and returns their indices in selection order.
///
/// `scores` are the candidates' relevance in descending order, and `embeddings` has one entry for each score.
/// `diversity` ranges from 0 to 1. With 0, the result is the top `k` by relevance. With 1, each step selects the
/// candidate that is least similar to the ones already selected.
pub fn select_by_mmr(scores: &[f32], embeddings: &[Vec<f32>], k: usize, diversity: f32) -> Vec<usize> {
    let matrix = stack_columns(embeddings);
    let similarities = pairwise_dot_products(&matrix, &matrix);

    // The scores of a text query vary much less than the similarities between images. Scale both to the range from 0
    // to 1, so that the similarities do not dominate the weighted sum.
    let normalize_score = min_max_scaler(scores);
    let normalize_similarity = min_max_scaler(similarities.as_slice());
    let marginal_relevance = |candidate: &Candidate| {
        (1.0 - diversity) * normalize_score(scores[candidate.index]) - diversity * candidate.redundancy
    };

    let mut remaining: Vec<Candidate> = (0..scores.len())
        .map(|index| Candidate { index, redundancy: 0.0 })
        .collect();
    let mut selected = Vec::new();
    while selected.len() < k {
        let Some(best_position) = argmax(remaining.len(), |position| marginal_relevance(&remaining[position])) else {
            break;
        };
        let best_index = remaining.remove(best_position).index;
        selected.push(best_index);

        for candidate in &mut remaining {
            let similarity = normalize_similarity(similarities[(candidate.index, best_index)]);
            candidate.redundancy = candidate.redundancy.max(similarity);
        }
    }
    selected
}

/// Returns the linear function that maps the smallest of `values` to 0 and the largest to 1.
fn min_max_scaler(values: &[f32]) -> impl Fn(f32) -> f32 + use<> {
    let (min, max) = min_max(values.iter().copied());
    move |value| (value - min) / (max - min).max(MIN_RANGE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_is_demoted_regardless_of_the_score_range() {
        let embeddings = [vec![1.0, 0.0], vec![1.0, 0.0], vec![0.6, 0.8], vec![0.0, 1.0]];
        for scores in [[0.9, 0.89, 0.8, 0.2], [0.109, 0.1089, 0.108, 0.102]] {
            assert_eq!(select_by_mmr(&scores, &embeddings, 9, 0.0), [0, 1, 2, 3]);
            assert_eq!(select_by_mmr(&scores, &embeddings, 2, 0.5), [0, 2]);
            assert_eq!(select_by_mmr(&scores, &embeddings, 3, 1.0), [0, 3, 2]);
        }
    }

    #[test]
    fn no_candidates_give_an_empty_selection() {
        assert!(select_by_mmr(&[], &[], 3, 0.5).is_empty());
    }
}
