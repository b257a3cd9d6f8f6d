//! Adds up the impacts (quantized BM25 scores) of a query's terms, one term at a time, in windows of rows that fit into
//! the CPU cache.

use std::ops::RangeInclusive;

use omma_text::{Bm25, FieldNorm};
use roaring::MultiOps;

use super::Postings;
use crate::attributes::cost::count_visits;

const WINDOW_ROWS: usize = if cfg!(test) { 16 } else { 1 << 14 };

/// The impact of a match for each [`FieldNorm`].
type ImpactTable = [u32; 256];

/// Returns the matching rows in ascending order, with their scores. `terms` has the postings of each term.
pub(super) fn score_rows(bm25: &Bm25, mut terms: Vec<Vec<Postings>>) -> Vec<(u32, f32)> {
    prune(bm25, &mut terms);
    let impact_table = |postings: &Postings| -> ImpactTable {
        std::array::from_fn(|norm| bm25.impact(&postings.term_match, FieldNorm(norm as u8)))
    };
    let tables: Vec<Vec<_>> = terms
        .iter()
        .map(|term| term.iter().map(impact_table).collect())
        .collect();
    let Some(last_row) = terms.iter().flatten().filter_map(|postings| postings.rows.max()).max() else {
        return Vec::new();
    };

    let posting_count = count_postings(&terms).min(u64::from(last_row) + 1);
    let mut scores = Vec::with_capacity(posting_count as usize);
    let mut window = Window::new(WINDOW_ROWS.min(last_row as usize + 1));
    let mut next_row = 0;
    while let Some(row) = first_match_from(&terms, next_row) {
        count_visits(1);
        let first_row = row - row % WINDOW_ROWS as u32;
        next_row = first_row.saturating_add(WINDOW_ROWS as u32);
        let rows = first_row..=next_row - 1;
        for (term, (lists, tables)) in (0..).zip(terms.iter().zip(&tables)) {
            for (postings, impacts) in lists.iter().zip(tables) {
                window.add(rows.clone(), term, postings, impacts);
            }
        }
        window.drain(|offset, total_impact| {
            if let Some(score) = bm25.score(total_impact) {
                scores.push((first_row + offset, score));
            }
        });
    }
    scores
}

/// Returns the first row from `start` on that matches any term.
fn first_match_from(terms: &[Vec<Postings>], start: u32) -> Option<u32> {
    let lists = terms.iter().flatten();
    lists.filter_map(|postings| postings.rows.range(start..).next()).min()
}

/// Drops rows that cannot reach the minimum score, as in MaxScore (Turtle and Flood, 1995). The weakest terms are
/// *non-essential* if even their sum is too low, so they only matter for rows that also have an essential term.
fn prune(bm25: &Bm25, terms: &mut [Vec<Postings>]) {
    let max_impact = |term: &Vec<Postings>| {
        let impacts = term
            .iter()
            .map(|postings| bm25.impact(&postings.term_match, FieldNorm::ONE_TOKEN));
        impacts.max().unwrap_or(0)
    };
    terms.sort_by_cached_key(max_impact);

    let mut total_impact = 0u32;
    let first_essential = terms.iter().position(|term| {
        total_impact = total_impact.saturating_add(max_impact(term));
        bm25.score(total_impact).is_some()
    });
    let (non_essential, essential) = terms.split_at_mut(first_essential.unwrap_or(terms.len()));

    // Finding the candidates only pays if it saves more rows than it reads.
    if count_postings(non_essential) > count_postings(essential) {
        let candidates = essential.iter().flatten().map(|postings| &postings.rows).union();
        for postings in non_essential.iter_mut().flatten() {
            postings.rows &= &candidates;
        }
    }
}

fn count_postings(terms: &[Vec<Postings>]) -> u64 {
    terms.iter().flatten().map(|postings| postings.rows.len()).sum()
}

/// The running total of one row.
#[derive(Clone, Copy, Default)]
struct Accumulator {
    total_impact: u32,
    /// The last term that matched.
    term: u32,
    /// The part of the total that this term has contributed.
    term_impact: u32,
}

struct Window {
    accumulators: Vec<Accumulator>,
    /// One bit for each accumulator that is in use.
    used: Vec<u64>,
}

impl Window {
    fn new(row_count: usize) -> Self {
        Self {
            accumulators: vec![Accumulator::default(); row_count],
            used: vec![0; row_count.div_ceil(64)],
        }
    }

    /// Adds the postings within `rows`. Only a term's best impact counts, so its lists must be added consecutively.
    fn add(&mut self, rows: RangeInclusive<u32>, term: u32, postings: &Postings, impacts: &ImpactTable) {
        for row in postings.rows.range(rows) {
            let offset = row as usize % WINDOW_ROWS;
            let accumulator = &mut self.accumulators[offset];
            let previous = if accumulator.term == term {
                accumulator.term_impact
            } else {
                0
            };
            let term_impact = previous.max(impacts[usize::from(postings.forward.norm(row).0)]);
            *accumulator = Accumulator {
                total_impact: accumulator.total_impact.saturating_add(term_impact - previous),
                term,
                term_impact,
            };
            self.used[offset / 64] |= 1 << (offset % 64);
        }
    }

    /// Calls `visit` with the offset and the total impact of each matching row, in order, and resets the window.
    fn drain(&mut self, mut visit: impl FnMut(u32, u32)) {
        for (word, bits) in self.used.iter_mut().enumerate() {
            while *bits != 0 {
                let offset = word * 64 + bits.trailing_zeros() as usize;
                let accumulator = std::mem::take(&mut self.accumulators[offset]);
                visit(offset as u32, accumulator.total_impact);
                *bits &= *bits - 1;
            }
        }
    }
}
