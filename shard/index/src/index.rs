//! A vector index that can be searched while it changes.
//!
//! The index consists of immutable IVF segments (*sealed* segments), followed by one *growing* segment that receives
//! new vectors. A search finds a vector as soon as it is inserted, and never after it is removed.
//!
//! The index starts no background work by itself. Its owner calls [`LiveIndex::index_pending`],
//! [`LiveIndex::rebuild`], [`LiveIndex::calibrate`] and [`LiveIndex::export`] from a maintenance thread.

mod calibration;
mod context;
pub(crate) mod export;
mod indexing;
mod merge_policy;
mod rebuild;
mod recall;
mod segments;
pub(crate) mod shipping;

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};

use self::calibration::Calibration;
pub use self::context::{MaintenanceContext, ReadVectors};
use self::segments::Segments;
use crate::hnsw::HnswSegment;
use crate::search::{Collector, Request};
use crate::segment::Segment;
use crate::{IndexConfig, IndexError, SearchOptions, SearchResult, validate};

/// An index is being bulk loaded while it receives [`BULK_LOAD_KEYS`] keys in every period of this length.
const BULK_LOAD_PERIOD: Duration = Duration::from_secs(3);
const BULK_LOAD_KEYS: usize = 1_000;

/// The sizes of an index, for metrics and scheduling.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct IndexStats {
    /// The number of vectors that need no further indexing, including removed ones.
    pub indexed: usize,
    /// The number of vectors that wait for [`LiveIndex::index_pending`]. Searches scan them exhaustively.
    pub unindexed: usize,
    /// The number of removed vectors that still use memory.
    pub removed: usize,
    /// The number of IVF segments.
    pub sealed_segments: usize,
    /// The greatest key, or 0 if the index is empty.
    pub watermark: u64,
}

/// The vector index of one field in one replica. All methods may be called concurrently.
pub struct LiveIndex {
    config: IndexConfig,
    /// The lock is held only to clone or replace the `Arc`, so searches never wait for other work.
    segments: RwLock<Arc<Segments>>,
    calibration: RwLock<Option<Calibration>>,
    /// While writes keep arriving, the index does not recalibrate for ordinary drift before this time.
    calibration_pause_end: Mutex<Instant>,
    /// Held by inserts and removals, and while segments are replaced, so that a replacement misses no write.
    write_lock: Mutex<InsertRate>,
    /// Held while a replacement for the growing segment is built.
    growing_replacement_lock: Mutex<()>,
    /// Held during a rebuild.
    rebuild_lock: Mutex<()>,
    /// The number of leading IVF segments that only the running rebuild may replace. The lock is held while the later
    /// segments are merged, and while a rebuild chooses its inputs.
    reserved_segment_count: Mutex<usize>,
}

/// Detects bulk loads.
#[derive(Default)]
struct InsertRate {
    key_count: usize,
    /// When `key_count` last reached a multiple of [`BULK_LOAD_KEYS`].
    last_milestone: Option<Instant>,
}

impl LiveIndex {
    /// Creates an empty index.
    ///
    /// # Errors
    /// Fails if `config` is invalid.
    pub fn new(config: IndexConfig) -> Result<Self, IndexError> {
        config.validate()?;
        let segments = Segments {
            sealed: Vec::new(),
            growing: Arc::new(HnswSegment::new(&config)),
        };
        Ok(Self::from_parts(config, segments, None))
    }

    fn from_parts(config: IndexConfig, segments: Segments, calibration: Option<Calibration>) -> Self {
        Self {
            config,
            segments: RwLock::new(Arc::new(segments)),
            calibration: RwLock::new(calibration),
            calibration_pause_end: Mutex::new(Instant::now()),
            write_lock: Mutex::default(),
            growing_replacement_lock: Mutex::default(),
            rebuild_lock: Mutex::default(),
            reserved_segment_count: Mutex::default(),
        }
    }

    /// The configuration that the index was created with.
    pub fn config(&self) -> &IndexConfig {
        &self.config
    }

    pub(crate) fn segments(&self) -> Arc<Segments> {
        self.segments.read().clone()
    }

    /// Inserts a key with one vector. See [`LiveIndex::insert_all`].
    pub fn insert(&self, key: u64, vector: impl AsRef<[f32]>) {
        self.insert_all(key, [vector.as_ref()]);
    }

    /// Inserts a key with its unit vectors. Does nothing if the key is already in the index.
    ///
    /// A key that is lower than an earlier one, or an invalid vector, is a bug in the caller. It is logged and skipped.
    pub fn insert_all<'a>(&self, key: u64, vectors: impl IntoIterator<Item = &'a [f32]>) {
        let mut insert_rate = self.write_lock.lock();
        let segments = self.segments();
        if key <= segments.watermark() {
            if segments
                .segment_for(key)
                .is_none_or(|segment| segment.find(key).is_empty())
            {
                tracing::error!(key, "a vector was not indexed, because its key is out of order");
            }
            return;
        }

        for vector in vectors {
            match validate(vector, self.config.dimension) {
                Ok(()) => segments.growing.push(key, vector),
                Err(error) => tracing::error!(key, %error, "an invalid vector was not indexed"),
            }
        }
        insert_rate.key_count += 1;
        if insert_rate.key_count.is_multiple_of(BULK_LOAD_KEYS) {
            insert_rate.last_milestone = Some(Instant::now());
        }
    }

    /// Removes the vectors of `key`, if it has any. Their memory is freed by a later rebuild.
    pub fn remove(&self, key: u64) {
        let _write_guard = self.write_lock.lock();
        if let Some(segment) = self.segments().segment_for(key) {
            segment.remove(key);
        }
    }

    /// Finds the keys whose vectors are nearest to `query`, a unit vector. Vectors that are inserted or removed during
    /// the search may be missing.
    ///
    /// `rescore` is called with batches of candidate keys. For each key, it returns the exact score of the key's best
    /// vector, or `None` if the search must not return the key.
    ///
    /// # Errors
    /// Fails if `query` has the wrong dimension or is not finite, or if `rescore` fails.
    pub fn search<E: From<IndexError>>(
        &self,
        query: &[f32],
        options: &SearchOptions,
        mut rescore: impl FnMut(&[u64]) -> Result<Vec<Option<f32>>, E>,
    ) -> Result<SearchResult, E> {
        validate(query, self.config.dimension)?;
        if options.k == 0 {
            return Ok(SearchResult::default());
        }

        let segments = self.segments();
        let request = self.new_request(&segments, query, *options);
        let mut failure = None;
        let result = segments.search(&request, &mut |keys| match rescore(keys) {
            Ok(scores) => Some(scores),
            Err(error) => {
                failure = Some(error);
                None
            }
        });
        match failure {
            Some(error) => Err(error),
            None => Ok(result.unwrap_or_default()),
        }
    }

    /// Passes the vectors that may reach the threshold of `collector` to it, with estimated scores. Returns the number
    /// of compared vectors. `options.k` only sets the initial width of a graph search, and `options.min_score` and
    /// `options.max_ties` are ignored.
    ///
    /// # Errors
    /// Fails if `query` has the wrong dimension or is not finite.
    pub fn collect(
        &self,
        query: &[f32],
        options: &SearchOptions,
        collector: &mut dyn Collector,
    ) -> Result<usize, IndexError> {
        validate(query, self.config.dimension)?;
        if options.k == 0 {
            return Ok(0);
        }

        let segments = self.segments();
        let request = self.new_request(&segments, query, *options);
        Ok(segments.collect(&request, collector).unwrap_or_default())
    }

    fn new_request<'a>(&self, segments: &Segments, query: &'a [f32], mut options: SearchOptions<'a>) -> Request<'a> {
        // A small HNSW segment is scanned in full anyway. IVF segments also need the wide margins of an exact search.
        if self.is_searched_exactly(segments) && !segments.sealed.is_empty() {
            options.accuracy = SearchOptions::EXACT;
        }
        let margin = self.search_margin(segments);
        Request::new(query, options, margin, self.config.full_scan_threshold)
    }

    /// Whether `key` has been inserted and not removed.
    pub fn contains(&self, key: u64) -> bool {
        self.segments()
            .segment_for(key)
            .is_some_and(|segment| segment.find(key).any(|row| !segment.is_removed(row)))
    }

    /// Whether the index has so few vectors that every search is exact. After many removals, such an index may still
    /// have a graph or IVF segments.
    fn is_searched_exactly(&self, segments: &Segments) -> bool {
        segments.live_count() < self.config.full_scan_threshold
    }

    /// Whether `key` has been removed but is still in a segment, and would therefore be part of an export.
    pub fn is_removed(&self, key: u64) -> bool {
        self.segments().is_removed(key)
    }

    /// Whether the index has IVF segments. Their scores are less precise, so a search rescores more candidates.
    pub fn has_sealed_segments(&self) -> bool {
        !self.segments().sealed.is_empty()
    }

    /// Whether the index has IVF segments, or is an HNSW index of at least [`IndexConfig::ivf_threshold`] vectors.
    pub fn is_large(&self) -> bool {
        let segments = self.segments();
        !segments.sealed.is_empty() || segments.len() >= self.config.ivf_threshold
    }

    /// Whether any IVF segment was built with a query sample.
    pub fn uses_query_sample(&self) -> bool {
        let segments = self.segments();
        segments.sealed.iter().any(|segment| segment.sample_digest.is_some())
    }

    /// Whether the index is receiving hundreds of keys per second. Work that further inserts would soon make obsolete
    /// should then be postponed.
    pub fn is_bulk_loading(&self) -> bool {
        let last_milestone = self.write_lock.lock().last_milestone;
        last_milestone.is_some_and(|time| time.elapsed() < BULK_LOAD_PERIOD)
    }

    /// Returns the current sizes.
    pub fn stats(&self) -> IndexStats {
        let segments = self.segments();
        let unindexed = self.unindexed_count(&segments);
        IndexStats {
            indexed: segments.len().saturating_sub(unindexed),
            unindexed,
            removed: segments.iter().map(Segment::removed_count).sum(),
            sealed_segments: segments.sealed.len(),
            watermark: segments.watermark(),
        }
    }

    /// The approximate memory usage, in bytes.
    pub fn memory_bytes(&self) -> usize {
        let segments = self.segments();
        let sealed_bytes: usize = segments.sealed.iter().map(|segment| segment.memory_bytes()).sum();
        sealed_bytes + segments.growing.memory_bytes(&self.config)
    }
}
