//! Best-first search over the links of a graph.

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};

use super::query::Query;
use super::rows::View;

/// A search follows the links of further candidates until it has so many rows to compare: their waits for memory overlap.
const MIN_BATCH: usize = 24;

/// A row and its score in one number. The better of two rows is the greater number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Scored(u64);

impl Scored {
    pub(super) fn new(row: usize, score: f32) -> Self {
        let bits = score.to_bits();
        // The order of these integers is that of the floats.
        let ascending = if bits >> 31 == 0 { bits | 1 << 31 } else { !bits };
        // Of equal scores the earlier row wins.
        Self(u64::from(ascending) << 32 | u64::from(!(row as u32)))
    }

    pub(super) fn row(self) -> usize {
        !(self.0 as u32) as usize
    }

    pub(super) fn score(self) -> f32 {
        let ascending = (self.0 >> 32) as u32;
        f32::from_bits(if ascending >> 31 == 1 { ascending ^ 1 << 31 } else { !ascending })
    }
}

/// The best of all offered rows.
pub(super) struct BestRows {
    most: usize,
    heap: BinaryHeap<Reverse<Scored>>,
}

impl BestRows {
    /// Keeps up to `most`.
    pub(super) fn new(most: usize) -> Self {
        Self { most, heap: BinaryHeap::with_capacity(most.min(1024) + 1) }
    }

    /// Whether a row with this score would be kept.
    pub(super) fn wants(&self, scored: Scored) -> bool {
        self.heap.len() < self.most || self.heap.peek().is_some_and(|worst| scored > worst.0)
    }

    pub(super) fn offer(&mut self, scored: Scored) {
        if self.heap.len() < self.most {
            self.heap.push(Reverse(scored));
        } else if let Some(mut worst) = self.heap.peek_mut()
            && scored > worst.0
        {
            *worst = Reverse(scored);
        }
    }

    /// Best first.
    pub(super) fn into_sorted(self) -> Vec<Scored> {
        self.heap.into_sorted_vec().into_iter().map(|scored| scored.0).collect()
    }

    /// In no order.
    pub(super) fn into_rows(self) -> impl Iterator<Item = usize> {
        self.heap.into_iter().map(|scored| scored.0.row())
    }
}

thread_local! {
    /// The memory of this thread's last [`Visited`]. For large graphs, new memory would cost every search page faults.
    static MEMORY: Cell<Vec<u64>> = const { Cell::new(Vec::new()) };
}

/// A set of rows.
struct Visited {
    words: Vec<u64>,
    /// Later rows cannot be in it.
    rows: usize,
}

impl Visited {
    fn new(rows: usize) -> Self {
        let mut words = MEMORY.take();
        words.clear();
        words.resize(rows.div_ceil(64), 0);
        Self { words, rows }
    }

    /// Adds `rows[from..]` to the set, and removes from `rows` those that it had already. It does not branch on that, because the
    /// processor could not predict it.
    fn keep_new(&mut self, rows: &mut Vec<usize>, from: usize) {
        let mut kept = from;
        for at in from..rows.len() {
            let row = rows[at];
            // The link may be newer than the search's view.
            let Some(word) = self.words.get_mut(row / 64).filter(|_| row < self.rows) else { continue };
            rows[kept] = row;
            kept += (!*word >> (row % 64) & 1) as usize;
            *word |= 1 << (row % 64);
        }
        rows.truncate(kept);
    }
}

impl Drop for Visited {
    fn drop(&mut self) {
        MEMORY.set(std::mem::take(&mut self.words));
    }
}

/// Whether a search may return a row.
pub(super) type Accept<'a> = &'a dyn Fn(usize) -> bool;

/// Settings of a search.
pub(super) struct BeamSearch<'a> {
    pub(super) view: &'a View,
    pub(super) query: &'a Query<'a>,
    /// Number of candidates to keep (HNSW's ef). More improve recall.
    pub(super) ef: usize,
    /// `None` accepts all rows.
    pub(super) accept: Option<Accept<'a>>,
    /// The search gives up after more rejected rows than this.
    pub(super) max_rejected: usize,
    /// Whether it leaves out the members of [lists](super::lists).
    pub(super) only_nodes: bool,
}

impl BeamSearch<'_> {
    /// The approximate score, which directs the search.
    pub(super) fn estimate(&self, row: usize) -> Scored {
        Scored::new(row, self.query.rough(&self.view.row(row)))
    }

    /// Returns the best rows that are reachable from `entries`, and from the rows that `more` returns when the search has come to its
    /// end; `None` if it gave up.
    pub(super) fn run(
        &self,
        extra_links: &HashMap<u32, Vec<u32>>,
        entries: Vec<usize>,
        more: impl FnMut() -> Option<Vec<usize>>,
    ) -> Option<BestRows> {
        let links = |row: usize, out: &mut Vec<usize>| {
            self.view.push_links(row, self.only_nodes, out);
            out.extend(extra_links.get(&(row as u32)).into_iter().flatten().map(|row| *row as usize));
        };
        self.follow(links, |row| self.view.prefetch_links(row), entries, more)
    }

    /// As [`BeamSearch::run`], over any `links`, which appends those of a row. Calls `prepare` with the rows whose links it may soon ask for.
    pub(super) fn follow(
        &self,
        links: impl Fn(usize, &mut Vec<usize>),
        prepare: impl Fn(usize),
        entries: Vec<usize>,
        mut more: impl FnMut() -> Option<Vec<usize>>,
    ) -> Option<BestRows> {
        let (mut visited, mut best, mut rejected) = (Visited::new(self.view.len()), BestRows::new(self.ef), 0);
        let mut candidates = BinaryHeap::with_capacity(4 * self.ef.min(1024));
        let (mut near, mut scores) = (entries, Vec::with_capacity(128));
        visited.keep_new(&mut near, 0);
        loop {
            near.iter().for_each(|row| self.view.prefetch(*row));
            self.query.rough_each(near.drain(..).map(|row| (row, self.view.row(row))), |scored| scores.push(scored));
            for scored in scores.drain(..) {
                if !best.wants(scored) {
                    continue;
                }
                prepare(scored.row());
                candidates.push(scored);
                if self.accept.is_none_or(|accept| accept(scored.row())) {
                    best.offer(scored);
                } else {
                    rejected += 1;
                }
            }
            if rejected > self.max_rejected {
                return None;
            }
            while near.len() < MIN_BATCH
                && let Some(next) = candidates.pop().filter(|next| best.wants(*next))
            {
                let known = near.len();
                links(next.row(), &mut near);
                visited.keep_new(&mut near, known);
            }
            if near.is_empty() {
                let Some(rows) = more() else { return Some(best) };
                near = rows;
                visited.keep_new(&mut near, 0);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scores_and_rows_are_kept_in_order() {
        let scores = [f32::MIN, -1.0, -0.25, 0.0, 1e-9, 0.5, 1.0];
        for pair in scores.windows(2) {
            assert!(Scored::new(9, pair[0]) < Scored::new(2, pair[1]));
        }
        for score in scores {
            let scored = Scored::new(77, score);
            assert_eq!((scored.row(), scored.score()), (77, score));
            assert!(Scored::new(1, score) > Scored::new(2, score));
        }
        let mut best = BestRows::new(2);
        [0.1, 0.9, 0.5, 0.7].into_iter().enumerate().for_each(|(row, score)| best.offer(Scored::new(row, score)));
        assert!(best.wants(Scored::new(0, 0.8)) && !best.wants(Scored::new(0, 0.6)));
        let mut rows: Vec<_> = best.into_rows().collect();
        rows.sort_unstable();
        assert_eq!(rows, [1, 3]);
    }
}
