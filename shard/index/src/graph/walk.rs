//! Best-first search over the links of a graph, which can go on with a wider beam.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use super::{Graph, Level};
use crate::codec::Query;
use crate::codec::int8::prefetch;
use crate::rows::Rows;
use crate::rows::memory::unsigned;

/// A walk follows the links of further rows until it has so many to compare: their waits for memory overlap.
const MIN_BATCH: usize = 24;
/// The narrowest beam of a search on the ground level.
pub(crate) const MIN_WIDTH: usize = 32;
/// The narrowest one on the level above. Among large clusters that are all about equally far apart, a greedy descent often ends in the
/// wrong one, and no link of the ground level leads out of that. Here the clusters are still small.
const MIN_UPPER_WIDTH: usize = 16;

/// A row and its score in one number. The better of two rows is the greater number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Scored(u64);

impl Scored {
    #[inline]
    pub(crate) fn new(row: usize, score: f32) -> Self {
        let bits = score.to_bits();
        // The order of these integers is that of the floats.
        let ascending = if bits >> 31 == 0 { bits | 1 << 31 } else { !bits };
        // Of equal scores the earlier row wins.
        Self(u64::from(ascending) << 32 | u64::from(!(row as u32)))
    }

    pub(crate) fn row(self) -> usize {
        !(self.0 as u32) as usize
    }
}

/// The best of all offered rows, up to a number.
struct Beam(usize, BinaryHeap<Reverse<Scored>>);

impl Beam {
    fn covers(&self, scored: Scored) -> bool {
        self.1.len() < self.0 || self.1.peek().is_some_and(|worst| scored >= worst.0)
    }

    /// Returns whether the row is kept.
    fn offer(&mut self, scored: Scored) -> bool {
        let is_kept = self.covers(scored);
        if self.1.len() < self.0 {
            self.1.push(Reverse(scored));
        } else if is_kept && let Some(mut worst) = self.1.peek_mut() {
            *worst = Reverse(scored);
        }
        is_kept
    }
}

/// The rows that a walk has compared and that are nodes of one level.
#[derive(Clone)]
struct Known {
    /// Those whose links it has followed, and the others.
    done: Vec<Scored>,
    open: Vec<Scored>,
}

/// A search of one graph.
pub(crate) struct Walk<'a> {
    graph: &'a Graph,
    rows: &'a Rows,
    query: &'a Query,
    /// It goes as if the graph lacked these rows, unless they stand for copies.
    hidden: Range<usize>,
    /// A set bit for each row that it has not compared yet. Inverted, because jemalloc zeroes a large block with slow page faults.
    fresh: Vec<u64>,
    levels: Vec<Known>,
}

impl<'a> Walk<'a> {
    pub(crate) fn new(graph: &'a Graph, rows: &'a Rows, query: &'a Query, hidden: Range<usize>) -> Self {
        let entry = graph
            .entry
            .map(|row| Scored::new(row as usize, query.rough(&rows.row(row as usize))));
        let levels = vec![
            Known {
                done: Vec::new(),
                open: Vec::from_iter(entry)
            };
            graph.levels.len()
        ];
        let mut fresh = vec![u64::MAX; graph.rows().div_ceil(64)];
        let lacking = hidden
            .clone()
            .filter(|row| *row < graph.rows() && graph.next_copy(*row).is_none());
        lacking
            .chain(entry.map(Scored::row))
            .for_each(|row| fresh[row / 64] &= !(1 << (row % 64)));
        Self {
            graph,
            rows,
            query,
            hidden,
            fresh,
            levels,
        }
    }

    /// The [`Walk::best`] rows of a new walk for another `query`.
    pub(crate) fn nearest_to(&self, query: &Query, width: usize) -> Vec<u32> {
        let mut other = Walk::new(self.graph, self.rows, query, self.hidden.clone());
        other.widen(width);
        other.best(width)
    }

    /// It also begins at the rows whose bytes are sorted next to these.
    pub(crate) fn begin_near(&mut self, high: &[i8]) {
        let sorted = &self.graph.sorted;
        let at = sorted.partition_point(|row| unsigned(self.rows.row(*row as usize).high) < unsigned(high));
        self.begin_at(&sorted[at.saturating_sub(2)..sorted.len().min(at + 2)]);
    }

    /// It also begins at these nodes.
    pub(crate) fn begin_at(&mut self, nodes: &[u32]) {
        let mut near = Vec::new();
        push_new(nodes, &mut self.fresh, &mut near);
        let scored = near
            .into_iter()
            .map(|row| Scored::new(row as usize, self.query.rough(&self.rows.row(row as usize))));
        self.levels[0].open.extend(scored);
    }

    pub(crate) fn has_compared(&self, row: usize) -> bool {
        self.fresh[row / 64] >> (row % 64) & 1 == 0
    }

    /// The rows whose links on the ground level it has followed, in that order. The best ones are among them.
    pub(crate) fn found(&self) -> &[Scored] {
        self.levels.first().map_or(&[], |ground| &ground.done)
    }

    /// At most `count` of the rows that it has found, the best first.
    pub(crate) fn best(&self, count: usize) -> Vec<u32> {
        let mut found = BinaryHeap::from(self.found().to_vec());
        std::iter::from_fn(|| found.pop())
            .take(count)
            .map(|best| best.row() as u32)
            .collect()
    }

    /// Goes on until it has followed the links of the `width` best rows that it knows (HNSW's ef).
    pub(crate) fn widen(&mut self, width: usize) {
        let mut new = Vec::with_capacity(1024);
        for (number, level) in self.graph.levels.iter().enumerate().rev() {
            let width = if number == 0 {
                width
            } else {
                ((width / 4).max(MIN_UPPER_WIDTH) >> (2 * number - 2).min(16)).max(1)
            };
            // The nodes of a level are on all lower ones.
            self.levels[number].open.extend(&new);
            self.explore(number, level, width, &mut new);
        }
    }

    /// Appends the rows that it compares on an upper level to `new`.
    fn explore(&mut self, number: usize, level: &Level, width: usize, new: &mut Vec<Scored>) {
        let Known { done, open } = &mut self.levels[number];
        let mut beam = Beam(width, BinaryHeap::with_capacity(width.min(1024)));
        done.iter().chain(&*open).for_each(|scored| _ = beam.offer(*scored));
        let mut next = BinaryHeap::from_iter(open.extract_if(.., |scored| beam.covers(*scored)));
        let mut near = Vec::with_capacity(128);
        let mut scores = Vec::with_capacity(128);
        while next.peek().is_some_and(|best| beam.covers(*best)) {
            while near.len() < MIN_BATCH
                && next.peek().is_some_and(|best| beam.covers(*best))
                && let Some(best) = next.pop()
            {
                done.push(best);
                push_new(level.links(best.row()), &mut self.fresh, &mut near);
            }
            near.iter().for_each(|row| self.rows.prefetch(*row as usize));
            let score = |row: u32| Scored::new(row as usize, self.query.rough(&self.rows.row(row as usize)));
            scores.extend(near.drain(..).map(score));
            new.extend(scores.iter().filter(|_| number > 0));
            for scored in scores.drain(..) {
                if !beam.offer(scored) {
                    open.push(scored);
                    continue;
                }
                if number == 0 {
                    prefetch(level.links(scored.row()));
                }
                next.push(scored);
            }
        }
        open.extend(next);
    }
}

/// Appends those `rows` to `out` that are still `fresh`, and clears their bits. It has no branch, which the processor would mispredict.
#[inline]
fn push_new(rows: &[u32], fresh: &mut [u64], out: &mut Vec<u32>) {
    let mut kept = out.len();
    out.resize(kept + rows.len(), 0);
    for row in rows {
        let word = &mut fresh[*row as usize / 64];
        out[kept] = *row;
        kept += (*word >> (row % 64) & 1) as usize;
        *word &= !(1 << (row % 64));
    }
    out.truncate(kept);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_ordered_by_score_and_then_by_age() {
        let scores = [f32::MIN, -1.0, -0.25, 0.0, 1e-9, 0.5, 1.0];
        assert!(
            scores
                .windows(2)
                .all(|pair| Scored::new(9, pair[0]) < Scored::new(2, pair[1]))
        );
        assert!(
            scores
                .iter()
                .all(|score| Scored::new(1, *score) > Scored::new(2, *score))
        );
        assert!(scores.iter().all(|score| Scored::new(77, *score).row() == 77));
    }
}
