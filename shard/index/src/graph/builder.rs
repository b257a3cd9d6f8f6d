//! Chooses the links of a graph with usearch. No other file names usearch. Its items are the numbers of the rows, and its metric looks
//! these up.
//!
//! Searches never call usearch: its `reserve` and `load` move memory that its searches read (2.26.6).

use std::cell::RefCell;
use std::collections::HashMap;
use std::hash::BuildHasher;
use std::sync::Arc;

use usearch::{Index, IndexOptions, MetricKind, ScalarKind, VectorType};

use super::{Graph, Level};
use crate::activity::par_map_chunks;
use crate::rows::Rows;
use crate::{IndexConfig, IndexError};

/// Initial capacity. It grows by a quarter when it is reached: unused capacity takes memory, too.
const FIRST_CAPACITY: usize = 64;
/// An item of the engine: the number of a row.
type Item = [i8; size_of::<u32>()];

thread_local! {
    /// The rows that the engine's metric compares while this thread inserts. The metric cannot own them, because usearch never frees
    /// one that was replaced (2.26.6), and all threads would contend for a shared lock.
    static COMPARED: RefCell<Option<Arc<Rows>>> = const { RefCell::new(None) };
}

/// Approximate memory of a builder for each row: the links, and three tables of the nodes.
pub(crate) fn bytes_per_row(config: &IndexConfig) -> usize {
    2 * config.connectivity * size_of::<u32>() + 80
}

/// Builds one graph. It takes no memory until it is used.
#[derive(Default)]
pub(crate) struct Builder {
    engine: Option<Index>,
    /// The engine's own file, until that is loaded.
    saved: Vec<u8>,
    /// It has looked at the rows before this one since the engine was loaded.
    seen: usize,
    /// The last row with each hash.
    by_hash: HashMap<u32, u32>,
    /// See [`Graph::copies`].
    copies: Vec<(u32, u32)>,
}

impl Builder {
    /// A builder from what [`Builder::save`] has returned for so many `rows`.
    pub(crate) fn restore(rows: usize, mut saved: Vec<u8>) -> Result<Self, IndexError> {
        let file = saved.len().saturating_sub(blake3::OUT_LEN);
        if saved[file..] != *digest(rows, &saved[..file]).as_bytes() {
            return Err(IndexError::Checkpoint(
                "a graph of other rows, or of another version of usearch".into(),
            ));
        }
        saved.truncate(file);
        Ok(Self {
            saved,
            ..Self::default()
        })
    }

    /// The engine's own file, and a digest of it and of the number of `rows` that are saved beside it.
    pub(crate) fn save(&self, rows: usize) -> Result<Vec<u8>, IndexError> {
        let mut file = Vec::with_capacity(
            blake3::OUT_LEN + self.engine.as_ref().map_or(self.saved.len(), Index::serialized_length),
        );
        file.extend(&self.saved);
        if let Some(engine) = &self.engine {
            file.resize(engine.serialized_length(), 0);
            engine.save_to_buffer(&mut file).map_err(engine_error)?;
        }
        file.extend(digest(rows, &file).as_bytes());
        Ok(file)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.engine.is_none() && self.saved.is_empty()
    }

    /// Takes the engine, or a new one with the saved graph.
    fn take_engine(&mut self, config: &IndexConfig) -> Result<Index, IndexError> {
        if let Some(engine) = self.engine.take() {
            return Ok(engine);
        }
        let options = IndexOptions {
            dimensions: size_of::<Item>(),
            metric: MetricKind::IP,
            quantization: ScalarKind::I8,
            connectivity: config.connectivity,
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

    /// Inserts the rows before `end` that it lacks, on up to `threads` threads.
    pub(crate) fn extend(
        &mut self,
        config: &IndexConfig,
        rows: &Arc<Rows>,
        end: usize,
        threads: usize,
    ) -> Result<(), IndexError> {
        let engine = self.take_engine(config)?;
        let new =
            Vec::from_iter((self.seen..end).filter(|row| self.becomes_node(rows, *row, engine.contains(*row as u64))));
        let added = add(&engine, config, rows, &new, threads);
        match added {
            Ok(()) => self.seen = end.max(self.seen),
            // The next try looks at all rows again.
            Err(_) => *self = Self::default(),
        }
        self.engine = Some(engine);
        added
    }

    /// Whether a row must be inserted. One that is equal to an earlier row is noted as its copy instead.
    fn becomes_node(&mut self, rows: &Rows, row: usize, is_node: bool) -> bool {
        if !is_node && rows.is_removed(row) {
            return false;
        }
        let own = rows.row(row);
        let hash = self.by_hash.hasher().hash_one((own.high, own.scales.map(f32::to_bits))) as u32;
        let equal = self
            .by_hash
            .insert(hash, row as u32)
            .filter(|other| !is_node && rows.row(*other as usize) == own);
        self.copies.extend(equal.map(|other| (other, row as u32)));
        !is_node && equal.is_none()
    }

    /// A copy of the links between all rows that [`Builder::extend`] has seen.
    pub(crate) fn graph(&self) -> Graph {
        let mut graph = Graph {
            levels: vec![Level::default()],
            copies: self.copies.clone(),
            ..Graph::default()
        };
        graph.copies.sort_unstable();
        let (Some(engine), mut buffer) = (&self.engine, Vec::new()) else {
            return graph;
        };
        for row in 0..self.seen as u64 {
            if !engine.contains(row) {
                graph.levels[0].push([]);
                continue;
            }
            let levels = engine.level_of_key(row) + 1;
            if graph.entry.is_none() || levels > graph.levels.len() {
                graph.levels.resize_with(levels, Level::default);
                graph.entry = Some(row as u32);
            }
            for (number, level) in graph.levels[..levels].iter_mut().enumerate() {
                // All at once, so that the waits for memory overlap.
                let mut links = engine.neighbors(row, number);
                buffer.resize(links.total(), 0);
                links.drain_into(&mut buffer);
                level.nodes.extend((number > 0).then_some(row as u32));
                level.push(buffer.iter().map(|row| *row as u32));
            }
        }
        graph
    }
}

fn add(
    engine: &Index,
    config: &IndexConfig,
    rows: &Arc<Rows>,
    new: &[usize],
    threads: usize,
) -> Result<(), IndexError> {
    engine.change_expansion_add(config.expansion_add[usize::from(rows.codec.is_codes())]);
    let need = engine.size() + new.len();
    if need > engine.capacity() {
        let capacity = need.max(engine.capacity() + engine.capacity() / 4).max(FIRST_CAPACITY);
        engine
            .reserve_capacity_and_threads(capacity, config.threads)
            .map_err(engine_error)?;
    }
    let add = |row: &usize| {
        let item: Item = (*row as u32).to_le_bytes().map(u8::cast_signed);
        engine.add(*row as u64, &item).map_err(engine_error)
    };
    let add_all = |new: &[usize]| {
        COMPARED.set(Some(rows.clone()));
        let added = new.iter().try_for_each(add);
        COMPARED.set(None);
        added
    };
    par_map_chunks(new, threads, add_all).into_iter().collect()
}

/// Sets a metric that compares two of the [`COMPARED`] rows.
#[allow(unsafe_code)]
fn set_metric(index: &mut Index) -> Result<(), IndexError> {
    // SAFETY: the engine calls the metric with pointers to two of its items.
    let row = |at: *const i8| u32::from_le_bytes(unsafe { at.cast::<Item>().read() }.map(i8::cast_unsigned)) as usize;
    let distance = |a, b, rows: &Rows| {
        rows.prefetch(b);
        rows.codec.distance(&rows.row(a), &rows.row(b))
    };
    let metric =
        move |a, b| COMPARED.with_borrow(|rows| rows.as_ref().map_or(0.0, |rows| distance(row(a), row(b), rows)));
    i8::change_metric(index, Box::new(metric)).map_err(engine_error)
}

/// The engine follows the links in its file without checks. So it only gets one that this version has written, for these rows.
fn digest(rows: usize, file: &[u8]) -> blake3::Hash {
    blake3::Hasher::new()
        .update(usearch::version().as_bytes())
        .update(&rows.to_le_bytes())
        .update(file)
        .finalize()
}

fn engine_error(error: impl std::fmt::Display) -> IndexError {
    IndexError::Engine(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::Codec;

    #[test]
    fn a_restored_builder_has_the_same_links_and_copies() {
        let config = IndexConfig {
            connectivity: 4,
            ..IndexConfig::new(2)
        };
        let rows = Arc::new(Rows::new(Codec::bytes(&config)));
        let angle = |i: u16| f32::from(i % 450);
        (0..500).for_each(|i| assert!(rows.push(u64::from(i) + 1, &[angle(i).sin(), angle(i).cos()])));
        (7..450).step_by(7).for_each(|key| rows.remove(key));
        let mut built = Builder::default();
        built.extend(&config, &rows, 500, 2).unwrap();
        let graph = built.graph();
        let saved = built.save(500).unwrap();
        assert!(graph.is_valid(500) && graph.levels.len() > 2 && graph.copies.len() == 43);
        let mut restored = Builder::restore(500, saved.clone()).unwrap();
        assert!(restored.save(500).unwrap() == saved && Builder::restore(499, saved).is_err());
        restored.extend(&config, &rows, 500, 2).unwrap();
        assert_eq!(restored.graph(), graph);
    }
}
