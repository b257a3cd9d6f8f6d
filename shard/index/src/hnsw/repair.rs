//! Repairs a graph before it is published, so that a search for the vector of a node finds that node.
//!
//! usearch leaves some nodes unreachable, because it prunes their last incoming edge, or because its greedy descent
//! ends in the wrong cluster. Such a node gets edges to and from the nearest nodes that a search does reach.

use super::beam_search::{BeamSearch, MIN_EF};
use super::graph::{Graph, Layer};
use super::rows::Rows;
use super::scalar::Scorer;
use crate::parallel::par_map_chunks;

/// The number of neighbors that an unreachable node is connected to.
const NEW_NEIGHBOR_COUNT: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Edge {
    from: u32,
    to: u32,
}

/// The progress of checking a graph.
pub(super) struct GraphRepair {
    graph: Graph,
    checked_count: usize,
    new_edges: Vec<Edge>,
}

impl GraphRepair {
    pub(super) fn new(graph: Graph) -> Self {
        Self {
            graph,
            checked_count: 0,
            new_edges: Vec::new(),
        }
    }

    /// Checks up to `max_rows` more rows, on up to `threads` threads.
    pub(super) fn check_next(&mut self, rows: &Rows, max_rows: usize, threads: usize) {
        let batch: Vec<usize> = (self.checked_count..self.graph.len()).take(max_rows).collect();
        let edges_by_chunk: Vec<Vec<Edge>> = par_map_chunks(&batch, threads, |chunk: &[usize]| {
            chunk.iter().flat_map(|row| self.missing_edges(rows, *row)).collect()
        });
        self.new_edges.extend(edges_by_chunk.into_iter().flatten());
        self.checked_count += batch.len();
    }

    pub(super) fn is_complete(&self) -> bool {
        self.checked_count == self.graph.len()
    }

    /// Returns the edges that make `row` reachable, or none if it already is.
    fn missing_edges(&self, rows: &Rows, row: usize) -> Vec<Edge> {
        if !self.graph.has_edges(row) {
            return Vec::new();
        }
        let scorer = Scorer::new(&rows.get(row).decode());
        let mut search = BeamSearch::new(&self.graph, rows, &scorer, 0..0);
        // Most nodes are found with a much smaller `ef` than any real search uses.
        for ef in [1, MIN_EF / 2] {
            search.run(ef);
            if search.has_visited(row) {
                return Vec::new();
            }
        }

        search.run(2 * MIN_EF);
        let node = row as u32;
        let mut neighbors = search.best_nodes(NEW_NEIGHBOR_COUNT + 1);
        neighbors.retain(|neighbor| *neighbor != node);
        let mut edges = Vec::new();
        for other in neighbors.into_iter().take(NEW_NEIGHBOR_COUNT) {
            edges.push(Edge { from: other, to: node });
            edges.push(Edge { from: node, to: other });
        }
        edges
    }

    /// Adds the new edges to layer 0, and returns the graph, ready to be published.
    pub(super) fn finish(self, rows: &Rows) -> Graph {
        let mut graph = self.graph;
        let Some(old_layer) = graph.layers.first() else {
            return graph;
        };
        let mut new_edges = self.new_edges;
        new_edges.retain(|edge| !old_layer.neighbors(edge.from as usize).contains(&edge.to));
        new_edges.sort_unstable();
        new_edges.dedup();
        tracing::debug!(new_edges = new_edges.len(), "repaired an HNSW graph");

        let mut layer = Layer::default();
        layer.offsets.reserve_exact(graph.len());
        layer.edges.reserve_exact(old_layer.edges.len() + new_edges.len());
        let mut new_edges = new_edges.into_iter().peekable();
        for row in 0..graph.len() {
            let old_neighbors = old_layer.neighbors(row).iter().copied();
            let added_edges = std::iter::from_fn(|| new_edges.next_if(|edge| edge.from == row as u32));
            layer.push_neighbors(old_neighbors.chain(added_edges.map(|edge| edge.to)));
        }
        graph.layers[0] = layer;
        graph.sort_nodes(rows);
        graph
    }
}
