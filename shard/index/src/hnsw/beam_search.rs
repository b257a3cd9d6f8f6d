//! A beam search of an HNSW graph that can be resumed with a larger `ef`.
//!
//! A node is *visited* when it is scored, and *expanded* when its neighbors are visited. Unlike the textbook algorithm,
//! this one keeps the visited nodes that fall outside the beam, so resuming scores no node twice.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use super::graph::Graph;
use super::rows::Rows;
use super::scalar::Scorer;
use crate::simd::int8::prefetch;

/// The smallest `ef` of a query on layer 0.
pub(super) const MIN_EF: usize = 32;
/// The smallest `ef` on layer 1. Among large, roughly equidistant clusters, a greedy descent often ends in the wrong
/// one, and no edge of layer 0 leads out of it. On layer 1 the clusters are still small enough to escape from.
const MIN_LAYER_1_EF: usize = 16;
/// Nodes are expanded until this many neighbors can be scored together, so that their cache misses overlap.
const MIN_BATCH_SIZE: usize = 24;

/// A row and its score, packed for fast comparison. Orders by ascending score, then by descending row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ScoredRow(u64);

impl ScoredRow {
    const SIGN_BIT: u32 = 1 << 31;

    #[inline]
    pub(super) fn new(row: usize, score: f32) -> Self {
        let bits = score.to_bits();
        // This maps floats to integers with the same order.
        let ordered = if bits & Self::SIGN_BIT == 0 {
            bits | Self::SIGN_BIT
        } else {
            !bits
        };
        Self((u64::from(ordered) << 32) | u64::from(!(row as u32)))
    }

    pub(super) fn row(self) -> usize {
        !(self.0 as u32) as usize
    }

    pub(super) fn score(self) -> f32 {
        let ordered = (self.0 >> 32) as u32;
        let bits = if ordered & Self::SIGN_BIT == 0 {
            !ordered
        } else {
            ordered & !Self::SIGN_BIT
        };
        f32::from_bits(bits)
    }
}

/// The best `ef` nodes so far.
struct Beam {
    ef: usize,
    nodes: BinaryHeap<Reverse<ScoredRow>>,
}

impl Beam {
    /// Whether `node` is good enough to be in the beam.
    fn admits(&self, node: ScoredRow) -> bool {
        self.nodes.len() < self.ef || self.nodes.peek().is_some_and(|worst| node >= worst.0)
    }

    /// Inserts `node` if it is good enough, and returns whether it was.
    fn insert(&mut self, node: ScoredRow) -> bool {
        let is_admitted = self.admits(node);
        if self.nodes.len() < self.ef {
            self.nodes.push(Reverse(node));
        } else if is_admitted && let Some(mut worst) = self.nodes.peek_mut() {
            *worst = Reverse(node);
        }
        is_admitted
    }
}

/// A bitmap of visited rows. Its bits are inverted, because allocators may zero large blocks with slow page faults.
struct VisitedSet(Vec<u64>);

impl VisitedSet {
    fn new(row_count: usize) -> Self {
        Self(vec![u64::MAX; row_count.div_ceil(64)])
    }

    #[inline]
    fn contains(&self, row: usize) -> bool {
        (self.0[row / 64] >> (row % 64)) & 1 == 0
    }

    /// Inserts a row, and returns whether it is new.
    #[inline]
    fn insert(&mut self, row: usize) -> bool {
        let is_new = !self.contains(row);
        self.0[row / 64] &= !(1 << (row % 64));
        is_new
    }

    /// Inserts `rows`, and appends the new ones to `new_rows`. It avoids a branch, which would often be mispredicted.
    #[inline]
    fn insert_all(&mut self, rows: &[u32], new_rows: &mut Vec<u32>) {
        let mut len = new_rows.len();
        new_rows.resize(len + rows.len(), 0);
        for row in rows {
            new_rows[len] = *row;
            len += usize::from(self.insert(*row as usize));
        }
        new_rows.truncate(len);
    }
}

/// The visited nodes of one layer.
#[derive(Clone, Default)]
struct LayerState {
    expanded: Vec<ScoredRow>,
    unexpanded: Vec<ScoredRow>,
}

/// The state of a beam search. All its scores come from [`Scorer::coarse_score`].
pub(super) struct BeamSearch<'a> {
    graph: &'a Graph,
    rows: &'a Rows,
    scorer: &'a Scorer,
    held_out_rows: Range<usize>,
    visited: VisitedSet,
    layers: Vec<LayerState>,
    compared_vectors: usize,
}

impl<'a> BeamSearch<'a> {
    /// Starts a search at the graph's entry point. It skips `held_out_rows`, except for those that have duplicates.
    pub(super) fn new(graph: &'a Graph, rows: &'a Rows, scorer: &'a Scorer, held_out_rows: Range<usize>) -> Self {
        let mut visited = VisitedSet::new(graph.len());
        for row in held_out_rows.clone() {
            if row < graph.len() && graph.next_duplicate(row).is_none() {
                visited.insert(row);
            }
        }
        let mut initial_state = LayerState::default();
        if let Some(entry_point) = graph.entry_point {
            visited.insert(entry_point as usize);
            initial_state.unexpanded.push(score_node(scorer, rows, entry_point));
        }

        Self {
            graph,
            rows,
            scorer,
            held_out_rows,
            visited,
            compared_vectors: initial_state.unexpanded.len(),
            layers: vec![initial_state; graph.layers.len()],
        }
    }

    /// Adds entry points on layer 0.
    pub(super) fn seed(&mut self, nodes: &[u32]) {
        for node in nodes {
            if self.visited.insert(*node as usize) {
                self.layers[0]
                    .unexpanded
                    .push(score_node(self.scorer, self.rows, *node));
                self.compared_vectors += 1;
            }
        }
    }

    /// Runs a separate search for another query, and seeds this one with its `ef` best nodes. Returns the best of them.
    pub(super) fn seed_from_query(&mut self, query: &[f32], ef: usize) -> Option<u32> {
        let scorer = Scorer::new(query);
        let mut search = BeamSearch::new(self.graph, self.rows, &scorer, self.held_out_rows.clone());
        search.run(ef);
        self.compared_vectors += search.compared_vectors;

        let nodes = search.best_nodes(ef);
        self.seed(&nodes);
        nodes.first().copied()
    }

    pub(super) fn has_visited(&self, row: usize) -> bool {
        self.visited.contains(row)
    }

    pub(super) fn compared_vectors(&self) -> usize {
        self.compared_vectors
    }

    /// The expanded nodes of layer 0, in order of expansion. They include the `ef` best visited nodes.
    pub(super) fn results(&self) -> &[ScoredRow] {
        self.layers.first().map_or(&[], |layer| &layer.expanded)
    }

    /// Returns up to `count` results, in descending order of score.
    pub(super) fn best_nodes(&self, count: usize) -> Vec<u32> {
        let mut results = BinaryHeap::from(self.results().to_vec());
        std::iter::from_fn(|| results.pop())
            .take(count)
            .map(|node| node.row() as u32)
            .collect()
    }

    /// The score of the result at `rank`, counting from 1. Panics if there is no such result.
    pub(super) fn score_at_rank(&self, rank: usize) -> f32 {
        let mut results = self.results().to_vec();
        let index = results.len() - rank;
        results.select_nth_unstable(index);
        results[index].score()
    }

    /// Continues until the `ef` best visited nodes are all expanded.
    pub(super) fn run(&mut self, ef: usize) {
        let mut upper_layer_nodes: Vec<ScoredRow> = Vec::with_capacity(1024);
        for level in (0..self.layers.len()).rev() {
            // A node of one layer is also a node of all lower layers.
            self.layers[level].unexpanded.extend(&upper_layer_nodes);
            self.search_layer(level, layer_ef(ef, level), &mut upper_layer_nodes);
        }
    }

    /// Searches one layer. Above layer 0, it appends the nodes that it visits to `upper_layer_nodes`.
    fn search_layer(&mut self, level: usize, ef: usize, upper_layer_nodes: &mut Vec<ScoredRow>) {
        let layer = &self.graph.layers[level];
        let LayerState { expanded, unexpanded } = &mut self.layers[level];
        let mut beam = Beam {
            ef,
            nodes: BinaryHeap::with_capacity(ef.min(1024)),
        };
        for node in expanded.iter().chain(&*unexpanded) {
            beam.insert(*node);
        }
        let mut frontier: BinaryHeap<ScoredRow> = unexpanded.extract_if(.., |node| beam.admits(*node)).collect();

        let mut batch: Vec<u32> = Vec::with_capacity(128);
        let mut scored_batch: Vec<ScoredRow> = Vec::with_capacity(128);
        while frontier.peek().is_some_and(|best| beam.admits(*best)) {
            while batch.len() < MIN_BATCH_SIZE
                && let Some(&best) = frontier.peek()
                && beam.admits(best)
            {
                frontier.pop();
                expanded.push(best);
                self.visited.insert_all(layer.neighbors(best.row()), &mut batch);
            }

            for node in &batch {
                self.rows.prefetch_high(*node as usize);
            }
            self.compared_vectors += batch.len();
            scored_batch.extend(batch.drain(..).map(|node| score_node(self.scorer, self.rows, node)));
            if level > 0 {
                upper_layer_nodes.extend(&scored_batch);
            }

            for node in scored_batch.drain(..) {
                if !beam.insert(node) {
                    unexpanded.push(node);
                    continue;
                }
                if level == 0 {
                    prefetch(layer.neighbors(node.row()));
                }
                frontier.push(node);
            }
        }
        unexpanded.extend(frontier);
    }
}

#[inline]
fn score_node(scorer: &Scorer, rows: &Rows, node: u32) -> ScoredRow {
    let row = node as usize;
    ScoredRow::new(row, scorer.coarse_score(&rows.get(row)))
}

/// The beam width on a layer, given that of layer 0. It shrinks by a factor of 4 per layer.
fn layer_ef(ef: usize, level: usize) -> usize {
    if level == 0 {
        return ef;
    }
    let layer_1_ef = (ef / 4).max(MIN_LAYER_1_EF);
    let shift = (2 * (level - 1)).min(16);
    (layer_1_ef >> shift).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_ordered_by_score_and_then_by_lowest_row() {
        let scores = [f32::MIN, -1.0, -0.25, 0.0, 1e-9, 0.5, 1.0];
        for pair in scores.windows(2) {
            assert!(ScoredRow::new(2, pair[0]) < ScoredRow::new(9, pair[1]));
        }
        for score in scores {
            assert!(ScoredRow::new(1, score) > ScoredRow::new(2, score));
            assert_eq!(ScoredRow::new(77, score).row(), 77);
            assert_eq!(ScoredRow::new(77, score).score(), score);
        }
    }
}
