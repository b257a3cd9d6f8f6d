//! The search loop.
//!
//! A search runs in rounds. In each round, every segment contributes candidates with estimated scores, and the best of
//! them are rescored exactly. The k-th best exact score is the *threshold* that further candidates must reach. As it
//! rises, the segments can skip more of their vectors. When no segment has anything promising left, all candidates
//! that may still reach the threshold are rescored.
//!
//! A caller that ranks by more than vector similarity passes a [`Collector`], which receives the candidates and sets
//! the threshold itself.

pub(crate) mod margins;
pub(crate) mod options;
mod rescorer;

use std::cell::OnceCell;

use omma_cluster::embeddings::Embeddings;

use self::margins::Margins;
use self::options::SearchOptions;
pub(crate) use self::rescorer::Rescorer;

/// The threshold of a search that has fewer than k hits. It is lower than any score, but finite.
const NO_THRESHOLD: f32 = -2.0;

/// A key with its exact score.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Hit {
    /// The key under which the vector was inserted.
    pub key: u64,
    /// The inner product with the query, from -1 to 1.
    pub score: f32,
}

/// The outcome of a search.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SearchResult {
    /// The best `k` hits in descending order of score, followed by any that tie with the last one.
    pub hits: Vec<Hit>,
    /// What the search cost.
    pub work: SearchWork,
}

/// The cost of a search. It depends only on the query and on the state of the index, never on earlier searches.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SearchWork {
    /// The number of quantized vectors that were compared with the query.
    pub compared_vectors: usize,
    /// The number of keys whose exact vectors were requested from the caller.
    pub rescored_keys: usize,
}

/// A vector that passes the filter, and may be a hit.
#[derive(Debug, Clone, Copy)]
pub struct Candidate {
    /// The key under which the vector was inserted.
    pub key: u64,
    /// The score according to the quantized vector.
    pub estimate: f32,
    /// A score that the exact score is unlikely to exceed.
    pub upper_bound: f32,
    /// The standard error of the estimate, or 0 if `upper_bound` is certain.
    pub standard_error: f32,
}

/// The scores against which a search prunes vectors. See [`Threshold::admits`].
#[derive(Debug, Clone, Copy)]
pub struct Threshold {
    /// The k-th best exact score so far, or the minimum score of the search if that is higher.
    pub score: f32,
    /// The score of the median hit. It is at least `score`.
    pub median_score: f32,
}

impl Threshold {
    /// Whether a vector with the given estimate may become a hit.
    ///
    /// An estimate that is too low usually loses only one of the last hits. If the hits' scores are closer together
    /// than the error of the estimates, all hits are at risk, so a vector is also admitted if one more standard error
    /// would lift it to the median hit.
    #[inline(always)]
    pub fn admits(&self, upper_bound: f32, standard_error: f32) -> bool {
        upper_bound >= self.score || upper_bound + standard_error >= self.median_score
    }
}

/// Receives the candidates of a search, and decides how far the search goes.
pub trait Collector {
    /// Returns the pruning threshold for the next round. It must not fall during a search.
    fn threshold(&self) -> Threshold;

    /// Takes the candidates of one round. A key may occur repeatedly. Returns `None` to abort the search.
    fn collect(&mut self, candidates: Vec<Candidate>) -> Option<()>;
}

/// The progress of a search within one segment.
pub(crate) trait SegmentSearch {
    /// Does one round of work, and appends the vectors that may reach `threshold` to `candidates`. Returns `false` if
    /// nothing was left to do, after which it is not called again.
    fn advance(&mut self, threshold: Threshold, candidates: &mut Vec<Candidate>) -> bool;

    /// See [`SearchWork::compared_vectors`].
    fn compared_vectors(&self) -> usize;
}

/// Returns the exact score of each key, or `None` for a key that the search must not return.
///
/// If the whole result is `None`, the search is aborted. The error stays with the caller, so that the search code is
/// not generic and is compiled with the optimization settings of this crate.
pub(crate) type Rescore<'a> = &'a mut dyn FnMut(&[u64]) -> Option<Vec<Option<f32>>>;

/// The parameters that the searches of all segments share.
pub(crate) struct Request<'a> {
    pub(crate) query: &'a [f32],
    pub(crate) options: SearchOptions<'a>,
    pub(crate) margins: Margins,
    /// See [`crate::IndexConfig::full_scan_threshold`].
    pub(crate) full_scan_threshold: usize,
    rounded_query: OnceCell<Vec<f32>>,
}

impl<'a> Request<'a> {
    pub(crate) fn new(query: &'a [f32], options: SearchOptions<'a>, margin: f32, full_scan_threshold: usize) -> Self {
        Self {
            query,
            options,
            margins: Margins::new(margin, &options),
            full_scan_threshold,
            rounded_query: OnceCell::new(),
        }
    }

    /// The query, rounded as vectors are rounded before they are stored and indexed. Segments use it to look up a
    /// vector that equals the query, so that an image is always found by its own embedding.
    pub(crate) fn rounded_query(&self) -> &[f32] {
        self.rounded_query.get_or_init(|| {
            let stored_value = Embeddings::from(self.query.to_vec()).to_value();
            let embeddings = Embeddings::from_value(&stored_value).ok();
            match embeddings.as_ref().and_then(|embeddings| embeddings.iter().next()) {
                Some((_, vector)) => vector.to_vec(),
                None => self.query.to_vec(),
            }
        })
    }
}

/// Runs the search loop over `segments`. Returns the number of compared vectors, or `None` if `collector` aborts it.
pub(crate) fn run(mut segments: Vec<Box<dyn SegmentSearch + '_>>, collector: &mut dyn Collector) -> Option<usize> {
    let mut compared_vectors = 0;
    while !segments.is_empty() {
        let mut threshold = collector.threshold();
        threshold.score = threshold.score.max(NO_THRESHOLD);
        let mut candidates = Vec::new();
        for finished in segments.extract_if(.., |segment| !segment.advance(threshold, &mut candidates)) {
            compared_vectors += finished.compared_vectors();
        }
        collector.collect(candidates)?;
    }
    Some(compared_vectors)
}
