//! An index that changes while it is searched. Searches find a vector as soon as it is inserted, and never after its removal.
//!
//! An insert appends a row. A search covers the indexed rows through the graph, and scans the later ones. When new rows
//! enter the graph, older rows lose links to them: rows that lost a link are entry points of searches until other links
//! lead to them.

mod shorten;

use std::collections::HashSet;
use std::io::{Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use omma_common::topk::rank;
use parking_lot::{Mutex, RwLock};

use super::allow_list::AllowList;
use super::generation::{IndexGeneration, nodes};
use super::rows::Rows;
use super::search::SearchSize;
use super::{Candidate, IndexConfig, IndexError, activity, checkpoint, validate};

/// Share of removed vectors that triggers a rebuild: searches still visit them.
const REBUILD_FRACTION: f64 = 0.25;
/// Fewer removed vectors never trigger a rebuild.
const REBUILD_MIN_REMOVED: usize = 64;
/// Most scans of new rows by one search, when images are replaced meanwhile.
const MAX_RESCANS: usize = 4;
/// Vectors that a rebuild inserts at once.
const CHUNK: usize = 1024;
/// All rows are checked again once the graph has grown by half: new links can make old rows unreachable.
const RECHECK_GROWTH: usize = 2;

/// What [`LiveIndex::export`] has written.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Exported {
    /// The greatest key in it. It has every live key up to this one, and perhaps not all vectors of this one.
    pub watermark: u64,
    /// Number of vectors in it, including removed ones.
    pub count: usize,
}

/// Sizes, for metrics and decisions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct IndexStats {
    /// Vectors that the graph covers, including removed ones.
    pub graph: usize,
    /// Vectors that wait for the graph. Searches scan them.
    pub unindexed: usize,
    /// Removed vectors that still take memory.
    pub removed: usize,
    /// Links to vectors that searches would miss otherwise, and entry points at these.
    pub extra_links: usize,
    /// The graph has every live key up to this one; 0 if it is empty.
    pub watermark: u64,
}

/// Options of a search.
#[derive(Clone, Copy)]
pub struct SearchOptions<'a> {
    /// Number of hits.
    pub k: usize,
    /// Multiplies [`IndexConfig::expansion_search`]; 1 is the default. More improves recall and takes longer.
    pub accuracy: f32,
    /// The share (0 to 1) of all searched vectors that is in this index. The caller merges the results of several indexes, so that a
    /// small share needs fewer candidates.
    pub corpus_share: f64,
    /// Return only these keys. If an image is replaced during the search, its new key is not in the list: the caller must detect that
    /// and search again.
    pub allowed: Option<&'a dyn AllowList>,
}

/// The vector index of one collection in one replica. All methods may run at the same time.
pub struct LiveIndex {
    config: IndexConfig,
    generation: RwLock<Arc<IndexGeneration>>,
    /// Number of removals. A search compares it to notice removals while it ran.
    removals: AtomicU64,
    checked: Mutex<VerifyProgress>,
    /// Held while the graph is extended, exported or replaced.
    worker: Mutex<()>,
    /// Held while the next generation is made.
    successor: Mutex<()>,
}

/// Progress of [`LiveIndex::verify`].
#[derive(Debug, Clone, Copy, Default)]
struct VerifyProgress {
    /// The next row to check.
    next: usize,
    /// Size of the graph at the start of the last complete pass.
    last_pass_rows: usize,
    /// Size of the graph at the start of this pass.
    pass_end: usize,
}

impl LiveIndex {
    /// An empty index.
    pub fn new(config: IndexConfig) -> Result<Self, IndexError> {
        let generation = IndexGeneration::new(&config, Rows::new(config.layout()))?;
        Ok(Self::with_generation(config, generation, 0))
    }

    /// Restores an export. The caller removes the keys that were removed since, and inserts those from its watermark on.
    pub fn restore(config: IndexConfig, export: impl Read) -> Result<Self, IndexError> {
        let (generation, last_pass_rows) = checkpoint::read(export, &config)?;
        Ok(Self::with_generation(config, generation, last_pass_rows))
    }

    fn with_generation(config: IndexConfig, generation: IndexGeneration, last_pass_rows: usize) -> Self {
        Self {
            config,
            generation: RwLock::new(Arc::new(generation)),
            removals: AtomicU64::new(0),
            checked: Mutex::new(VerifyProgress { last_pass_rows, ..VerifyProgress::default() }),
            worker: Mutex::new(()),
            successor: Mutex::new(()),
        }
    }

    /// The configuration.
    pub fn config(&self) -> &IndexConfig {
        &self.config
    }

    fn current(&self) -> Arc<IndexGeneration> {
        self.generation.read().clone()
    }

    /// Inserts a vector; a known key stays as it is. Keys must ascend. Does not wait for the graph. An invalid vector is logged and
    /// left out; the API rejects such vectors before they get here.
    pub fn insert(&self, key: u64, embedding: impl AsRef<[f32]>) {
        self.insert_all(key, [embedding.as_ref()]);
    }

    /// As [`LiveIndex::insert`], with several vectors for one key: searches return it once, with the best score. The greatest
    /// key may have only its first vectors, as in an export, and then gets the others.
    pub fn insert_all<'a>(&self, key: u64, embeddings: impl IntoIterator<Item = &'a [f32]>) {
        // The lock keeps a rebuild from replacing the generation before it has these rows.
        let generation = self.generation.read();
        let view = generation.rows.view();
        let is_new = view.len().checked_sub(1).is_none_or(|last| view.key(last) < key);
        for embedding in embeddings.into_iter().skip(if is_new { 0 } else { view.find(key).len() }) {
            if let Err(why) = validate(embedding, self.config.dimension) {
                tracing::error!(key, %why, "an embedding was left out of the index");
            } else if !generation.rows.push(key, embedding) {
                tracing::error!(key, "an embedding was left out of the index, which already has later ones");
            }
        }
    }

    /// Removes the vectors of a key; unknown keys are ignored. Does not wait for the graph.
    pub fn remove(&self, key: u64) {
        self.removals.fetch_add(1, Ordering::AcqRel);
        self.generation.read().rows.remove(key);
    }

    /// Returns the nearest vectors, best first (by score, then key): `k` and a few more, because scores are approximate and the caller
    /// ranks them again by the exact embeddings. Blocks on computation.
    pub fn search(&self, query: &[f32], k: usize) -> Result<Vec<Candidate>, IndexError> {
        self.search_with(query, &SearchOptions { k, accuracy: 1.0, corpus_share: 1.0, allowed: None })
    }

    /// [`LiveIndex::search`] with options.
    pub fn search_with(&self, query: &[f32], options: &SearchOptions) -> Result<Vec<Candidate>, IndexError> {
        let SearchOptions { k, accuracy, corpus_share, allowed } = *options;
        validate(query, self.config.dimension)?;
        if k == 0 {
            return Ok(Vec::new());
        }
        activity::note_search();
        let (ef, generation) = (self.config.effective_ef(corpus_share, accuracy), self.current());
        let (ef, extra) = match generation.rows.view().quantiser() {
            Some(_) => shorten::search_size(k, ef),
            None => (ef, self.config.quantization.extra_candidates(k, ef)),
        };
        let size = SearchSize { ef, wanted: k.saturating_add(extra), rows: k.saturating_add(extra) };
        let mut seen = generation.rows.view().len();
        let mut removals = self.removals.load(Ordering::Acquire);
        let mut found = generation.search(query, size, allowed);
        for _ in 0..MAX_RESCANS {
            let now = self.removals.load(Ordering::Acquire);
            if allowed.is_some() || std::mem::replace(&mut removals, now) == now {
                break;
            }
            // An image may have been replaced: the search skipped its old vector, and began before its new one was there.
            let (newest, all) = generation.scan_new_rows(query, seen, size);
            found.extend(newest);
            found.sort_by(|a, b| rank(a.score, &a.key, b.score, &b.key));
            let mut keys = HashSet::new();
            found.retain(|hit| keys.insert(hit.key));
            found.truncate(size.wanted);
            seen = all;
        }
        Ok(found)
    }

    /// Inserts up to `max` of the oldest unindexed vectors into the graph, and returns how many. For a background thread. Uses all
    /// processors while nobody searches; otherwise all indexes of the process share a quarter of them.
    pub fn link(&self, max: usize) -> Result<usize, IndexError> {
        self.shorten_if_large()?;
        let _worker = self.worker.lock();
        self.current().link(max)
    }

    /// Checks that searches reach the next `max` rows of the graph, if it has grown much since the last pass; returns how many it
    /// checked. Unreachable rows get new links. For a background thread.
    pub fn verify(&self, max: usize) -> Result<usize, IndexError> {
        let _worker = self.worker.lock();
        let generation = self.current();
        let (indexed, mut checked) = (generation.graph.indexed_rows(), self.checked.lock());
        if checked.next == 0 {
            if indexed <= checked.last_pass_rows + checked.last_pass_rows / RECHECK_GROWTH {
                return Ok(0);
            }
            checked.pass_end = indexed;
        }
        let (from, end) = (checked.next, (checked.next + max).min(checked.pass_end));
        let view = generation.rows.view();
        let nodes = nodes(&view, from..end);
        let work = activity::ThrottleGuard::begin(self.config.threads);
        let lost = generation.ensure_reachable(&view, &nodes, work.threads)?;
        if lost > 0 {
            tracing::debug!(lost, "rows of a graph were unreachable and got new links");
        }
        checked.next = end;
        if end == checked.pass_end {
            *checked = VerifyProgress { last_pass_rows: checked.pass_end, ..VerifyProgress::default() };
        }
        Ok(end - from)
    }

    /// Writes the rows that the graph covers, for [`LiveIndex::restore`] under the same configuration. The caller adds a checksum.
    /// Searches, inserts and removals continue; [`LiveIndex::link`] waits.
    pub fn export(&self, out: &mut dyn Write) -> std::io::Result<Exported> {
        let (_worker, generation) = (self.worker.lock(), self.current());
        let last_pass_rows = self.checked.lock().last_pass_rows;
        Ok(Exported { count: generation.export(last_pass_rows, out)?, watermark: watermark(&generation) })
    }

    /// Whether enough vectors were removed to make a rebuild worthwhile.
    pub fn needs_rebuild(&self) -> bool {
        let generation = self.current();
        let removed = generation.rows.removed();
        removed >= REBUILD_MIN_REMOVED && removed as f64 >= REBUILD_FRACTION * generation.rows.view().len() as f64
    }

    /// Rebuilds the index without removed vectors, and swaps it in. Searches and writes continue. Calls `may_continue` often, which may
    /// do other work of this thread, also [`LiveIndex::link`] of this index. If it returns `false`, nothing changes, and the result is
    /// `false`.
    pub fn rebuild(&self, mut may_continue: impl FnMut() -> bool) -> Result<bool, IndexError> {
        let (_successor, old) = (self.successor.lock(), self.current());
        let new = IndexGeneration::new(&self.config, old.rows.emptied())?;
        // For each row of the new generation, its row in the old one.
        let mut sources = Vec::new();
        let mut next = 0;
        let mut copy = |upto: usize| {
            let view = old.rows.view();
            for row in next..upto.min(view.len()) {
                if !view.is_removed(row) && new.rows.append(view.key(row), &view.row(row)) {
                    sources.push(row);
                }
            }
            next = upto.min(view.len());
            next
        };
        loop {
            let copied = copy(old.graph.indexed_rows());
            while new.link(CHUNK)? > 0 {
                if !may_continue() {
                    return Ok(false);
                }
            }
            // Few enough rows are left: they can be indexed after the swap.
            if copied + CHUNK >= old.graph.indexed_rows() {
                break;
            }
        }
        copy(usize::MAX);
        let _worker = self.worker.lock();
        let mut generation = self.generation.write();
        // The write lock keeps inserts and removals out.
        copy(usize::MAX);
        let view = old.rows.view();
        let removed = sources.iter().enumerate().filter(|(_, source)| view.is_removed(**source));
        let keys: Vec<u64> = removed.map(|(row, _)| new.rows.view().key(row)).collect();
        keys.into_iter().for_each(|key| new.rows.remove(key));
        *self.checked.lock() = VerifyProgress::default();
        *generation = Arc::new(new);
        Ok(true)
    }

    /// Whether this key was removed but still takes memory, also in exports.
    pub fn is_removed(&self, key: u64) -> bool {
        let view = self.current().rows.view();
        view.find(key).any(|row| view.is_removed(row))
    }

    /// Number of vectors that wait for the graph.
    pub fn unindexed(&self) -> usize {
        let generation = self.current();
        let indexed = generation.graph.indexed_rows();
        generation.rows.view().len().saturating_sub(indexed)
    }

    /// Current sizes.
    pub fn stats(&self) -> IndexStats {
        let generation = self.current();
        let indexed = generation.graph.indexed_rows();
        IndexStats {
            graph: indexed,
            unindexed: generation.rows.view().len().saturating_sub(indexed),
            removed: generation.rows.removed(),
            extra_links: generation.graph.extra().pairs().count(),
            watermark: watermark(&generation),
        }
    }

    /// Approximate memory, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.current().memory_bytes()
    }
}

fn watermark(generation: &IndexGeneration) -> u64 {
    generation.graph.indexed_rows().checked_sub(1).map_or(0, |last| generation.rows.view().key(last))
}

#[cfg(test)]
mod tests;
