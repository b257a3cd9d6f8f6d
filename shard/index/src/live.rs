//! An index that changes while it is searched. Searches find a vector as soon as it is inserted, and never after its removal.
//!
//! An insert appends a row to the last [`Segment`]. All others are *sealed*: only their marks of removal change, until a rebuild
//! replaces them. So only the last one needs a builder.

mod measurement;
mod rebuild;
pub(crate) mod tuning;

use std::io::{Read, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};

use self::tuning::Tuner;
use crate::graph::builder;
use crate::rows::Rows;
use crate::search::Search;
use crate::segment::Segment;
use crate::{Hit, IndexConfig, IndexError, SearchOptions, activity, checkpoint, validate};

/// An index counts as quiet once it has got no rows for so long.
const QUIET: Duration = Duration::from_secs(if cfg!(test) { 0 } else { 1 });
/// An index that is never quiet is treated as if it were, this often, for ten times as long.
const MAX_RESTLESS: Duration = Duration::from_secs(120);

/// Reads the stored embeddings of a key; none if it is no longer stored.
pub type Stored<'a, E> = &'a dyn Fn(u64) -> Result<Vec<Vec<f32>>, E>;

/// What [`LiveIndex::export`] has written.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Exported {
    /// The greatest key in it. It has every live key up to this one, and perhaps not all vectors of this one.
    pub watermark: u64,
    /// See [`IndexStats::graph`].
    pub count: usize,
}

/// Sizes, for metrics and decisions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct IndexStats {
    /// Vectors that are linked or need no links, including removed ones.
    pub graph: usize,
    /// Vectors that wait to be linked.
    pub unindexed: usize,
    /// Removed vectors that still take memory.
    pub removed: usize,
    /// Segments, each with a graph of its own.
    pub segments: usize,
    /// The greatest key; 0 if there is none.
    pub watermark: u64,
}

/// At least one, in the order of their keys. All rows of a key are in one segment.
type Segments = Arc<Vec<Arc<Segment>>>;

/// The vector index of one collection in one replica. All methods may run at the same time.
pub struct LiveIndex {
    config: IndexConfig,
    /// Inserts and removals hold the read lock, so that no segment is sealed or replaced before it has their changes.
    segments: RwLock<Segments>,
    tuner: Tuner,
    /// When the last row was inserted, and when the index last counted as quiet.
    times: Mutex<(Instant, Instant)>,
    /// Held while links are made or handed over.
    worker: Mutex<()>,
    /// Held while the replacement of segments is made.
    successor: Mutex<()>,
}

impl LiveIndex {
    /// An empty index.
    ///
    /// # Errors
    /// Fails if `config` is invalid.
    pub fn new(config: IndexConfig) -> Result<Self, IndexError> {
        config.check()?;
        let first = Segment::new(Rows::new(crate::codec::Codec::bytes(&config)));
        Ok(Self::of(config, vec![Arc::new(first)], Tuner::default()))
    }

    /// Restores an export. The caller removes the keys that were removed since, and inserts those from its watermark on.
    ///
    /// # Errors
    /// Fails if `config` is invalid, or if the export is unreadable, corrupt or from another configuration.
    pub fn restore(config: IndexConfig, export: impl Read) -> Result<Self, IndexError> {
        config.check()?;
        let (segments, tuned, changes) = checkpoint::read(export, &config)?;
        Ok(Self::of(config, segments, Tuner::new(tuned, changes)))
    }

    fn of(config: IndexConfig, segments: Vec<Arc<Segment>>, tuner: Tuner) -> Self {
        let times = Mutex::new((Instant::now(), Instant::now()));
        let (worker, successor) = Default::default();
        Self {
            config,
            segments: Arc::new(segments).into(),
            tuner,
            times,
            worker,
            successor,
        }
    }

    /// The configuration.
    pub fn config(&self) -> &IndexConfig {
        &self.config
    }

    pub(crate) fn segments(&self) -> Segments {
        self.segments.read().clone()
    }

    /// Inserts a vector; a known key stays as it is. Keys must ascend. Does not wait for the graph. An invalid vector is logged and
    /// left out; the API rejects such vectors before they get here.
    pub fn insert(&self, key: u64, embedding: impl AsRef<[f32]>) {
        self.insert_all(key, [embedding.as_ref()]);
    }

    /// As [`LiveIndex::insert`], with several vectors for one key. The greatest key may have only its first vectors, as in an export,
    /// and then gets the others.
    pub fn insert_all<'a>(&self, key: u64, embeddings: impl IntoIterator<Item = &'a [f32]>) {
        self.seal_if_full(key);
        let segments = self.segments.read();
        let greatest = greatest_key(&segments);
        let last = &segments[segments.len() - 1];
        let known = segment_of(&segments, key).map_or(0, |segment| segment.rows.find(key).len());
        for embedding in embeddings.into_iter().skip(known) {
            if let Err(why) = validate(embedding, self.config.dimension) {
                tracing::error!(key, %why, "an embedding was left out of the index");
            } else if key < greatest || !last.rows.push(key, embedding) {
                tracing::error!(
                    key,
                    "an embedding was left out of the index, which already has later ones"
                );
            }
            self.tuner.note_changes(1);
        }
        self.times.lock().0 = Instant::now();
    }

    fn seal_if_full(&self, next_key: u64) {
        let segments = self.segments();
        let last = &segments[segments.len() - 1..];
        if rows_of(last) >= self.config.segment_limit(rows_of(&segments)) && greatest_key(&segments) < next_key {
            let codec = self.codec_for(last, last[0].rows.codec.is_codes());
            let mut now = self.segments.write();
            // A changeover may have come in between.
            if now.last().is_some_and(|now| Arc::ptr_eq(now, &last[0])) {
                Arc::make_mut(&mut now).push(Arc::new(Segment::new(Rows::new(codec))));
            }
        }
    }

    /// Removes the vectors of a key; unknown keys are ignored. Does not wait for the graph.
    pub fn remove(&self, key: u64) {
        segment_of(&self.segments.read(), key).inspect(|segment| segment.rows.remove(key));
        self.tuner.note_changes(1);
    }

    /// Returns the best `k` keys, the best first, and further ones with the same score as the last. Blocks on computation. Vectors that are
    /// inserted or removed meanwhile may be missing.
    ///
    /// `exact` returns the score of each key: that of its best embedding, or `None` if the search may not return the key.
    ///
    /// # Errors
    /// Fails if `query` has the wrong dimension or is not finite, or if `exact` fails.
    pub fn search<E: From<IndexError>>(
        &self,
        query: &[f32],
        options: &SearchOptions,
        exact: impl FnMut(&[u64]) -> Result<Vec<Option<f32>>, E>,
    ) -> Result<Vec<Hit>, E> {
        validate(query, self.config.dimension)?;
        if options.k == 0 {
            return Ok(Vec::new());
        }
        activity::note_search();
        let segments = &self.segments();
        let efforts = self.efforts();
        let familiar = &self.familiar();
        let search = Search {
            config: &self.config,
            segments,
            options: *options,
            efforts,
            familiar,
        };
        let found = search.run(query, exact)?;
        // A query that is hidden from its own search is a test.
        if let Some(closeness) = found.closeness.filter(|_| options.left_out.is_none()) {
            self.tuner.note_search(query, closeness < efforts.far_below);
        }
        Ok(found.hits)
    }

    /// Links up to `max` of the oldest vectors that wait for that, and works as long again on the next graphs. Returns whether more work
    /// may be left. For a background thread. Uses all processors while nobody searches; otherwise all indexes of the process share a
    /// quarter of them.
    ///
    /// # Errors
    /// Fails if usearch cannot extend the graph, usually because memory has run out.
    pub fn link(&self, max: usize) -> Result<bool, IndexError> {
        let (_worker, segments, mut left, mut is_publishing) = (self.worker.lock(), self.segments(), max, false);
        for (number, segment) in (1..).zip(segments.iter()) {
            left -= segment.link(&self.config, left)?;
            let is_sealed = number < segments.len();
            let before = segment.graph().rows();
            // All rows are checked for each graph, and searches scan those that it lacks. A bulk load needs only its last graph.
            let lacking = match segment.unlinked(&self.config) {
                0 if is_sealed => 1,
                0 if self.is_quiet() => before / 50,
                _ if is_sealed || !activity::is_searched(MAX_RESTLESS) => usize::MAX,
                0 => (before / 4).max(self.config.exact_below),
                waiting => before.max(2 * waiting).max(self.config.exact_below),
            };
            is_publishing = is_publishing || segment.publish(&self.config, lacking, max)?;
            self.tuner.note_changes(segment.graph().rows() - before);
            if is_sealed {
                segment.seal();
            }
        }
        Ok(left == 0 || is_publishing)
    }

    fn is_quiet(&self) -> bool {
        let (inserted, quiet) = &mut *self.times.lock();
        if quiet.elapsed() >= MAX_RESTLESS + 10 * QUIET || inserted.elapsed() >= QUIET {
            *quiet = Instant::now();
        }
        inserted.elapsed() >= QUIET || quiet.elapsed() >= MAX_RESTLESS
    }

    /// Writes the index, for [`LiveIndex::restore`] under the same configuration. The caller adds a checksum. Searches, inserts and
    /// removals continue; [`LiveIndex::link`] waits.
    ///
    /// # Errors
    /// Fails if the graph cannot be serialized, or writing to `out` fails.
    pub fn export(&self, out: &mut dyn Write) -> std::io::Result<Exported> {
        let (_worker, segments) = (self.worker.lock(), self.segments());
        let exported = Exported {
            watermark: greatest_key(&segments),
            count: self.stats().graph,
        };
        let tuning = (self.tuner.tuned(), self.tuner.changes.load(Ordering::Relaxed));
        checkpoint::write(&segments, &self.config, tuning, out).map(|()| exported)
    }

    /// Approximate memory that [`LiveIndex::export`] would take besides that of the index, in bytes: the builder's file.
    pub fn export_bytes(&self) -> usize {
        self.segments()
            .last()
            .map_or(0, |last| last.linked() * builder::bytes_per_row(&self.config) / 4 * 3)
    }

    /// Whether this key was removed but still takes memory, also in exports.
    pub fn is_removed(&self, key: u64) -> bool {
        segment_of(&self.segments(), key)
            .is_some_and(|segment| segment.rows.find(key).any(|row| segment.rows.is_removed(row)))
    }

    /// Number of vectors that wait to be linked.
    pub fn unindexed(&self) -> usize {
        self.segments()
            .iter()
            .map(|segment| segment.unlinked(&self.config))
            .sum()
    }

    /// Current sizes.
    pub fn stats(&self) -> IndexStats {
        let segments = self.segments();
        let unindexed = self.unindexed();
        IndexStats {
            graph: rows_of(&segments).saturating_sub(unindexed),
            unindexed,
            removed: segments.iter().map(|segment| segment.rows.removed()).sum(),
            segments: segments.len(),
            watermark: greatest_key(&segments),
        }
    }

    /// Approximate memory, in bytes.
    pub fn memory_bytes(&self) -> usize {
        let segments = self.segments();
        let bytes =
            |(number, segment): (usize, &Arc<Segment>)| segment.memory_bytes(&self.config, number == segments.len());
        (1..).zip(segments.iter()).map(bytes).sum::<usize>() + self.tuner.memory_bytes()
    }
}

fn rows_of(segments: &[Arc<Segment>]) -> usize {
    segments.iter().map(|segment| segment.rows.len()).sum()
}

/// About `count` of the rows, at random, and others for each `seed`.
fn sample(segments: &[Arc<Segment>], count: usize, seed: usize) -> impl Iterator<Item = (&Rows, usize)> {
    // Fibonacci hashing spreads them evenly, and any first few of them, too.
    let all = rows_of(segments) as u128;
    let place = move |i: usize| {
        ((u128::from((seed.wrapping_add(i) as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15)) * all) >> 64) as usize
    };
    (0..count.min(all as usize)).map(place).filter_map(|mut row| {
        let has_it = |segment: &&Arc<Segment>| row.checked_sub(segment.rows.len()).map(|later| row = later).is_none();
        segments.iter().find(has_it).map(|segment| (&*segment.rows, row))
    })
}

/// 0 if there is none.
fn greatest_key(segments: &[Arc<Segment>]) -> u64 {
    segments
        .iter()
        .rev()
        .find_map(|segment| segment.rows.keys())
        .map_or(0, |keys| *keys.end())
}

/// The segment that has `key`, if any has it.
fn segment_of(segments: &[Arc<Segment>], key: u64) -> Option<&Segment> {
    let begun = segments
        .iter()
        .rev()
        .find(|segment| segment.rows.keys().is_some_and(|keys| *keys.start() <= key))?;
    begun.rows.keys()?.contains(&key).then_some(begun)
}
