//! Chooses the edges of the HNSW graph with usearch. No other module uses usearch.
//!
//! usearch holds no copy of the vectors. Its "vectors" are row numbers, which a custom metric looks up in [`Rows`].
//!
//! Searches run on a copy of the edges instead of calling usearch (2.26.6), for three reasons:
//!
//! - It leaves some vectors unreachable, so that not even their own embedding finds them. The copy is
//!   [repaired](super::repair). The nightly test in this file compares the two.
//! - It cannot resume a search with a larger `ef`, which the stopping rule in [`super::search`] depends on.
//! - Its `reserve` and `load` move memory that concurrent searches would be reading.

use std::cell::RefCell;
use std::collections::HashMap;
use std::hash::BuildHasher;
use std::sync::Arc;

use usearch::{Index, IndexOptions, MetricKind, ScalarKind, VectorType};

use super::graph::{Graph, Layer};
use super::rows::Rows;
use crate::binary::corrupt;
use crate::parallel::par_map_chunks;
use crate::{IndexConfig, IndexError};

/// The initial capacity of the usearch index. It grows by only a quarter at a time, because unused slots take memory.
const MIN_CAPACITY: usize = 64;

/// A little-endian row number, which usearch stores in place of a vector.
type EncodedRow = [i8; size_of::<u32>()];

thread_local! {
    /// The rows that the metric reads while this thread inserts. The metric cannot own them, because usearch 2.26.6
    /// never frees a replaced metric, and all threads would contend for a shared lock.
    static METRIC_ROWS: RefCell<Option<Arc<Rows>>> = const { RefCell::new(None) };
}

/// The approximate memory usage of a builder per row: the edges, and an entry in each of three node tables.
pub(super) fn bytes_per_row(config: &IndexConfig) -> usize {
    2 * config.connectivity * size_of::<u32>() + 80
}

/// Builds a graph incrementally. It allocates nothing until it is first extended.
#[derive(Default)]
pub(super) struct Builder {
    index: Option<Index>,
    /// The usearch index of a restored builder, until [`Builder::extend`] loads it.
    serialized_index: Vec<u8>,
    /// The number of rows that have been processed since `index` was created or loaded.
    processed_count: usize,
    last_row_by_hash: HashMap<u32, u32>,
    /// See [`Graph::duplicates`].
    duplicates: Vec<[u32; 2]>,
}

impl Builder {
    /// Restores a builder from the output of [`Builder::to_bytes`] for the same `row_count`.
    pub(super) fn from_bytes(mut bytes: Vec<u8>, row_count: usize) -> Result<Self, IndexError> {
        let index_len = bytes.len().saturating_sub(blake3::OUT_LEN);
        if bytes[index_len..] != *digest(&bytes[..index_len], row_count).as_bytes() {
            return Err(corrupt(
                "the graph was built for other rows, or by another version of usearch",
            ));
        }
        bytes.truncate(index_len);
        Ok(Self {
            serialized_index: bytes,
            ..Self::default()
        })
    }

    /// Serializes the usearch index, followed by a digest. `row_count` is the number of rows that are saved with it.
    pub(super) fn to_bytes(&self, row_count: usize) -> Result<Vec<u8>, IndexError> {
        let index_len = self
            .index
            .as_ref()
            .map_or(self.serialized_index.len(), Index::serialized_length);
        let mut bytes = Vec::with_capacity(index_len + blake3::OUT_LEN);
        if let Some(index) = &self.index {
            bytes.resize(index_len, 0u8);
            index.save_to_buffer(&mut bytes).map_err(usearch_error)?;
        } else {
            bytes.extend_from_slice(&self.serialized_index);
        }
        let digest = digest(&bytes, row_count);
        bytes.extend_from_slice(digest.as_bytes());
        Ok(bytes)
    }

    /// Inserts all missing rows before `end`, on up to `threads` threads.
    pub(super) fn extend(
        &mut self,
        config: &IndexConfig,
        rows: &Arc<Rows>,
        end: usize,
        threads: usize,
    ) -> Result<(), IndexError> {
        let index = match self.index.take() {
            Some(index) => index,
            None => self.load_index(config)?,
        };

        let mut new_nodes = Vec::new();
        for row in self.processed_count..end {
            if index.contains(row as u64) {
                self.record_vector(rows, row);
            } else if !rows.is_removed(row) {
                match self.record_vector(rows, row) {
                    Some(identical_row) => self.duplicates.push([identical_row, row as u32]),
                    None => new_nodes.push(row as u32),
                }
            }
        }

        let result = insert_nodes(&index, config, rows, &new_nodes, threads);
        match result {
            Ok(()) => self.processed_count = self.processed_count.max(end),
            // The next attempt processes all rows again, and skips those that usearch already has.
            Err(_) => *self = Self::default(),
        }
        self.index = Some(index);
        result
    }

    /// Creates the usearch index, and loads the restored graph into it if there is one.
    fn load_index(&mut self, config: &IndexConfig) -> Result<Index, IndexError> {
        let options = IndexOptions {
            dimensions: size_of::<EncodedRow>(),
            metric: MetricKind::IP,
            quantization: ScalarKind::I8,
            connectivity: config.connectivity,
            ..IndexOptions::default()
        };
        let mut index = Index::new(&options).map_err(usearch_error)?;
        if !self.serialized_index.is_empty() {
            index.load_from_buffer(&self.serialized_index).map_err(usearch_error)?;
            self.serialized_index = Vec::new();
        }
        index.change_expansion_add(config.ef_construction);
        set_metric(&mut index)?;
        Ok(index)
    }

    /// Records a row for duplicate detection. Returns the previous row with an identical vector, if any.
    fn record_vector(&mut self, rows: &Rows, row: usize) -> Option<u32> {
        let vector = rows.get(row);
        let scale_bits = [vector.scale, vector.high_scale].map(f32::to_bits);
        let hash = self.last_row_by_hash.hasher().hash_one((vector.high, scale_bits)) as u32;
        let previous_row = self.last_row_by_hash.insert(hash, row as u32)?;
        (rows.get(previous_row as usize) == vector).then_some(previous_row)
    }

    /// Copies the edges of all processed rows. The result is not repaired, and has no [`Graph::sorted_nodes`].
    pub(super) fn to_graph(&self) -> Graph {
        let mut graph = Graph {
            layers: vec![Layer::default()],
            duplicates: self.duplicates.clone(),
            ..Graph::default()
        };
        graph.duplicates.sort_unstable();
        let Some(index) = &self.index else {
            return graph;
        };

        let mut buffer = Vec::new();
        for row in 0..self.processed_count as u64 {
            if !index.contains(row) {
                graph.layers[0].push_neighbors([]);
                continue;
            }
            let layer_count = index.level_of_key(row) + 1;
            if graph.entry_point.is_none() || layer_count > graph.layers.len() {
                graph.layers.resize_with(layer_count, Layer::default);
                graph.entry_point = Some(row as u32);
            }
            for (level, layer) in graph.layers[..layer_count].iter_mut().enumerate() {
                // Reading all neighbors in one call lets their cache misses overlap.
                let mut neighbors = index.neighbors(row, level);
                buffer.resize(neighbors.total(), 0);
                neighbors.drain_into(&mut buffer);
                if level > 0 {
                    layer.nodes.push(row as u32);
                }
                layer.push_neighbors(buffer.iter().map(|neighbor| *neighbor as u32));
            }
        }
        graph
    }
}

fn insert_nodes(
    index: &Index,
    config: &IndexConfig,
    rows: &Arc<Rows>,
    nodes: &[u32],
    threads: usize,
) -> Result<(), IndexError> {
    let required_capacity = index.size() + nodes.len();
    if required_capacity > index.capacity() {
        let capacity = required_capacity.max(index.capacity() * 5 / 4).max(MIN_CAPACITY);
        index
            .reserve_capacity_and_threads(capacity, config.threads)
            .map_err(usearch_error)?;
    }

    let insert_chunk = |chunk: &[u32]| {
        METRIC_ROWS.set(Some(rows.clone()));
        let result = chunk.iter().try_for_each(|row| {
            let encoded: EncodedRow = row.to_le_bytes().map(u8::cast_signed);
            index.add(u64::from(*row), &encoded).map_err(usearch_error)
        });
        METRIC_ROWS.set(None);
        result
    };
    par_map_chunks(nodes, threads, insert_chunk).into_iter().collect()
}

/// Installs a metric that looks up two rows in [`METRIC_ROWS`], and returns their cosine distance.
#[allow(unsafe_code)]
fn set_metric(index: &mut Index) -> Result<(), IndexError> {
    let metric = |a: *const i8, b: *const i8| {
        let [a, b] = [a, b].map(|pointer| {
            // SAFETY: usearch passes pointers to two of its vectors, each of which is an `EncodedRow`.
            let encoded = unsafe { pointer.cast::<EncodedRow>().read() };
            u32::from_le_bytes(encoded.map(i8::cast_unsigned)) as usize
        });
        METRIC_ROWS.with_borrow(|rows| match rows {
            Some(rows) => {
                rows.prefetch_high(b);
                1.0 - rows.get(a).coarse_dot(&rows.get(b))
            }
            None => 0.0,
        })
    };
    i8::change_metric(index, Box::new(metric)).map_err(usearch_error)
}

/// Ties a serialized index to the usearch version and the row count. usearch follows the edges of a loaded index
/// without bounds checks, so it must never load anything else.
fn digest(serialized_index: &[u8], row_count: usize) -> blake3::Hash {
    blake3::Hasher::new()
        .update(usearch::version().as_bytes())
        .update(&row_count.to_le_bytes())
        .update(serialized_index)
        .finalize()
}

fn usearch_error(error: impl std::fmt::Display) -> IndexError {
    IndexError::Engine(error.to_string())
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::SmallRng;

    use super::*;
    use crate::hnsw::HnswSegment;
    use crate::hnsw::tests::{index_with_graph, is_found_by_own_vector};
    use crate::segment::Segment;
    use crate::tests::data::{clustered, video_frames};

    #[test]
    fn a_restored_builder_has_the_same_edges_and_duplicates() {
        let config = IndexConfig {
            connectivity: 4,
            ..IndexConfig::new(2)
        };
        let segment = HnswSegment::new(&config);
        for row in 0..500u16 {
            let angle = f32::from(row % 450);
            segment.push(u64::from(row) + 1, &[angle.sin(), angle.cos()]);
        }
        for key in (7..450).step_by(7) {
            segment.remove(key);
        }

        let mut builder = Builder::default();
        builder.extend(&config, &segment.rows, 500, 2).unwrap();
        let graph = builder.to_graph();
        assert!(graph.is_valid(500));
        assert!(graph.layers.len() > 2);
        assert_eq!(graph.duplicates.len(), 43);

        let bytes = builder.to_bytes(500).unwrap();
        let mut restored = Builder::from_bytes(bytes.clone(), 500).unwrap();
        assert_eq!(restored.to_bytes(500).unwrap(), bytes);
        assert!(Builder::from_bytes(bytes, 499).is_err());
        restored.extend(&config, &segment.rows, 500, 2).unwrap();
        assert_eq!(restored.to_graph(), graph);
    }

    /// Counts the vectors that are not among the top 10 hits of a plain usearch index when they are the query.
    fn count_usearch_misses(vectors: &[Vec<f32>]) -> usize {
        let options = IndexOptions {
            dimensions: vectors[0].len(),
            metric: MetricKind::IP,
            quantization: ScalarKind::F32,
            connectivity: 16,
            ..IndexOptions::default()
        };
        let index = Index::new(&options).unwrap();
        index.reserve(vectors.len()).unwrap();
        for (key, vector) in (0u64..).zip(vectors) {
            index.add(key, vector.as_slice()).unwrap();
        }
        (0u64..)
            .zip(vectors)
            .filter(|(key, vector)| !index.search(vector.as_slice(), 10).unwrap().keys.contains(key))
            .count()
    }

    #[test]
    #[ignore = "nightly: compares reachability with a plain usearch index"]
    fn nightly_every_vector_is_found_by_its_own_embedding() {
        const COUNT: usize = 6_000;
        let mut rng = SmallRng::seed_from_u64(1);
        let datasets = [
            ("clusters", clustered(&mut rng, COUNT, 256, 30)),
            ("video frames", video_frames(&mut rng, COUNT, 256, 30, 0.1)),
        ];
        for (name, vectors) in datasets {
            let usearch_misses = count_usearch_misses(&vectors);
            let index = index_with_graph(&vectors);
            let misses = (0..COUNT)
                .filter(|row| !is_found_by_own_vector(&index, &vectors, *row))
                .count();
            println!("{name}: of {COUNT} vectors, usearch misses {usearch_misses} and Omma misses {misses}");
            assert_eq!(misses, 0, "{name}");
        }
    }
}
