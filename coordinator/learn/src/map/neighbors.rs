//! Builds an approximate k-nearest-neighbor graph. Candidates are found by brute force on the PCA projections, and are
//! then rescored with the full embeddings.

use crate::linalg::{Matrix, dot, pairwise_dot_products};

/// The number of candidates that are rescored for each requested neighbor.
const OVERSAMPLING: usize = 5;
/// The number of queries that are scored in one matrix product.
const BATCH_SIZE: usize = 256;

/// A point that is close to a query point.
pub(super) struct Neighbor {
    pub(super) index: usize,
    pub(super) distance: f32,
}

/// Returns up to `k` neighbors for each embedding, in ascending order of cosine distance. No embedding is its own
/// neighbor. `projected` holds the PCA projection of each embedding as a column.
pub(super) fn build_knn_graph(embeddings: &[Vec<f32>], projected: &Matrix, k: usize) -> Vec<Vec<Neighbor>> {
    let squared_norms: Vec<f32> = projected.column_iter().map(|column| column.norm_squared()).collect();
    let candidate_count = OVERSAMPLING * k;
    let by_distance = |a: &Neighbor, b: &Neighbor| a.distance.total_cmp(&b.distance);

    let mut graph = Vec::with_capacity(embeddings.len());
    let mut candidates = Vec::new();
    for batch_start in (0..embeddings.len()).step_by(BATCH_SIZE) {
        let batch_size = BATCH_SIZE.min(embeddings.len() - batch_start);
        let batch = projected.columns(batch_start, batch_size).into_owned();
        let dot_products = pairwise_dot_products(projected, &batch);

        for (query, query_products) in (batch_start..).zip(dot_products.column_iter()) {
            // Rank each point `p` by its squared Euclidean distance to the query `q`, which is `|p|² - 2 p·q + |q|²`.
            // The last term is the same for all points, so it is left out.
            let distances = query_products
                .iter()
                .zip(&squared_norms)
                .map(|(product, squared_norm)| squared_norm - 2.0 * product);
            candidates.clear();
            candidates.extend(
                distances
                    .enumerate()
                    .map(|(index, distance)| Neighbor { index, distance }),
            );
            candidates.swap_remove(query);
            if candidates.len() > candidate_count {
                candidates.select_nth_unstable_by(candidate_count, by_distance);
                candidates.truncate(candidate_count);
            }

            let rescore = |candidate: &Neighbor| Neighbor {
                index: candidate.index,
                distance: (1.0 - dot(&embeddings[query], &embeddings[candidate.index])).max(0.0),
            };
            let mut neighbors: Vec<Neighbor> = candidates.iter().map(rescore).collect();
            neighbors.sort_by(by_distance);
            neighbors.truncate(k);
            graph.push(neighbors);
        }
    }
    graph
}
