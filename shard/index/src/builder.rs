//! Builds the graph with usearch, which chooses the links. No other file names usearch. Its items are the numbers of the rows, and
//! its metric looks these up.
//!
//! After each batch of inserts the changed links are copied to [`Graph`]. Searches never call usearch: its `reserve` and `load` move
//! memory that its searches read (2.26.6).

use std::cell::RefCell;
use std::collections::HashSet;

use usearch::{Index, IndexOptions, MetricKind, ScalarKind, VectorType};

use super::graph::Graph;
use super::rows::View;
use super::{IndexConfig, IndexError};

/// Initial capacity. It grows by a quarter when it is reached: unused capacity takes memory, too.
const FIRST_CAPACITY: usize = 64;
/// An item of the engine: the number of a row.
type Item = [i8; size_of::<u32>()];

thread_local! {
    /// The rows that the engine's metric compares while this thread inserts. The metric cannot own them, because usearch never frees
    /// one that was replaced (2.26.6), and all threads would contend for a shared lock.
    static COMPARED: RefCell<Option<View>> = const { RefCell::new(None) };
}

/// Builds one graph.
pub(super) struct Builder {
    /// `None` unless it is needed for inserts: searches do not use it.
    engine: Option<Index>,
    /// The engine's own file, while the engine is not loaded.
    saved: Vec<u8>,
    config: IndexConfig,
    /// See [`Builder::levels`].
    levels: Vec<u8>,
}

impl Builder {
    pub(super) fn new(config: &IndexConfig) -> Self {
        Self { engine: None, saved: Vec::new(), config: config.clone(), levels: Vec::new() }
    }

    /// A builder of a restored graph, from what [`Builder::levels`] and [`Builder::save`] have returned.
    pub(super) fn restore(config: &IndexConfig, levels: Vec<u8>, mut saved: Vec<u8>) -> Result<Self, IndexError> {
        let engines = saved.len().saturating_sub(blake3::OUT_LEN);
        if saved[engines..] != *digest(&levels, &saved[..engines]).as_bytes() {
            return Err(IndexError::Checkpoint("a graph of other rows, or of another version of usearch".into()));
        }
        saved.truncate(engines);
        Ok(Self { levels, saved, ..Self::new(config) })
    }

    /// The engine's own file, and a digest of it and of the `levels` that are saved beside it.
    pub(super) fn save(&self, levels: &[u8]) -> Result<Vec<u8>, IndexError> {
        let mut saved = self.engine.as_ref().map_or_else(|| Ok(self.saved.clone()), file_of)?;
        saved.reserve_exact(blake3::OUT_LEN);
        saved.extend(digest(levels, &saved).as_bytes());
        Ok(saved)
    }

    /// Replaces the engine by its file, until the next insert.
    pub(super) fn unload(&mut self) -> Result<(), IndexError> {
        if let Some(engine) = &self.engine {
            (self.saved, self.engine) = (file_of(engine)?, None);
        }
        Ok(())
    }

    /// Frees the engine for good. Nothing may be inserted afterwards.
    pub(super) fn discard_engine(&mut self) {
        (self.engine, self.saved) = (None, Vec::new());
    }

    /// How many levels the node of each row has; 0 if the row has none. There may be fewer of them than rows.
    pub(super) fn levels(&self) -> &[u8] {
        &self.levels
    }

    /// Takes the engine, or a new one with the saved graph.
    fn take_engine(&mut self) -> Result<Index, IndexError> {
        if let Some(engine) = self.engine.take() {
            return Ok(engine);
        }
        let options = IndexOptions {
            dimensions: size_of::<Item>(),
            metric: MetricKind::IP,
            quantization: ScalarKind::I8,
            connectivity: self.config.connectivity,
            ..IndexOptions::default()
        };
        let mut engine = Index::new(&options).map_err(engine_error)?;
        if !self.saved.is_empty() {
            engine.load_from_buffer(&self.saved).map_err(engine_error)?;
            self.saved = Vec::new();
        }
        set_metric(&mut engine)?;
        Ok(engine)
    }

    /// Inserts `rows` on up to `threads` threads, and copies the changed links to `graph`. Skips rows that are there already. After an
    /// error some rows may have been inserted. Returns the removed links (from, to); the rows that they led to are temporary entry
    /// points now.
    pub(super) fn insert(
        &mut self,
        view: &View,
        rows: &[usize],
        threads: usize,
        graph: &Graph,
    ) -> Result<Vec<(usize, usize)>, IndexError> {
        let engine = self.take_engine()?;
        let added = self.add(&engine, view, rows, threads);
        let removed = added.map(|()| self.publish(&engine, view, rows, graph));
        self.engine = Some(engine);
        removed
    }

    fn add(&self, engine: &Index, view: &View, rows: &[usize], threads: usize) -> Result<(), IndexError> {
        // The noise in the scores of codes hides what more candidates would gain.
        engine.change_expansion_add(self.config.expansion_add.div_ceil(if view.quantiser().is_some() { 2 } else { 1 }));
        let need = engine.size() + rows.len();
        if need > engine.capacity() {
            let capacity = need.max(engine.capacity() + engine.capacity() / 4).max(FIRST_CAPACITY);
            engine.reserve_capacity_and_threads(capacity, self.config.threads).map_err(engine_error)?;
        }
        let add = |row: &usize| {
            let item: Item = (*row as u32).to_le_bytes().map(u8::cast_signed);
            if engine.contains(*row as u64) { Ok(()) } else { engine.add(*row as u64, &item).map_err(engine_error) }
        };
        let add_all = |rows: &[usize]| {
            COMPARED.set(Some(view.clone()));
            let added = rows.iter().try_for_each(add);
            COMPARED.set(None);
            added
        };
        in_parallel(rows, threads, add_all).map(drop)
    }

    /// Copies the changed links: those of the new rows and of their neighbours.
    fn publish(&mut self, engine: &Index, view: &View, rows: &[usize], graph: &Graph) -> Vec<(usize, usize)> {
        let links = |row: usize, level| {
            // All at once, so that the waits for memory overlap.
            let mut neighbours = engine.neighbors(row as u64, level);
            let mut rows = vec![0; neighbours.total()];
            neighbours.drain_into(&mut rows);
            rows.into_iter().map(|row| row as u32)
        };
        let levels: Vec<(usize, usize)> = rows.iter().map(|row| (*row, engine.level_of_key(*row as u64))).collect();
        let mut changed: HashSet<(usize, usize)> = HashSet::new();
        for (row, highest) in &levels {
            for level in 0..=*highest {
                changed.insert((*row, level));
                changed.extend(links(*row, level).map(|linked| (linked as usize, level)));
            }
        }
        let (mut removed, mut new) = (Vec::new(), Vec::with_capacity(changed.len()));
        for (row, level) in changed {
            let now: Vec<u32> = links(row, level).collect();
            if level == 0 {
                removed.extend(view.neighbours(row).filter(|to| !now.contains(&(*to as u32))).map(|to| (row, to)));
            }
            new.push((row, level, now));
        }
        let mut unlinked: Vec<usize> = removed.iter().map(|(_, to)| *to).collect();
        unlinked.sort_unstable();
        unlinked.dedup();
        graph.set_temporary_entry_points(unlinked);
        new.into_iter().for_each(|(row, level, links)| graph.link(view, row, level, links.into_iter()));
        let mut highest = graph.entry_point().map_or(0, |row| self.levels[row]);
        self.levels.resize(view.len(), 0);
        for (row, level) in levels {
            self.levels[row] = level as u8 + 1;
            if self.levels[row] > highest {
                highest = self.levels[row];
                graph.set_entry_point(row);
            }
        }
        removed
    }
}

/// Sets a metric that compares two of the [`COMPARED`] rows.
#[allow(unsafe_code)]
fn set_metric(index: &mut Index) -> Result<(), IndexError> {
    // SAFETY: the engine calls the metric with pointers to two of its items.
    let row = |at: *const i8| u32::from_le_bytes(unsafe { at.cast::<Item>().read() }.map(i8::cast_unsigned)) as usize;
    let dot = move |a, b| COMPARED.with_borrow(|view| view.as_ref().map_or(0.0, |view| view.dot_of_rows(a, b)));
    i8::change_metric(index, Box::new(move |a, b| 1.0 - dot(row(a), row(b)))).map_err(engine_error)
}

fn file_of(engine: &Index) -> Result<Vec<u8>, IndexError> {
    let mut file = vec![0; engine.serialized_length()];
    engine.save_to_buffer(&mut file).map_err(engine_error)?;
    Ok(file)
}

/// The engine follows the links in its file without checks. So it only gets one that this version has written, for these rows.
fn digest(levels: &[u8], file: &[u8]) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new();
    hasher
        .update(usearch::version().as_bytes())
        .update(&levels.len().to_le_bytes())
        .update(levels)
        .update(file)
        .finalize()
}

fn engine_error(error: impl std::fmt::Display) -> IndexError {
    IndexError::Engine(error.to_string())
}

/// Splits `items` among up to `threads` threads, this one included, and runs `work` on each part.
pub(super) fn in_parallel<T: Sync, R: Send>(
    items: &[T],
    threads: usize,
    work: impl Fn(&[T]) -> Result<R, IndexError> + Sync,
) -> Result<Vec<R>, IndexError> {
    /// Fewer items are not worth another thread.
    const MIN_ITEMS_PER_THREAD: usize = 4;
    let part = items.len().div_ceil(threads.max(1)).max(MIN_ITEMS_PER_THREAD);
    let (mine, others) = items.split_at(part.min(items.len()));
    std::thread::scope(|scope| {
        let work = &work;
        let running: Vec<_> = others.chunks(part).map(|part| scope.spawn(move || work(part))).collect();
        let mine = work(mine);
        // Joins all threads before it returns the first error.
        let joined: Vec<_> = running
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|_| Err(IndexError::Engine("a worker thread panicked".into()))))
            .collect();
        std::iter::once(mine).chain(joined).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::super::rows::Rows;
    use super::*;

    #[test]
    fn the_engine_loads_the_links_that_it_chose() {
        let config = IndexConfig { connectivity: 4, ..IndexConfig::new(2) };
        let (rows, graph) = (Rows::new(config.layout()), Graph::default());
        (0..500u16).for_each(|i| assert!(rows.push(u64::from(i) + 1, &[f32::from(i).sin(), f32::from(i).cos()])));
        let (view, mut built) = (rows.view(), Builder::new(&config));
        // Not all rows become nodes, and these not in their order.
        let nodes: Vec<usize> = (0..500).rev().filter(|row| row % 7 != 0).collect();
        built.insert(&view, &nodes, 2, &graph).unwrap();
        let saved = built.save(built.levels()).unwrap();
        let mut restored = Builder::restore(&config, built.levels().to_vec(), saved.clone()).unwrap();
        assert_eq!(restored.save(built.levels()).unwrap(), saved);
        assert!(Builder::restore(&config, built.levels()[1..].to_vec(), saved).is_err());
        let (levels, restored, built) =
            (built.levels.clone(), restored.take_engine().unwrap(), built.take_engine().unwrap());
        assert_eq!(restored.size(), nodes.len());
        assert!(levels.iter().any(|levels| *levels > 2));
        for row in nodes {
            assert_eq!(restored.level_of_key(row as u64), built.level_of_key(row as u64));
            for level in 0..usize::from(levels[row]) {
                let links = |engine: &Index| engine.neighbors(row as u64, level).collect::<Vec<_>>();
                assert_eq!(links(&restored), links(&built), "row {row}, level {level}");
            }
        }
    }
}
