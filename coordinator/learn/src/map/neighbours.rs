//! The nearest neighbours within a sample. Its projection names the candidates, and the embeddings rank them.

use crate::interests::dot;
use crate::{Matrix, products};

/// Candidates for each neighbour.
const CANDIDATES: usize = 5;
/// So many embeddings are compared with all at once.
const BLOCK: usize = 256;

/// The `count` nearest others of each embedding with their cosine distances, the nearest first. `projected` has a column for each.
pub(super) fn nearest(embeddings: &[Vec<f32>], projected: &Matrix, count: usize) -> Vec<Vec<(usize, f32)>> {
    let squares = Vec::from_iter(projected.column_iter().map(|one| one.norm_squared()));
    let (mut all, mut others) = (Vec::with_capacity(embeddings.len()), Vec::new());
    for first in (0..embeddings.len()).step_by(BLOCK) {
        let block = projected
            .columns(first, BLOCK.min(embeddings.len() - first))
            .into_owned();
        for (own, scores) in (first..).zip(products(projected, &block).column_iter()) {
            others.clear();
            others.extend(
                scores
                    .iter()
                    .zip(&squares)
                    .map(|(score, square)| square - 2.0 * score)
                    .enumerate(),
            );
            others.swap_remove(own);
            if others.len() > CANDIDATES * count {
                others.select_nth_unstable_by(CANDIDATES * count, |a, b| a.1.total_cmp(&b.1));
                others.truncate(CANDIDATES * count);
            }
            let exact =
                |(other, _): &(usize, f32)| (*other, (1.0 - dot(&embeddings[own], &embeddings[*other])).max(0.0));
            let mut near = Vec::from_iter(others.iter().map(exact));
            near.sort_by(|a, b| a.1.total_cmp(&b.1));
            near.truncate(count);
            all.push(near);
        }
    }
    all
}
