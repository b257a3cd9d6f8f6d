//! The immutable HNSW graph that searches read. Nodes are identified by their row numbers.

use super::rows::Rows;
use super::rows::memory::as_unsigned;

/// The edges of one layer, in compressed sparse row format.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Layer {
    /// The nodes in ascending order. Empty on layer 0, which has an entry in `offsets` for every row.
    pub(super) nodes: Vec<u32>,
    /// The neighbors of the i-th node are `edges[offsets[i]..offsets[i + 1]]`.
    pub(super) offsets: Vec<u32>,
    pub(super) edges: Vec<u32>,
}

impl Default for Layer {
    fn default() -> Self {
        Self {
            nodes: Vec::new(),
            offsets: vec![0],
            edges: Vec::new(),
        }
    }
}

impl Layer {
    /// Appends the neighbors of the next node.
    pub(super) fn push_neighbors(&mut self, neighbors: impl IntoIterator<Item = u32>) {
        self.edges.extend(neighbors);
        self.offsets.push(self.edges.len() as u32);
    }

    /// The neighbors of a row. A row that is not a node of this layer has none.
    #[inline]
    pub(super) fn neighbors(&self, row: usize) -> &[u32] {
        let index = if self.nodes.is_empty() {
            row
        } else if let Ok(index) = self.nodes.binary_search(&(row as u32)) {
            index
        } else {
            return &[];
        };
        &self.edges[self.offsets[index] as usize..self.offsets[index + 1] as usize]
    }

    fn is_well_formed(&self, level: usize) -> bool {
        let has_valid_nodes = if level == 0 {
            self.nodes.is_empty()
        } else {
            !self.nodes.is_empty() && self.offsets.len() == self.nodes.len() + 1
        };
        has_valid_nodes && self.offsets.is_sorted() && self.offsets.last() == Some(&(self.edges.len() as u32))
    }
}

/// An HNSW graph over the first [`Graph::len`] rows of a segment.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Graph {
    /// The layers from the bottom up. An empty graph may have none.
    pub(super) layers: Vec<Layer>,
    /// A node of the top layer, or `None` if there are no nodes.
    pub(super) entry_point: Option<u32>,
    /// Sorted pairs of a row and the next row with an identical vector. Only the first such row is a node, because
    /// hundreds of identical nodes would have edges only to each other, and would fill the beam of a search.
    pub(super) duplicates: Vec<[u32; 2]>,
    /// The nodes, sorted by their high bytes. A binary search finds a vector that equals the query even if the beam
    /// search would miss it.
    pub(super) sorted_nodes: Vec<u32>,
}

impl Graph {
    /// The number of rows that the graph covers, including those that are not nodes.
    pub(super) fn len(&self) -> usize {
        self.layers.first().map_or(0, |layer| layer.offsets.len() - 1)
    }

    /// Whether a row has edges. Duplicates have none, nor do rows that were removed before the builder reached them.
    pub(super) fn has_edges(&self, row: usize) -> bool {
        !self.layers[0].neighbors(row).is_empty()
    }

    /// Computes [`Graph::sorted_nodes`].
    pub(super) fn sort_nodes(&mut self, rows: &Rows) {
        self.sorted_nodes = (0..self.len() as u32)
            .filter(|row| self.has_edges(*row as usize))
            .collect();
        self.sorted_nodes.sort_by_cached_key(|row| {
            let bytes = as_unsigned(rows.get(*row as usize).high);
            // The cached prefix decides most comparisons without a cache miss.
            (bytes.first_chunk::<8>().copied(), bytes)
        });
    }

    /// Returns up to four nodes whose high bytes sort next to `high`. They include an exact match if there is one.
    pub(super) fn look_up(&self, rows: &Rows, high: &[i8]) -> &[u32] {
        let nodes = &self.sorted_nodes;
        let index = nodes.partition_point(|row| as_unsigned(rows.get(*row as usize).high) < as_unsigned(high));
        &nodes[index.saturating_sub(2)..nodes.len().min(index + 2)]
    }

    /// The next row with the same vector as `row`.
    pub(super) fn next_duplicate(&self, row: usize) -> Option<usize> {
        let index = self
            .duplicates
            .binary_search_by_key(&(row as u32), |pair| pair[0])
            .ok()?;
        Some(self.duplicates[index][1] as usize)
    }

    /// Checks that a search of this graph terminates, and stays within the first `row_count` rows.
    pub(super) fn is_valid(&self, row_count: usize) -> bool {
        let is_covered = |row: &u32| (*row as usize) < self.len();
        let mut layers = self.layers.iter().enumerate();
        layers.all(|(level, layer)| layer.is_well_formed(level))
            && self.len() <= row_count
            && self.layers.iter().flat_map(|layer| &layer.edges).all(is_covered)
            && self.entry_point.iter().chain(&self.sorted_nodes).all(is_covered)
            && self.duplicates.iter().all(|[row, next]| row < next && is_covered(next))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let mut value_count = 2 * self.duplicates.len() + self.sorted_nodes.len();
        for layer in &self.layers {
            value_count += layer.nodes.len() + layer.offsets.len() + layer.edges.len();
        }
        value_count * size_of::<u32>()
    }
}
