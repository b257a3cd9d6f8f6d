//! The HNSW graph that searches read (Malkov and Yashunin, 2016). It never changes.
//!
//! The [`builder`] keeps usearch's own graph, and copies its links now and then. That copy is a [`draft`] until a search for each row
//! has found it. Then it replaces the graph, which searches [`walk`].

pub(crate) mod builder;
pub(crate) mod draft;
pub(crate) mod walk;

use crate::rows::Rows;
use crate::rows::memory::unsigned;

/// The links on one level. Those of the i-th node are `targets[starts[i]..starts[i + 1]]`.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Level {
    /// The rows of the nodes, ascending. Empty on the ground level, which has all rows.
    pub(crate) nodes: Vec<u32>,
    pub(crate) starts: Vec<u32>,
    pub(crate) targets: Vec<u32>,
}

impl Default for Level {
    fn default() -> Self {
        Self {
            nodes: Vec::new(),
            starts: vec![0],
            targets: Vec::new(),
        }
    }
}

impl Level {
    /// Appends the links of the next node.
    fn push(&mut self, targets: impl IntoIterator<Item = u32>) {
        self.targets.extend(targets);
        self.starts.push(self.targets.len() as u32);
    }

    /// The rows that a row links to.
    #[inline]
    pub(crate) fn links(&self, row: usize) -> &[u32] {
        let at = if self.nodes.is_empty() {
            Ok(row)
        } else {
            self.nodes.binary_search(&(row as u32))
        };
        at.map_or(&[], |at| {
            &self.targets[self.starts[at] as usize..self.starts[at + 1] as usize]
        })
    }
}

/// A graph over the first rows of a segment.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Graph {
    /// The ground level first; none if it covers no rows.
    pub(crate) levels: Vec<Level>,
    /// A node of the highest level; `None` if there are no nodes.
    pub(crate) entry: Option<u32>,
    /// Pairs of a row and the next one that is equal, ascending. Only the first of equal rows is a node: hundreds of equal nodes
    /// would link to each other only, and fill the beam of a search.
    pub(crate) copies: Vec<(u32, u32)>,
    /// The nodes, sorted by the bytes of their rows. Here a search finds a row that is equal to its query, even if its walk goes astray.
    pub(crate) sorted: Vec<u32>,
}

impl Graph {
    /// Number of rows that it covers.
    pub(crate) fn rows(&self) -> usize {
        self.levels.first().map_or(0, |ground| ground.starts.len() - 1)
    }

    /// Sorts [`Graph::sorted`] for these `rows`.
    pub(crate) fn sorted_for(mut self, rows: &Rows) -> Self {
        let is_node = |row: &u32| !self.levels[0].links(*row as usize).is_empty();
        self.sorted = (0..self.rows() as u32).filter(is_node).collect();
        // The first bytes nearly always decide, and need no look at the row.
        let key =
            |row: &u32| Some(unsigned(rows.row(*row as usize).high)).map(|all| (all.first_chunk::<8>().copied(), all));
        self.sorted.sort_by_cached_key(key);
        self
    }

    /// The next row that is equal to this one.
    pub(crate) fn next_copy(&self, row: usize) -> Option<usize> {
        let at = self.copies.binary_search_by_key(&(row as u32), |(row, _)| *row).ok()?;
        Some(self.copies[at].1 as usize)
    }

    /// Whether walks stay within the first `rows`, and end.
    pub(crate) fn is_valid(&self, rows: usize) -> bool {
        let exists = |row: &u32| (*row as usize) < self.rows();
        let is_valid = |(number, level): (usize, &Level)| {
            let nodes = if number == 0 {
                level.nodes.is_empty()
            } else {
                level.starts.len() == level.nodes.len() + 1
            };
            let is_whole = level.starts.is_sorted() && level.starts.last() == Some(&(level.targets.len() as u32));
            nodes && is_whole && (number == 0 || !level.nodes.is_empty()) && level.targets.iter().all(exists)
        };
        self.levels.iter().all(|level| !level.starts.is_empty())
            && self.rows() <= rows
            && self.levels.iter().enumerate().all(is_valid)
            && self.entry.iter().chain(&self.sorted).all(exists)
            && self.copies.iter().all(|(row, next)| row < next && exists(next))
    }

    /// Its memory, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        let numbers = |level: &Level| level.nodes.len() + level.starts.len() + level.targets.len();
        size_of::<u32>() * (self.levels.iter().map(numbers).sum::<usize>() + 2 * self.copies.len() + self.sorted.len())
    }
}
