//! Tests of the vector index as a whole, and their shared fixture.

pub(crate) mod allocator;
mod changes;
pub(crate) mod data;
mod edge_cases;
mod erasure;
mod export;
mod out_of_distribution;
mod query_sample;
mod recall;
mod report;
mod shipping;
mod stress;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use omma_cluster::embeddings::Embeddings;
use parking_lot::Mutex;
use rand::SeedableRng;
use rand::rngs::SmallRng;

use crate::{
    AllowList, IndexConfig, IndexError, IndexKind, LiveIndex, MaintenanceContext, QuerySample, SearchOptions,
    SearchResult, dot,
};

const TARGET_RECALL: f32 = 0.97;
/// The lowest acceptable recall on unseen queries after a calibration for [`TARGET_RECALL`].
const MIN_RECALL: f32 = 0.96;

fn seeded_rng(seed: u64) -> SmallRng {
    SmallRng::seed_from_u64(seed)
}

/// Returns `OMMA_SEED` if it is set, and otherwise a random seed.
fn random_seed() -> u64 {
    let seed = std::env::var("OMMA_SEED").map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
    println!("OMMA_SEED={seed}");
    seed
}

/// The key of the record with the given number. Keys have gaps, as they do in a shard.
fn key(record: usize) -> u64 {
    4096 * (record as u64 + 2)
}

/// Configures an index that uses its HNSW graph at any size. A single thread makes the graph reproducible.
fn hnsw_config(dimension: usize) -> IndexConfig {
    IndexConfig {
        kind: IndexKind::Hnsw,
        full_scan_threshold: 0,
        threads: 1,
        ..IndexConfig::new(dimension)
    }
}

/// Configures an index that seals its first segment at 100 vectors, and later ones at 25.
fn ivf_config(dimension: usize) -> IndexConfig {
    IndexConfig {
        kind: IndexKind::Auto,
        ivf_threshold: 100,
        ..hnsw_config(dimension)
    }
}

/// Configures an HNSW index with the given connectivity, and an IVF index.
fn both_configs(dimension: usize, connectivity: usize) -> [IndexConfig; 2] {
    let hnsw = IndexConfig {
        connectivity,
        ..hnsw_config(dimension)
    };
    [hnsw, ivf_config(dimension)]
}

/// Configures indexes in which even a few thousand vectors are hard to search: an HNSW index with a poor graph, and an
/// IVF index with several segments.
fn difficult_configs(dimension: usize) -> [IndexConfig; 2] {
    both_configs(dimension, 4).map(|config| IndexConfig {
        ef_construction: 24,
        max_segment_size: 4_000,
        ..config
    })
}

fn exact_options() -> SearchOptions<'static> {
    SearchOptions {
        accuracy: SearchOptions::EXACT,
        ..SearchOptions::new(10)
    }
}

fn round_for_storage(vector: &[f32]) -> Vec<f32> {
    let embeddings = Embeddings::from_value(&Embeddings::from(vector.to_vec()).to_value()).unwrap();
    let (_, rounded) = embeddings.iter().next().unwrap();
    rounded.to_vec()
}

/// An index together with the state that its caller keeps.
struct Fixture<'a> {
    index: LiveIndex,
    /// The vectors of all records, whether or not they are in the index.
    vectors: &'a [Vec<f32>],
    /// The rounded `vectors`. Removed records stay in the store, so that it does not hide a lost removal.
    store: Arc<[Vec<f32>]>,
    vectors_per_record: usize,
    removed_records: Mutex<BTreeSet<usize>>,
    query_sample: Option<QuerySample>,
}

impl<'a> Fixture<'a> {
    fn empty(vectors: &'a [Vec<f32>], config: IndexConfig) -> Self {
        Self {
            index: LiveIndex::new(config).unwrap(),
            vectors,
            store: vectors.iter().map(|vector| round_for_storage(vector)).collect(),
            vectors_per_record: 1,
            removed_records: Mutex::default(),
            query_sample: None,
        }
    }

    /// Indexes all `vectors`.
    fn loaded(vectors: &'a [Vec<f32>], config: IndexConfig) -> Self {
        let fixture = Self::empty(vectors, config);
        fixture.load(0..vectors.len());
        assert_eq!(fixture.index.has_sealed_segments(), fixture.is_ivf());
        fixture
    }

    /// Indexes all `vectors`, and calibrates the index without a query sample.
    fn calibrated(vectors: &'a [Vec<f32>], config: IndexConfig) -> Self {
        let fixture = Self::loaded(vectors, config);
        assert!(fixture.calibrate(TARGET_RECALL));
        fixture
    }

    fn is_ivf(&self) -> bool {
        self.index.config().kind == IndexKind::Auto
    }

    /// Describes the kind of index, for messages.
    fn name(&self) -> String {
        if self.is_ivf() {
            "IVF".to_owned()
        } else {
            format!("HNSW/{:?}", self.index.config().quantization)
        }
    }

    fn stored_vectors(&self, key: u64) -> &[Vec<f32>] {
        let record = (key / 4096 - 2) as usize;
        &self.store[record * self.vectors_per_record..][..self.vectors_per_record]
    }

    fn read_vectors(&self, key: u64) -> Result<Vec<Vec<f32>>, IndexError> {
        Ok(self.stored_vectors(key).to_vec())
    }

    fn insert(&self, records: impl IntoIterator<Item = usize>) {
        for record in records {
            self.index
                .insert_all(key(record), self.stored_vectors(key(record)).iter().map(Vec::as_slice));
        }
    }

    fn remove(&self, records: impl IntoIterator<Item = usize>) {
        for record in records {
            self.index.remove(key(record));
            self.removed_records.lock().insert(record);
        }
    }

    /// Inserts and indexes `records`. An IVF index gets one new segment per `max_segment_size` records.
    fn load(&self, records: Range<usize>) {
        let batch_size = self.index.config().max_segment_size;
        for start in records.clone().step_by(batch_size) {
            self.insert(start..records.end.min(start + batch_size));
            while self.index_pending(1_000) {}
        }
    }

    fn with_context<T>(&self, work: impl FnOnce(&MaintenanceContext<IndexError>) -> T) -> T {
        let read_vectors = |key| self.read_vectors(key);
        let mut context = MaintenanceContext::new(&read_vectors);
        context.query_sample = self.query_sample.as_ref();
        work(&context)
    }

    fn index_pending(&self, max_graph_inserts: usize) -> bool {
        self.with_context(|context| self.index.index_pending(context, max_graph_inserts))
            .unwrap()
    }

    fn calibrate(&self, target_recall: f32) -> bool {
        self.with_context(|context| self.index.calibrate(context, target_recall, || true))
            .unwrap()
    }

    fn is_rebuild_due(&self) -> bool {
        self.with_context(|context| self.index.rebuild_memory_bytes(context))
            .is_some()
    }

    fn rebuild(&self, should_continue: impl FnMut() -> bool) -> bool {
        self.with_context(|context| self.index.rebuild(context, should_continue))
            .unwrap()
    }

    fn merge_small_segments(&self) {
        self.with_context(|context| self.index.merge_small_segments(context, |_| true, || true))
            .unwrap();
    }

    fn rebuild_all(&self) {
        while self.is_rebuild_due() {
            assert!(self.rebuild(|| true));
        }
    }

    fn set_query_sample(&mut self, queries: &[Vec<f32>]) {
        self.query_sample = Some(QuerySample::new(self.index.config().dimension, &queries.concat()).unwrap());
    }

    /// Sets the query sample, and runs the rebuilds and the calibration that this makes due.
    fn optimize_for(&mut self, queries: &[Vec<f32>]) {
        self.set_query_sample(queries);
        self.rebuild_all();
        assert!(self.calibrate(TARGET_RECALL));
    }

    /// Simulates a restart: restores a checkpoint, and replays the removals. The query sample is not loaded yet.
    fn restarted(&self) -> Self {
        let restarted = Self {
            index: Checkpoint::new(&self.index)
                .restore(self.index.config().clone())
                .unwrap(),
            vectors: self.vectors,
            store: self.store.clone(),
            vectors_per_record: self.vectors_per_record,
            removed_records: Mutex::default(),
            query_sample: None,
        };
        let removed_records = self.removed_records.lock().clone();
        restarted.remove(removed_records);
        restarted
    }

    fn exact_score(&self, query: &[f32], key: u64) -> f32 {
        self.stored_vectors(key)
            .iter()
            .map(|vector| dot(query, vector))
            .fold(f32::MIN, f32::max)
    }

    fn search(&self, query: &[f32], options: &SearchOptions) -> SearchResult {
        let mut read_count = 0;
        let rescore = |keys: &[u64]| -> Result<Vec<Option<f32>>, IndexError> {
            read_count += keys.len();
            Ok(keys.iter().map(|key| Some(self.exact_score(query, *key))).collect())
        };
        let result = self.index.search(query, options, rescore).unwrap();
        assert_eq!(result.work.rescored_keys, read_count);
        let distinct_keys: BTreeSet<u64> = result.hits.iter().map(|hit| hit.key).collect();
        assert_eq!(distinct_keys.len(), result.hits.len(), "a key was returned twice");
        result
    }

    fn search_all(&self, queries: &[Vec<f32>]) -> Vec<SearchResult> {
        queries
            .iter()
            .map(|query| self.search(query, &SearchOptions::new(10)))
            .collect()
    }

    fn top_keys(&self, query: &[f32], k: usize) -> Vec<u64> {
        self.search(query, &SearchOptions::new(k))
            .hits
            .iter()
            .map(|hit| hit.key)
            .collect()
    }

    /// Whether the record that has `self.vectors[index]` is the top hit for that vector.
    fn finds(&self, index: usize) -> bool {
        self.top_keys(&self.vectors[index], 1)
            .contains(&key(index / self.vectors_per_record))
    }

    /// Asserts that each of the given vectors is found if and only if its record has not been removed.
    #[track_caller]
    fn assert_finds_only_live(&self, indices: impl IntoIterator<Item = usize>) {
        for index in indices {
            let is_live = !self.removed_records.lock().contains(&(index / self.vectors_per_record));
            assert_eq!(
                self.finds(index),
                is_live,
                "vector {index} in {}: {:?}",
                self.name(),
                self.index.stats()
            );
        }
    }

    fn live_count(&self) -> usize {
        let stats = self.index.stats();
        stats.indexed + stats.unindexed - stats.removed
    }
}

/// The streams of an export.
#[derive(Clone, PartialEq)]
struct Checkpoint {
    root: Vec<u8>,
    segments: BTreeMap<u64, Vec<u8>>,
}

impl Checkpoint {
    fn new(index: &LiveIndex) -> Self {
        let export = index.export();
        let mut root = Vec::new();
        export.write_root(&mut root).unwrap();
        let mut segments = BTreeMap::new();
        for segment in export.sealed_segments() {
            let mut bytes = Vec::new();
            segment.write(&mut bytes).unwrap();
            segments.insert(segment.id(), bytes);
        }
        Self { root, segments }
    }

    fn restore(&self, config: IndexConfig) -> Result<LiveIndex, IndexError> {
        LiveIndex::restore(config, self.root.as_slice(), |id| match self.segments.get(&id) {
            Some(bytes) => Ok(bytes.as_slice()),
            None => Err(std::io::ErrorKind::NotFound.into()),
        })
    }
}

/// A filter that allows a fixed set of keys.
struct KeyFilter(BTreeSet<u64>);

impl KeyFilter {
    fn new(records: impl IntoIterator<Item = usize>) -> Self {
        Self(records.into_iter().map(key).collect())
    }

    fn options(&self) -> SearchOptions<'_> {
        SearchOptions {
            allowed: Some(self),
            ..SearchOptions::new(10)
        }
    }
}

impl AllowList for KeyFilter {
    fn contains(&self, key: u64) -> bool {
        self.0.contains(&key)
    }

    fn count(&self, range: RangeInclusive<u64>, _: usize) -> usize {
        self.0.range(range).count()
    }

    fn for_each(&self, range: RangeInclusive<u64>, visit: &mut dyn FnMut(usize, u64)) {
        // These positions are inaccurate, which the index must tolerate.
        for (position, key) in self.0.range(range).enumerate() {
            visit(position, *key);
        }
    }
}
