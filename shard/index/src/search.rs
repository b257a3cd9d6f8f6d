//! Searches the rows of one part: through its graph, or by a scan.

use std::collections::HashSet;
use std::ops::RangeInclusive;

use omma_common::topk::rank;

use super::Candidate;
use super::allow_list::{AllowList, SearchMethod, search_method};
use super::beam_search::{Accept, BeamSearch, BestRows, Scored};
use super::part::Part;
use super::query::Query;
use super::rows::View;

/// A search of the graph passes through removed rows. Each costs about as much as comparing this many rows in order.
const ROWS_PER_REJECTED: usize = 40;

/// A search first expects this many rows of each key among the best, if keys have several.
const LIKELY_ROWS_PER_KEY: usize = 3;

/// Sizes of a search.
#[derive(Debug, Clone, Copy)]
pub(super) struct SearchSize {
    /// Number of candidates to keep (HNSW's ef).
    pub(super) ef: usize,
    /// Number of keys to return.
    pub(super) wanted: usize,
    /// Least number of rows to keep, among which these keys should be.
    pub(super) rows: usize,
}

impl Part {
    /// Returns the nearest live keys, best first; only those in `allowed`, if it is given.
    pub(super) fn search(
        &self,
        embedding: &[f32],
        size: SearchSize,
        allowed: Option<&dyn AllowList>,
    ) -> Vec<Candidate> {
        let most = self.rows.view().most_per_key;
        let with = |per_key: usize| {
            self.search_once(embedding, SearchSize { rows: size.wanted.saturating_mul(per_key), ..size }, allowed)
        };
        let found = with(most.min(LIKELY_ROWS_PER_KEY));
        if found.len() < size.wanted && most > LIKELY_ROWS_PER_KEY { with(most) } else { found }
    }

    fn search_once(&self, embedding: &[f32], size: SearchSize, allowed: Option<&dyn AllowList>) -> Vec<Candidate> {
        // Read before the view, so that no row is missed between the graph and the scan.
        let indexed = self.graph.indexed_rows();
        let view = self.rows.view();
        let query = Query::new(&view, embedding);
        let lives = |row: usize| !view.is_removed(row) && allowed.is_none_or(|allowed| allowed.contains(view.key(row)));
        let accept: Option<Accept<'_>> = (allowed.is_some() || self.rows.removed() > 0).then_some(&lives);
        let search = Search { part: self, view: &view, query: &query, size, accept };
        let Some(allowed) = allowed else {
            let removed = self.rows.removed().min(indexed);
            let max_rejected = indexed / ROWS_PER_REJECTED;
            let likely_rejected = size.ef * removed / (indexed - removed).max(1);
            let by_graph = indexed >= self.config.exact_below && likely_rejected <= max_rejected;
            let found = by_graph.then(|| search.search_graph(max_rejected)).flatten();
            let scanned = if found.is_some() { indexed..view.len() } else { 0..view.len() };
            let mut found = found.unwrap_or_default();
            found.extend(search.scan(scanned));
            return search.candidates(found);
        };
        let Some(keys) = view.keys() else { return Vec::new() };
        let count = allowed.count(keys.clone(), self.rows.key_count());
        if let SearchMethod::Graph { max_rejected } = search_method(self.rows.rows_of_keys(count), indexed, size.ef)
            && let Some(mut found) = search.search_graph(max_rejected)
        {
            found.extend(search.scan(indexed..view.len()));
            let candidates = search.candidates(found);
            // With fewer candidates the allowed rows are in parts of the graph that the search did not reach.
            if candidates.len() >= size.wanted.min(count) {
                return candidates;
            }
        }
        search.candidates(search.scan_allowed(allowed, keys))
    }

    /// Compares all rows.
    pub(super) fn scan(&self, embedding: &[f32], size: SearchSize) -> Vec<Candidate> {
        let view = self.rows.view();
        let query = Query::new(&view, embedding);
        let lives = |row: usize| !view.is_removed(row);
        let size = SearchSize { rows: size.wanted.saturating_mul(view.most_per_key), ..size };
        let search = Search { part: self, view: &view, query: &query, size, accept: Some(&lives) };
        search.candidates(search.scan(0..view.len()))
    }
}

/// One search. The functions below return rows without an order.
struct Search<'a> {
    part: &'a Part,
    view: &'a View,
    query: &'a Query<'a>,
    size: SearchSize,
    accept: Option<Accept<'a>>,
}

impl Search<'_> {
    /// Searches the graph; `None` if the search gave up after `max_rejected` rows that it may not return.
    fn search_graph(&self, max_rejected: usize) -> Option<Vec<usize>> {
        let Self { view, query, accept, .. } = *self;
        let (graph, ef) = (&self.part.graph, self.size.ef.max(self.size.rows));
        let copies = graph.copies.read();
        if copies.is_empty() {
            let found = graph.search(&BeamSearch { view, query, ef, accept, max_rejected, only_nodes: false })?;
            return Some(found.into_rows().collect());
        }
        // A row also represents its duplicates, even after its own removal.
        let all = |row: usize| {
            let copies = copies.get(&(row as u32)).map(Vec::as_slice).unwrap_or_default();
            std::iter::once(row).chain(copies.iter().map(|copy| *copy as usize)).filter(|row| *row < view.len())
        };
        let accepted = |row: &usize| accept.is_none_or(|accept| accept(*row));
        let any = |row: usize| all(row).any(|row| accepted(&row));
        let found =
            graph.search(&BeamSearch { view, query, ef, accept: Some(&any), max_rejected, only_nodes: false })?;
        // There may be thousands of duplicates.
        let some = |row| all(row).filter(accepted).take(self.size.rows);
        Some(found.into_rows().flat_map(some).collect())
    }

    /// Compares all rows of a range.
    fn scan(&self, rows: std::ops::Range<usize>) -> Vec<usize> {
        let mut best = self.best();
        self.compare_range(rows, &mut best, |row| self.accept.is_none_or(|accept| accept(row)));
        best.into_rows().collect()
    }

    fn compare_range(&self, rows: std::ops::Range<usize>, best: &mut BestRows, accept: impl Fn(usize) -> bool) {
        for run in self.view.runs(rows) {
            self.query.rough_each(run, |scored| {
                if best.wants(scored) && accept(scored.row()) {
                    best.offer(scored);
                }
            });
        }
    }

    /// Compares all rows of `allowed`.
    fn scan_allowed(&self, allowed: &dyn AllowList, keys: RangeInclusive<u64>) -> Vec<usize> {
        /// Number of rows in memory at a time.
        const CHUNK: usize = 1024;
        /// Candidates for each wanted row.
        const OVERSAMPLING: usize = 4;
        // A scan misses nothing. The spare candidates only make up for scores that were rounded to high bytes.
        let capacity = self.size.ef.min(OVERSAMPLING * self.size.rows).max(self.size.rows);
        let (mut best, mut chunk) = (BestRows::new(capacity), Vec::with_capacity(CHUNK));
        let mut finder = self.view.finder();
        allowed.for_each(keys, &mut |number, key| {
            chunk.extend(finder.find(number, key));
            if chunk.len() >= CHUNK {
                self.compare(&chunk, &mut best);
                chunk.clear();
            }
        });
        self.compare(&chunk, &mut best);
        best.into_rows().collect()
    }

    /// Offers `rows`, which ascend, to `best`.
    fn compare(&self, rows: &[usize], best: &mut BestRows) {
        /// Distance of the prefetch, in rows.
        const PREFETCH_DISTANCE: usize = 16;
        let lives = |row: usize| !self.view.is_removed(row);
        if let [first, .., last] = *rows
            && last - first + 1 == rows.len()
        {
            return self.compare_range(first..last + 1, best, lives);
        }
        let read = |(i, &row): (usize, &usize)| {
            if let Some(&later) = rows.get(i + PREFETCH_DISTANCE) {
                self.view.prefetch(later);
            }
            (row, self.view.row(row))
        };
        self.query.rough_each(rows.iter().enumerate().map(read), |scored| {
            if best.wants(scored) && lives(scored.row()) {
                best.offer(scored);
            }
        });
    }

    fn best(&self) -> BestRows {
        BestRows::new(self.size.ef.max(self.size.rows))
    }

    /// Ranks `rows` by their full stored precision, and keeps the best one of each key.
    fn candidates(&self, mut rows: Vec<usize>) -> Vec<Candidate> {
        let Self { view, query, .. } = *self;
        rows.sort_unstable();
        rows.dedup();
        rows.iter().filter(|_| view.layout.low).for_each(|row| {
            view.row(*row).low.into_iter().for_each(super::int8::prefetch);
        });
        let mut scored: Vec<Scored> = rows.iter().map(|row| Scored::new(*row, query.score(&view.row(*row)))).collect();
        scored.sort_unstable_by(|a, b| b.cmp(a));
        // Some may have been removed during the search.
        let mut keys = HashSet::new();
        let living = scored.into_iter().filter(|scored| !view.is_removed(scored.row()));
        let living = living.filter(|scored| view.most_per_key == 1 || keys.insert(view.key(scored.row())));
        let candidate = |scored: Scored| {
            let error = query.error(&view.row(scored.row()));
            Candidate { key: view.key(scored.row()), score: scored.score(), error }
        };
        let mut found: Vec<Candidate> = living.take(self.size.wanted).map(candidate).collect();
        found.sort_by(|a, b| rank(a.score, &a.key, b.score, &b.key));
        found
    }
}
