//! Finds additional entry points for a composite query by matching pursuit (Mallat and Zhang, 1993).
//!
//! The sum of several embeddings has hits near each of them, but no path of high-scoring nodes leads from one group of
//! hits to the next. Matching pursuit subtracts the best hit from the query, and searches for the residual.

use super::beam_search::BeamSearch;
use super::rows::Rows;
use super::scalar::Scorer;
use crate::simd::dot::{dot, normalize};

const MAX_ITERATIONS: usize = 4;
/// The `ef` of a search for a residual.
const RESIDUAL_EF: usize = 4;
/// The number of best results that count as hits.
const HIT_COUNT: usize = 10;

/// Extends `search` to further components of `query`, for as long as they yield hits. It must have run with `ef`.
pub(super) fn search_residuals(search: &mut BeamSearch, ef: usize, rows: &Rows, query: &[f32], scorer: &Scorer) {
    let hits = search.best_nodes(HIT_COUNT);
    let Some((best_hit, other_hits)) = hits.split_first() else {
        return;
    };
    let mut component = rows.get(*best_hit as usize).decode();

    // A simple query lies among its hits, so hardly any of them is closer to the best hit than to the query.
    let best_hit_scorer = Scorer::new(&component);
    let closer_count = other_hits
        .iter()
        .map(|node| rows.get(*node as usize))
        .filter(|row| best_hit_scorer.coarse_score(row) > scorer.coarse_score(row))
        .count();
    if closer_count <= 1 {
        return;
    }

    let mut residual = query.to_vec();
    for _ in 0..MAX_ITERATIONS {
        normalize(&mut component);
        let projection = dot(&residual, &component);
        for (value, component_value) in residual.iter_mut().zip(&component) {
            *value -= projection * component_value;
        }
        normalize(&mut residual);

        let Some(node) = search.seed_from_query(&residual, RESIDUAL_EF) else {
            return;
        };
        search.run(ef);
        if !search.best_nodes(HIT_COUNT).contains(&node) {
            return;
        }
        component = rows.get(node as usize).decode();
    }
}
