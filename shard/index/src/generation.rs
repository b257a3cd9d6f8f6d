//! The rows of an index and the graph over them. A rebuild makes a new generation and replaces the old one.

use std::collections::HashMap;
use std::io::Write;

use parking_lot::Mutex;

use super::builder::{Builder, in_parallel};
use super::graph::Graph;
use super::rows::{Rows, View};
use super::{IndexConfig, IndexError, activity, checkpoint};

/// Rows that are inserted into the graph at once.
const BATCH: usize = 64;

/// Embeddings, and a graph of those before [`Graph::indexed_rows`]. Searches scan the others.
pub(super) struct IndexGeneration {
    pub(super) config: IndexConfig,
    builder: Mutex<Builder>,
    pub(super) rows: Rows,
    pub(super) graph: Graph,
}

impl IndexGeneration {
    /// One with these rows, of which none is in a graph yet.
    pub(super) fn new(config: &IndexConfig, rows: Rows) -> Result<Self, IndexError> {
        Ok(Self::of(config, rows, Graph::default(), Builder::new(config)?))
    }

    /// One with these rows, their graph, and its builder.
    pub(super) fn of(config: &IndexConfig, rows: Rows, graph: Graph, builder: Builder) -> Self {
        Self { config: config.clone(), builder: Mutex::new(builder), rows, graph }
    }

    /// Hands the graph on to `rows`, which have the same numbers and keys as these. Nothing may be inserted into it afterwards.
    pub(super) fn hand_on(&self, rows: Rows) -> Result<Self, IndexError> {
        let builder = std::mem::replace(&mut *self.builder.lock(), Builder::new(&self.config)?);
        let (old, new) = (self.rows.view(), rows.view());
        for row in 0..old.len() {
            new.set_links(row, old.neighbours(row).map(|to| to as u32));
            if old.is_removed(row) {
                rows.remove(old.key(row));
            }
        }
        Ok(Self::of(&self.config, rows, self.graph.copy(), builder))
    }

    /// Writes the rows that the graph covers, and returns how many. Waits for inserts into the graph.
    pub(super) fn export(&self, last_pass_rows: usize, out: &mut dyn Write) -> std::io::Result<usize> {
        let builder = self.builder.lock();
        let mut levels = builder.levels().to_vec();
        levels.resize(self.graph.indexed_rows(), 0);
        checkpoint::write(self, &builder, &levels, last_pass_rows, out).map(|()| levels.len())
    }

    /// Inserts up to `max` of the oldest unindexed rows into the graph, and returns how many.
    pub(super) fn link(&self, max: usize) -> Result<usize, IndexError> {
        let mut builder = self.builder.lock();
        let (view, from) = (self.rows.view(), self.graph.indexed_rows());
        let end = from.saturating_add(max).min(view.len());
        for first in (from..end).step_by(BATCH) {
            let work = activity::ThrottleGuard::begin(self.config.threads);
            let (threads, last) = (work.threads, (first + BATCH).min(end));
            let living: Vec<usize> = (first..last).filter(|row| !view.is_removed(*row)).collect();
            let new = self.without_duplicates(&view, living, threads)?;
            let removed = builder.insert(&view, &new, threads, &self.graph)?;
            self.ensure_reachable(&view, &new, threads)?;
            let cut_off = in_parallel(&removed, threads, |links| {
                let cut_off =
                    links.iter().filter(|(from, to)| !view.is_removed(*to) && !Graph::leads_to(&view, *from, *to));
                Ok(cut_off.map(|(_, to)| *to).collect::<Vec<_>>())
            })?;
            self.ensure_reachable(&view, &cut_off.concat(), threads)?;
            self.graph.set_temporary_entry_points(Vec::new());
            self.graph.set_indexed_rows(last);
            self.ensure_reachable(&view, &self.sample(&view, first, last - first), threads)?;
        }
        Ok(end - from)
    }

    /// About `count` of the rows before `end`, others each time, and as many of those that only extra links lead to. Rows that lost no link
    /// can be cut off, too: checking a few from all parts of the graph finds large groups at once.
    fn sample(&self, view: &View, end: usize, count: usize) -> Vec<usize> {
        // Fibonacci hashing.
        let random = ((end as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) as usize;
        let extra = self.graph.extra();
        let targets: Vec<usize> = extra.links.values().flatten().map(|row| *row as usize).collect();
        let some = |all: usize| {
            let step = (all / count).max(1);
            (random % step..all).step_by(step)
        };
        nodes(view, some(end).chain(some(targets.len()).map(|i| targets[i])))
    }

    /// Records exact duplicates of earlier rows, and returns the other rows.
    fn without_duplicates(&self, view: &View, rows: Vec<usize>, threads: usize) -> Result<Vec<usize>, IndexError> {
        let originals = in_parallel(&rows, threads, |rows| {
            Ok(rows.iter().map(|row| self.graph.original_of(view, *row)).collect::<Vec<_>>())
        })?;
        // Duplicates within this batch are not in the graph yet.
        let mut batch: HashMap<(&[i8], u32), usize> = HashMap::new();
        let mut new = Vec::with_capacity(rows.len());
        for (row, original) in rows.iter().copied().zip(originals.into_iter().flatten()) {
            let stored = view.row(row);
            let original = original.or_else(|| {
                let first = *batch.entry((stored.high, stored.scales.whole.to_bits())).or_insert(row);
                (first != row && view.row(first).low == stored.low).then_some(first)
            });
            match original {
                Some(original) => {
                    let mut copies = self.graph.copies.write();
                    let known = copies.entry(original as u32).or_default();
                    // Rows come in order, and after an error a second time.
                    if known.last().is_none_or(|last| *last < row as u32) {
                        known.push(row as u32);
                    }
                }
                None => new.push(row),
            }
        }
        Ok(new)
    }

    /// Makes searches reach those of `rows` that they miss, and returns the number of these.
    pub(super) fn ensure_reachable(&self, view: &View, rows: &[usize], threads: usize) -> Result<usize, IndexError> {
        let ef = self.config.expansion_search;
        let missed = in_parallel(rows, threads, |rows| {
            Ok(rows.iter().filter_map(|row| self.graph.repair_links_for(view, *row, ef)).collect::<Vec<_>>())
        })?;
        let missed = missed.concat();
        self.graph.add_extra(missed.iter().flatten().copied());
        Ok(missed.len())
    }

    /// Approximate memory, in bytes. The engine keeps a second copy of the links, and two tables of nodes. It is counted even if a
    /// restored graph is not loaded into it yet.
    pub(super) fn memory_bytes(&self) -> usize {
        let layout = self.rows.layout;
        let engine = layout.links * size_of::<u32>() + 70;
        self.rows.view().len() * layout.row_bytes() + self.graph.indexed_rows() * engine + self.graph.memory_bytes()
    }
}

/// Those of `rows` that are in the graph: duplicates are not, and neither are rows that were removed before they were indexed.
pub(super) fn nodes(view: &View, rows: impl Iterator<Item = usize>) -> Vec<usize> {
    rows.filter(|row| !view.is_removed(*row) && view.neighbours(*row).next().is_some()).collect()
}
