//! Checks a graph before searches get it: a search for each row must find that row.
//!
//! usearch leaves some rows unreachable. It drops the last link to them, or its greedy descent has ended in another cluster. Such a row
//! gets links from and to the nearest rows that the search has found.

use super::walk::{MIN_WIDTH, Walk};
use super::{Graph, Level};
use crate::activity::par_map_chunks;
use crate::rows::Rows;

/// Rows that a missed row is linked with.
const REPAIRS: usize = 4;

/// A graph while it is checked.
pub(crate) struct Draft {
    graph: Graph,
    /// The rows before this one are checked.
    checked: usize,
    /// The links to add: from, to.
    repairs: Vec<(u32, u32)>,
}

impl Draft {
    pub(crate) fn new(graph: Graph) -> Self {
        Self {
            graph,
            checked: 0,
            repairs: Vec::new(),
        }
    }

    /// Checks the next rows, at most `max`. Returns whether all are checked.
    pub(crate) fn check(&mut self, rows: &Rows, max: usize, threads: usize) -> bool {
        let next = Vec::from_iter((self.checked..self.graph.rows()).take(max));
        let repairs = |next: &[usize]| Vec::from_iter(next.iter().flat_map(|row| self.repairs_for(rows, *row)));
        let repairs = par_map_chunks(&next, threads, repairs).concat();
        self.repairs.extend(repairs);
        self.checked += next.len();
        self.checked == self.graph.rows()
    }

    fn repairs_for(&self, rows: &Rows, row: usize) -> Vec<(u32, u32)> {
        // Copies are no nodes, and neither are rows that were removed before they were linked.
        if self.graph.levels[0].links(row).is_empty() {
            return Vec::new();
        }
        let query = rows.codec.query_of_row(&rows.row(row));
        let mut walk = Walk::new(&self.graph, rows, &query, 0..0);
        // Most rows are found long before the narrowest search ends.
        for width in [1, MIN_WIDTH / 2] {
            walk.widen(width);
            if walk.has_compared(row) {
                return Vec::new();
            }
        }
        walk.widen(2 * MIN_WIDTH);
        let nearest = walk
            .best(REPAIRS + 1)
            .into_iter()
            .filter(|near| *near != row as u32)
            .take(REPAIRS);
        nearest
            .flat_map(|near| [(near, row as u32), (row as u32, near)])
            .collect()
    }

    /// The graph with the repairs.
    pub(crate) fn finish(self, rows: &Rows) -> Graph {
        let Self {
            mut graph, mut repairs, ..
        } = self;
        repairs.sort_unstable();
        repairs.dedup();
        let Some(ground) = graph.levels.first_mut() else {
            return graph;
        };
        let mut new = Level::default();
        new.targets.reserve_exact(ground.targets.len() + repairs.len());
        let mut repairs = repairs.into_iter().peekable();
        for row in 0..ground.starts.len() - 1 {
            let old = ground.links(row);
            let more = std::iter::from_fn(|| repairs.next_if(|(from, _)| *from == row as u32));
            new.push(
                old.iter()
                    .copied()
                    .chain(more.map(|(_, to)| to).filter(|to| !old.contains(to))),
            );
        }
        tracing::debug!(
            links = new.targets.len() - ground.targets.len(),
            "a graph is checked and repaired"
        );
        new.starts.shrink_to_fit();
        *ground = new;
        graph.sorted_for(rows)
    }
}
