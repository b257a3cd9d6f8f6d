//! Brings the candidates of some rows of a segment: by a walk of the graph, or by a scan if that is cheaper.

use std::ops::Range;
use std::sync::Arc;

use super::effort::{CERTAIN, Effort, Line, STORED};
use super::pursuit::pursue;
use super::{AllowList, Search, SearchOptions};
use crate::codec::{Estimate, Probe, Query, Row};
use crate::graph::Graph;
use crate::graph::walk::{Scored, Walk};
use crate::rows::Rows;
use crate::segment::Segment;

/// Each row of a walk's width costs as much as scanning this many.
const SCANNED_PER_WALKED: usize = 25;
/// A scan compares so many rows at a time, reads so many ahead, and keeps at least so many. If it needs more, it begins again.
const BATCH: usize = 512;
const PREFETCH_DISTANCE: usize = 8;
const MIN_KEPT: usize = 512;

/// A segment as one search sees it.
pub(super) struct Target<'a> {
    rows: &'a Rows,
    graph: Arc<Graph>,
    probe: &'a Probe<'a>,
    query: Query,
}

impl<'a> Target<'a> {
    pub(super) fn new(segment: &'a Segment, probe: &'a Probe<'a>) -> Self {
        Self {
            rows: &segment.rows,
            graph: segment.graph(),
            probe,
            query: segment.rows.codec.query(probe),
        }
    }

    /// One for the rows of the graph, and one for the later ones.
    pub(super) fn sources(&'a self, search: &Search) -> impl Iterator<Item = Source<'a>> + use<'a> {
        let source = |range: Range<usize>| {
            let keys = self.rows.key(range.clone().next()?)..=self.rows.key(range.end - 1);
            let per_key = self.rows.len() as f64 / self.rows.key_count() as f64;
            let count = |allowed: &dyn AllowList| allowed.count(keys, (range.len() as f64 / per_key) as usize) as f64;
            let allowed = search
                .options
                .allowed
                .map_or(range.len(), |allowed| (count(allowed) * per_key) as usize);
            let way = Way::Undecided;
            let brought = Vec::new();
            Some(Source {
                target: self,
                range,
                allowed,
                way,
                width: 0,
                brought,
                nearest: f32::MIN,
            })
        };
        [source(0..self.graph.rows()), source(self.graph.rows()..self.rows.len())]
            .into_iter()
            .flatten()
    }
}

/// A row that may be a hit.
#[derive(Clone, Copy)]
pub(super) struct Candidate<'a> {
    target: &'a Target<'a>,
    row: usize,
    /// It also stands for the rows that are equal to it.
    has_copies: bool,
    pub(super) estimate: Estimate,
}

impl Candidate<'_> {
    pub(super) fn key(&self) -> u64 {
        self.target.rows.key(self.row)
    }

    pub(super) fn is_removed(&self) -> bool {
        self.target.rows.is_removed(self.row)
    }

    /// Whether it is known to be the only row of its key.
    pub(super) fn is_whole_key(&self) -> bool {
        !self.target.rows.has_shared_keys()
    }

    pub(super) fn next_copy(&self) -> Option<Self> {
        Some(Self {
            row: self.target.graph.next_copy(self.row).filter(|_| self.has_copies)?,
            ..*self
        })
    }
}

enum Way<'a> {
    Undecided,
    Walk(Walk<'a>),
    /// With the rows that it has not brought yet: all, or only the best if it `is_cut`.
    Scan {
        rest: Vec<Scored>,
        is_cut: bool,
    },
}

/// The rows of a graph, or those that it lacks.
pub(super) struct Source<'a> {
    target: &'a Target<'a>,
    range: Range<usize>,
    /// About how many of them the search may return.
    allowed: usize,
    way: Way<'a>,
    /// It has brought so many of its best rows, as far as it knows them.
    width: usize,
    brought: Vec<Estimate>,
    /// The best estimate of those that are neither removed nor the query itself.
    pub(super) nearest: f32,
}

impl<'a> Source<'a> {
    pub(super) fn rows(&self) -> usize {
        self.range.len()
    }

    /// Its cost so far, in rows of a walk's width.
    pub(super) fn work(&self) -> usize {
        if self.is_walked() {
            self.width
        } else {
            self.allowed / SCANNED_PER_WALKED
        }
    }

    pub(super) fn is_walked(&self) -> bool {
        matches!(self.way, Way::Walk(_))
    }

    /// The score of each row that it has brought, and how likely a random filter of the search's share would allow it.
    pub(super) fn estimates(&self) -> impl Iterator<Item = (f32, f32)> {
        self.brought
            .iter()
            .map(|estimate| (estimate.score, self.allowed as f32 / self.rows() as f32))
    }

    /// Appends further candidates to `out`, if the search needs them. At first there is no `line`.
    pub(super) fn widen(&mut self, search: &Search, effort: &Effort, line: Option<Line>, out: &mut Vec<Candidate<'a>>) {
        let reaches = |line: Line| {
            self.brought
                .iter()
                .filter(|one| one.reach(line.deviations) + one.roughness >= line.score)
                .count()
        };
        let mut depth = line.map_or_else(|| effort.likely_depth(self.rows(), self.allowed), reaches);
        if !matches!(self.way, Way::Scan { .. }) {
            let is_short = line.is_some() && effort.lacks_hits() && depth >= self.width;
            let usual = effort.width(self.rows(), self.allowed, depth);
            let width = line
                .map_or(usual, |line| effort.next_width(self.width, usual, self.nearest, line))
                .max(usize::from(is_short) * 2 * self.width);
            // A little more is not worth another round.
            if width <= self.width + self.width / 8
                || (self.is_for_walk(search, width) && self.walk(search, width, out))
            {
                return;
            }
            depth = effort.likely_depth_of_scan(self.rows());
        } else if self.width >= depth + depth / 2 + 4 {
            return;
        }
        let width = 2 * depth + 8;
        if !matches!(&self.way, Way::Scan { rest, is_cut } if !is_cut || self.width + rest.len() >= width) {
            let keeps = (8 * width).max(MIN_KEPT).max(self.allowed / 128);
            (self.way, self.width, self.brought) = (self.scan(search, keeps), 0, Vec::new());
        }
        let Way::Scan { rest, .. } = &mut self.way else { return };
        let best = split_best(rest, width - self.width);
        self.width = width;
        self.bring(&best, false, out);
    }

    fn is_for_walk(&self, search: &Search, width: usize) -> bool {
        // Without a least size, which is for tests, graphs are walked wherever possible.
        let exact_below = search.config.exact_below;
        let has_graph = self.range.end == self.target.graph.rows();
        let cost = width.saturating_mul(SCANNED_PER_WALKED.min(exact_below).max(1));
        has_graph && search.options.accuracy < SearchOptions::EXACT && self.allowed >= cost.max(exact_below)
    }

    /// Returns `false` if the graph leads to too few rows.
    fn walk(&mut self, search: &Search, width: usize, out: &mut Vec<Candidate<'a>>) -> bool {
        let Target {
            rows,
            graph,
            query,
            probe,
        } = self.target;
        let walk = match std::mem::replace(&mut self.way, Way::Undecided) {
            Way::Walk(mut begun) => {
                begun.widen(width);
                begun
            }
            _ => {
                let hidden = search.options.left_out.map_or(0..0, |key| rows.find(key));
                let mut walk = Walk::new(graph, rows, query, hidden);
                walk.begin_near(&query.as_row(probe));
                walk.widen(width);
                pursue(&mut walk, width, rows, (probe, query));
                walk
            }
        };
        if walk.found().len() < width {
            return false;
        }
        self.bring(&walk.found()[self.brought.len()..], true, out);
        (self.way, self.width) = (Way::Walk(walk), width);
        true
    }

    /// Compares all rows that the search may return, and `keeps` at least so many of the best.
    fn scan(&self, search: &Search, keeps: usize) -> Way<'a> {
        let Target { rows, query, .. } = self.target;
        // Looking up the rows of few keys is quicker than comparing all rows.
        let (listed, checked) = match search.options.allowed {
            Some(few) if self.allowed.saturating_mul(4) < self.rows() => (Some(few), None),
            many => (None, many),
        };
        // In that order, no row reaches the line of an exact search behind one that does not.
        let is_exact = search.options.accuracy >= SearchOptions::EXACT;
        let rank = |row: &Row| {
            if is_exact {
                query.estimate(row).reach(CERTAIN)
            } else {
                query.rough(row)
            }
        };
        let mut best = Vec::new();
        let mut worst = None;
        let mut compare = |batch: &mut Vec<usize>| {
            for (at, row) in batch.iter().enumerate() {
                batch
                    .get(at + PREFETCH_DISTANCE)
                    .inspect(|later| rows.prefetch(**later));
                let scored = Scored::new(*row, rank(&rows.row(*row)));
                if Some(scored) > worst && checked.is_none_or(|allowed| allowed.contains(rows.key(*row))) {
                    best.push(scored);
                }
            }
            batch.clear();
            if best.len() >= 2 * keeps {
                best = split_best(&mut best, keeps);
                worst = best.iter().copied().min();
            }
        };
        let mut finder = rows.finder();
        let mut batch = Vec::with_capacity(BATCH);
        let mut add = |more: Range<usize>| {
            batch.extend(more);
            if batch.len() >= BATCH {
                compare(&mut batch);
            }
        };
        match listed {
            Some(few) => few.for_each(
                rows.key(self.range.start)..=rows.key(self.range.end - 1),
                &mut |number, key| add(finder.find(number, key)),
            ),
            None => self
                .range
                .clone()
                .step_by(BATCH)
                .for_each(|first| add(first..self.range.end.min(first + BATCH))),
        }
        compare(&mut batch);
        Way::Scan {
            rest: best,
            is_cut: worst.is_some(),
        }
    }

    fn bring(&mut self, found: &[Scored], has_copies: bool, out: &mut Vec<Candidate<'a>>) {
        let target = self.target;
        found.iter().for_each(|scored| target.rows.prefetch_low(scored.row()));
        for row in found.iter().map(|scored| scored.row()) {
            let estimate = target.query.estimate(&target.rows.row(row));
            self.brought.push(estimate);
            if (self.nearest..STORED).contains(&estimate.score) && !target.rows.is_removed(row) {
                self.nearest = estimate.score;
            }
            out.push(Candidate {
                target,
                row,
                has_copies,
                estimate,
            });
        }
    }
}

/// Takes the best `count` rows out of `all`, in no order.
fn split_best(all: &mut Vec<Scored>, count: usize) -> Vec<Scored> {
    let first = all.len().saturating_sub(count);
    if first < all.len() {
        all.select_nth_unstable(first);
    }
    all.split_off(first)
}
