//! A part of an index: the rows of a range of keys, and the graph over them.

use std::collections::HashMap;
use std::io::Write;
use std::ops::RangeInclusive;

use parking_lot::Mutex;

use super::beam_search::Scored;
use super::builder::{Builder, in_parallel};
use super::graph::Graph;
use super::rows::{Rows, View};
use super::{IndexConfig, IndexError, activity, checkpoint, lists};

/// Rows that are inserted into the graph at once.
const BATCH: usize = 64;
/// The engine is only loaded for inserts while a part has fewer rows. It takes more memory than these.
const FEW_ROWS: usize = 1024;
/// All rows are checked again once the graph has grown by half: new links can make old rows unreachable.
const RECHECK_GROWTH: usize = 2;

/// Embeddings, and a graph of those before [`Graph::indexed_rows`]. Searches scan the others.
pub(super) struct Part {
    pub(super) config: IndexConfig,
    builder: Mutex<Builder>,
    pub(super) rows: Rows,
    pub(super) graph: Graph,
    checked: Mutex<VerifyProgress>,
}

/// Progress of [`Part::verify`].
#[derive(Debug, Clone, Copy, Default)]
struct VerifyProgress {
    /// The next row to check.
    next: usize,
    /// Size of the graph at the start of the last complete pass.
    last_pass_rows: usize,
    /// Size of the graph at the start of this pass.
    pass_end: usize,
}

impl Part {
    /// One with these rows, of which none is in a graph yet.
    pub(super) fn new(config: &IndexConfig, rows: Rows) -> Self {
        Self::of(config, rows, Graph::default(), Builder::new(config), 0)
    }

    /// One with these rows, their graph, and its builder. The first rows are `verified`.
    pub(super) fn of(config: &IndexConfig, rows: Rows, graph: Graph, builder: Builder, verified: usize) -> Self {
        let checked = Mutex::new(VerifyProgress { last_pass_rows: verified, ..VerifyProgress::default() });
        Self { config: config.clone(), builder: Mutex::new(builder), rows, graph, checked }
    }

    /// From its first key to its last one; `None` if it has no rows.
    pub(super) fn keys(&self) -> Option<RangeInclusive<u64>> {
        self.rows.view().keys()
    }

    /// Number of rows that wait for the graph.
    pub(super) fn unindexed(&self) -> usize {
        let indexed = self.graph.indexed_rows();
        self.rows.len().saturating_sub(indexed)
    }

    /// Frees what only inserts need. None may follow.
    pub(super) fn seal(&self) {
        self.builder.lock().discard_engine();
    }

    /// Writes the rows that the graph covers. Waits for inserts into the graph.
    pub(super) fn export(&self, out: &mut impl Write) -> std::io::Result<()> {
        let builder = self.builder.lock();
        let mut levels = builder.levels().to_vec();
        levels.resize(self.graph.indexed_rows(), 0);
        checkpoint::write_part(self, &builder, &levels, self.checked.lock().last_pass_rows, out)
    }

    /// Inserts up to `max` of the oldest unindexed rows into the graph, and returns how many.
    pub(super) fn link(&self, max: usize) -> Result<usize, IndexError> {
        let mut builder = self.builder.lock();
        let (view, from) = (self.rows.view(), self.graph.indexed_rows());
        let end = from.saturating_add(max).min(view.len());
        for first in (from..end).step_by(BATCH) {
            let work = activity::ThrottleGuard::begin(self.config.threads);
            let (threads, last) = (work.threads, (first + BATCH).min(end));
            let living = (first..last).filter(|row| !view.is_removed(*row));
            let (members, nodes): (Vec<usize>, Vec<usize>) = living.partition(|row| view.is_member(*row));
            self.insert_nodes(&mut builder, &view, &nodes, threads)?;
            self.insert_members(&view, &members, threads)?;
            self.graph.set_indexed_rows(last);
            self.ensure_reachable(&view, &self.sample(&view, first, nodes.len().max(1)), threads)?;
        }
        if end < FEW_ROWS {
            builder.unload()?;
        }
        Ok(end - from)
    }

    fn insert_nodes(
        &self,
        builder: &mut Builder,
        view: &View,
        rows: &[usize],
        threads: usize,
    ) -> Result<(), IndexError> {
        let nearest = self.with_nearest(view, rows, threads)?;
        let new: Vec<usize> = nearest.iter().map(|(row, _)| *row).collect();
        let removed = builder.insert(view, &new, threads, &self.graph)?;
        if view.quantiser().is_some() {
            nearest.iter().for_each(|(row, nearest)| lists::begin(view, *row, nearest));
        }
        self.ensure_reachable(view, &new, threads)?;
        let cut_off = in_parallel(&removed, threads, |links| {
            let cut_off = links.iter().filter(|(from, to)| !view.is_removed(*to) && !Graph::leads_to(view, *from, *to));
            Ok(cut_off.map(|(_, to)| *to).collect::<Vec<_>>())
        })?;
        self.ensure_reachable(view, &cut_off.concat(), threads)?;
        self.graph.set_temporary_entry_points(Vec::new());
        Ok(())
    }

    fn insert_members(&self, view: &View, rows: &[usize], threads: usize) -> Result<(), IndexError> {
        let mut nearest = self.with_nearest(view, rows, threads)?;
        nearest.retain(|(row, nearest)| !lists::join(view, *row, nearest));
        let left_out: Vec<usize> = nearest.into_iter().map(|(row, _)| row).collect();
        self.ensure_reachable(view, &left_out, threads).map(drop)
    }

    /// Those of `rows` that are no duplicates, each with the nearest rows of the graph.
    fn with_nearest(
        &self,
        view: &View,
        rows: &[usize],
        threads: usize,
    ) -> Result<Vec<(usize, Vec<Scored>)>, IndexError> {
        let nearest = in_parallel(rows, threads, |rows| {
            Ok(rows.iter().map(|row| (*row, self.graph.nearest_to(view, *row))).collect::<Vec<_>>())
        })?;
        Ok(self.without_duplicates(view, nearest.concat()))
    }

    /// See [`LiveIndex::verify`](super::LiveIndex::verify).
    pub(super) fn verify(&self, max: usize) -> Result<usize, IndexError> {
        let (indexed, mut checked) = (self.graph.indexed_rows(), self.checked.lock());
        if checked.next == 0 {
            if indexed <= checked.last_pass_rows + checked.last_pass_rows / RECHECK_GROWTH {
                return Ok(0);
            }
            checked.pass_end = indexed;
        }
        let (from, end) = (checked.next, checked.next.saturating_add(max).min(checked.pass_end));
        let (view, work) = (self.rows.view(), activity::ThrottleGuard::begin(self.config.threads));
        let lost = self.ensure_reachable(&view, &nodes(&view, from..end), work.threads)?;
        if lost > 0 {
            tracing::debug!(lost, "rows of a graph were unreachable and got new links");
        }
        checked.next = end;
        if end == checked.pass_end {
            *checked = VerifyProgress { last_pass_rows: checked.pass_end, ..VerifyProgress::default() };
        }
        Ok(end - from)
    }

    /// About `count` of the rows before `end`, others each time, and as many of those that only extra links lead to. Rows that lost no link
    /// can be cut off, too: checking a few from all parts of the graph finds large groups at once.
    fn sample(&self, view: &View, end: usize, count: usize) -> Vec<usize> {
        // Fibonacci hashing.
        let random = ((end as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) as usize;
        let extra = self.graph.extra();
        let step = |all: usize| (all / count).max(1);
        let (of_rows, of_links) = (step(end), step(extra.links.len()));
        let targets = extra.links.values().skip(random % of_links).step_by(of_links).flatten();
        nodes(view, (random % of_rows..end).step_by(of_rows).chain(targets.map(|row| *row as usize)))
    }

    /// Records exact duplicates of other rows, and returns the other rows. Each comes with the nearest rows of the graph.
    fn without_duplicates(&self, view: &View, rows: Vec<(usize, Vec<Scored>)>) -> Vec<(usize, Vec<Scored>)> {
        // Duplicates within this batch are not in the graph yet.
        let mut batch: HashMap<(&[i8], u32), usize> = HashMap::new();
        let mut new = Vec::with_capacity(rows.len());
        for (row, nearest) in rows {
            let stored = view.row(row);
            let original = nearest.iter().map(|near| near.row()).find(|near| view.row(*near) == stored);
            let original = original.or_else(|| {
                let first = *batch.entry((stored.high, stored.scales.whole.to_bits())).or_insert(row);
                (first != row && view.row(first).low == stored.low).then_some(first)
            });
            match original {
                Some(original) => {
                    let mut copies = self.graph.copies.write();
                    let known = copies.entry(original as u32).or_default();
                    // After an error, rows come a second time.
                    if let Err(at) = known.binary_search(&(row as u32)) {
                        known.insert(at, row as u32);
                    }
                }
                None => new.push((row, nearest)),
            }
        }
        new
    }

    /// Makes searches reach those of `rows` that they miss, and returns the number of these.
    fn ensure_reachable(&self, view: &View, rows: &[usize], threads: usize) -> Result<usize, IndexError> {
        let ef = self.config.expansion_search;
        let missed = in_parallel(rows, threads, |rows| {
            Ok(rows.iter().filter_map(|row| self.graph.repair_links_for(view, *row, ef)).collect::<Vec<_>>())
        })?;
        let missed = missed.concat();
        let is_listed = |(from, to): &(u32, u32)| from != to && view.add_to_list(*from as usize, *to as usize);
        self.graph.add_extra(missed.iter().flatten().copied().filter(|link| !is_listed(link)));
        Ok(missed.len())
    }

    /// Approximate memory, in bytes. That of the engine counts unless the part `is_sealed`, even while the engine is not loaded.
    pub(super) fn memory_bytes(&self, is_sealed: bool) -> usize {
        let layout = self.rows.layout;
        let engine = if is_sealed { 1 } else { self.rows.engine_bytes() };
        self.rows.len() * layout.row_bytes() + self.graph.indexed_rows() * engine + self.graph.memory_bytes()
    }
}

/// Those of `rows` that are in the graph: duplicates are not, and neither are rows that were removed before they were indexed.
fn nodes(view: &View, rows: impl Iterator<Item = usize>) -> Vec<usize> {
    rows.filter(|row| !view.is_removed(*row) && view.neighbours(*row).next().is_some()).collect()
}
