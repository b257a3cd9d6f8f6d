//! Hubs are images that are near to everything, such as a whole shelf of fruit. Centring on the neighbourhood takes that advantage from
//! them; after Hara et al., "Localized Centering" (2015).

use crate::columns;

/// The share of a candidate's mean score with all candidates that is taken from its score. With more, outliers come first.
const WEIGHT: f32 = 0.5;

/// The positions of the candidates of one query: first those that are near to the query, and not just to each other.
pub fn hubs_last(scores: &[f32], embeddings: &[&[f32]]) -> Vec<usize> {
    let all = columns(embeddings);
    let hubness = all.tr_mul(&all.column_mean());
    let reduced = |at: &usize| scores[*at] - WEIGHT * hubness[*at];
    let mut order = Vec::from_iter(0..scores.len());
    order.sort_by(|a, b| reduced(b).total_cmp(&reduced(a)));
    order
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hub_gives_way_unless_it_is_clearly_nearer() {
        let embeddings: [&[f32]; 3] = [&[0.8, 0.6], &[0.0, 1.0], &[1.0, 0.0]];
        assert_eq!(hubs_last(&[0.8, 0.75, 0.2], &embeddings), [1, 0, 2]);
        assert_eq!(hubs_last(&[0.95, 0.75, 0.2], &embeddings), [0, 1, 2]);
        assert!(hubs_last(&[], &[]).is_empty());
    }
}
