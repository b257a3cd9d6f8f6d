//! An index that changes while it is searched. Searches find a vector as soon as it is inserted, and never after its removal.
//!
//! An insert appends a row to the last [`Part`]. A search covers the indexed rows through the graphs, and scans the later ones. When new
//! rows enter a graph, older rows lose links to them: rows that lost a link are entry points of searches until other links lead to them.
//!
//! Parts bound what exists twice: only the last one needs the graph engine's copy of the links, and a rebuild replaces one at a time.

mod rebuild;
pub(super) mod search;
mod shorten;

use std::io::{Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::{Mutex, RwLock};

use super::part::Part;
use super::rows::Rows;
use super::{IndexConfig, IndexError, checkpoint, validate};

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
    /// Parts, each with a graph of its own.
    pub parts: usize,
    /// The graphs have every live key up to this one; 0 if it is empty.
    pub watermark: u64,
}

/// At least one, in the order of their keys. All rows of a key are in one part. Only the last part gets new rows.
type Parts = Arc<Vec<Arc<Part>>>;

/// The vector index of one collection in one replica. All methods may run at the same time.
pub struct LiveIndex {
    config: IndexConfig,
    /// Inserts and removals hold the read lock, so that no part is replaced or succeeded before it has their changes.
    parts: RwLock<Parts>,
    /// Rows that had a graph before the changeover to codes, less half of those that have got one since.
    linked_before: AtomicUsize,
    /// Held while graphs are extended, exported or replaced.
    worker: Mutex<()>,
    /// Held while the replacement of parts is made.
    successor: Mutex<()>,
}

impl LiveIndex {
    /// An empty index.
    pub fn new(config: IndexConfig) -> Result<Self, IndexError> {
        config.check()?;
        let first = Arc::new(Part::new(&config, Rows::new(config.layout())));
        Ok(Self::of(config, vec![first]))
    }

    /// Restores an export. The caller removes the keys that were removed since, and inserts those from its watermark on.
    pub fn restore(config: IndexConfig, export: impl Read) -> Result<Self, IndexError> {
        config.check()?;
        let parts = checkpoint::read(export, &config)?;
        Ok(Self::of(config, parts))
    }

    fn of(config: IndexConfig, parts: Vec<Arc<Part>>) -> Self {
        Self {
            config,
            parts: RwLock::new(Arc::new(parts)),
            linked_before: AtomicUsize::new(0),
            worker: Mutex::new(()),
            successor: Mutex::new(()),
        }
    }

    /// The configuration.
    pub fn config(&self) -> &IndexConfig {
        &self.config
    }

    fn parts(&self) -> Parts {
        self.parts.read().clone()
    }

    /// Inserts a vector; a known key stays as it is. Keys must ascend. Does not wait for the graph. An invalid vector is logged and
    /// left out; the API rejects such vectors before they get here.
    pub fn insert(&self, key: u64, embedding: impl AsRef<[f32]>) {
        self.insert_all(key, [embedding.as_ref()]);
    }

    /// As [`LiveIndex::insert`], with several vectors for one key: searches return it once, with the best score. The greatest
    /// key may have only its first vectors, as in an export, and then gets the others.
    pub fn insert_all<'a>(&self, key: u64, embeddings: impl IntoIterator<Item = &'a [f32]>) {
        self.begin_part_if_full(key);
        let parts = self.parts.read();
        let (greatest, last) = (greatest_key(&parts), &parts[parts.len() - 1]);
        let known = part_of(&parts, key).map_or(0, |part| part.rows.view().find(key).len());
        for embedding in embeddings.into_iter().skip(known) {
            if let Err(why) = validate(embedding, self.config.dimension) {
                tracing::error!(key, %why, "an embedding was left out of the index");
            } else if key < greatest || !last.rows.push(key, embedding) {
                tracing::error!(key, "an embedding was left out of the index, which already has later ones");
            }
        }
    }

    fn begin_part_if_full(&self, next_key: u64) {
        let successor = |parts: &[Arc<Part>]| {
            let (last, others) = parts.split_last()?;
            let is_full = last.rows.len() >= self.config.part_limit(rows_of(others));
            (is_full && greatest_key(parts) < next_key).then(|| Part::new(&self.config, last.rows.emptied()))
        };
        if successor(&self.parts.read()).is_some() {
            let mut parts = self.parts.write();
            let next = successor(&parts);
            Arc::make_mut(&mut parts).extend(next.map(Arc::new));
        }
    }

    /// Removes the vectors of a key; unknown keys are ignored. Does not wait for the graph.
    pub fn remove(&self, key: u64) {
        if let Some(part) = part_of(&self.parts.read(), key) {
            part.rows.remove(key);
        }
    }

    /// Inserts up to `max` of the oldest unindexed vectors into the graphs, and returns how many. For a background thread. Uses all
    /// processors while nobody searches; otherwise all indexes of the process share a quarter of them.
    pub fn link(&self, max: usize) -> Result<usize, IndexError> {
        self.shorten_if_large();
        let (_worker, parts, mut linked) = (self.worker.lock(), self.parts(), 0);
        for (number, part) in (1..).zip(parts.iter()) {
            linked += part.link(max - linked)?;
            if number < parts.len() && part.unindexed() == 0 {
                part.seal();
            }
        }
        let before = self.linked_before.load(Ordering::Relaxed);
        self.linked_before.store(before.saturating_sub(linked.div_ceil(2)), Ordering::Relaxed);
        Ok(linked)
    }

    /// Checks that searches reach the next `max` rows of a graph that has grown much since its last pass; returns how many it
    /// checked. Unreachable rows get new links. For a background thread.
    pub fn verify(&self, max: usize) -> Result<usize, IndexError> {
        let _worker = self.worker.lock();
        self.parts().iter().map(|part| part.verify(max)).find(|checked| *checked != Ok(0)).unwrap_or(Ok(0))
    }

    /// Writes the rows that the graphs cover, for [`LiveIndex::restore`] under the same configuration. The caller adds a checksum.
    /// Searches, inserts and removals continue; [`LiveIndex::link`] waits.
    pub fn export(&self, out: &mut dyn Write) -> std::io::Result<Exported> {
        let (_worker, parts) = (self.worker.lock(), self.parts());
        let parts = without_gap(&parts);
        checkpoint::write(parts, out)?;
        Ok(Exported { count: parts.iter().map(|part| part.graph.indexed_rows()).sum(), watermark: watermark(parts) })
    }

    /// Approximate memory that [`LiveIndex::export`] would take besides that of the index, in bytes: the engine's file.
    pub fn export_bytes(&self) -> usize {
        self.parts().last().map_or(0, |last| last.graph.indexed_rows() * last.rows.engine_bytes() / 4 * 3)
    }

    /// Whether this key was removed but still takes memory, also in exports.
    pub fn is_removed(&self, key: u64) -> bool {
        let view = part_of(&self.parts(), key).map(|part| part.rows.view());
        view.is_some_and(|view| view.find(key).any(|row| view.is_removed(row)))
    }

    /// Number of vectors that wait for a graph.
    pub fn unindexed(&self) -> usize {
        self.parts().iter().map(|part| part.unindexed()).sum()
    }

    /// As [`LiveIndex::unindexed`], for a caller that holds writes back while there are too many. The changeover to codes does not
    /// raise it, and afterwards it falls half as fast: writes go on, and the graph catches up.
    pub fn backlog(&self) -> usize {
        self.unindexed().saturating_sub(self.linked_before.load(Ordering::Relaxed))
    }

    /// Current sizes.
    pub fn stats(&self) -> IndexStats {
        let parts = self.parts();
        let graph = parts.iter().map(|part| part.graph.indexed_rows()).sum();
        IndexStats {
            graph,
            unindexed: rows_of(&parts).saturating_sub(graph),
            removed: parts.iter().map(|part| part.rows.removed()).sum(),
            extra_links: parts.iter().map(|part| part.graph.extra().count).sum(),
            parts: parts.len(),
            watermark: watermark(without_gap(&parts)),
        }
    }

    /// Approximate memory, in bytes.
    pub fn memory_bytes(&self) -> usize {
        let parts = self.parts();
        (1..)
            .zip(parts.iter())
            .map(|(number, part)| part.memory_bytes(number < parts.len() && part.unindexed() == 0))
            .sum()
    }
}

fn rows_of(parts: &[Arc<Part>]) -> usize {
    parts.iter().map(|part| part.rows.len()).sum()
}

/// 0 if there is none.
fn greatest_key(parts: &[Arc<Part>]) -> u64 {
    parts.iter().rev().find_map(|part| part.keys()).map_or(0, |keys| *keys.end())
}

/// The part that has `key`, if any has it.
fn part_of(parts: &[Arc<Part>], key: u64) -> Option<&Part> {
    let (part, keys) =
        parts.iter().rev().find_map(|part| Some((part, part.keys().filter(|keys| *keys.start() <= key)?)))?;
    keys.contains(&key).then_some(part)
}

/// The parts up to the first one whose graph lacks rows. After a rebuild, later ones may have graphs, too.
fn without_gap(parts: &[Arc<Part>]) -> &[Arc<Part>] {
    parts.iter().position(|part| part.unindexed() > 0).map_or(parts, |first| &parts[..=first])
}

fn watermark(parts: &[Arc<Part>]) -> u64 {
    let last_indexed =
        |part: &Arc<Part>| part.graph.indexed_rows().checked_sub(1).map(|last| part.rows.view().key(last));
    parts.iter().rev().find_map(last_indexed).unwrap_or(0)
}

#[cfg(test)]
mod tests;
