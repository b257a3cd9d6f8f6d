//! Searches all segments of an index together.
//!
//! Each [`source`] brings candidates with estimated scores. The search asks its caller for the exact scores of the best ones. The worst
//! of its hits then draws a *line*: it reads each candidate that may reach the line, and widens each source by how many of its rows do.
//! So a query whose scores lie close together gets more effort, and a segment that is far from the query gets little.

pub(crate) mod effort;
pub(crate) mod familiar;
mod pursuit;
mod source;

use std::cell::LazyCell;
use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use self::effort::{Effort, Efforts, closeness};
use self::familiar::{Familiar, likeness};
use self::source::{Candidate, Source, Target};
use crate::IndexConfig;
use crate::codec::Probe;
use crate::segment::Segment;

/// Most candidates of codes that a search reads besides its hits; its accuracy multiplies this.
const MAX_READS_OF_CODES: f32 = 2_000.0;

/// The keys that a search may return.
pub trait AllowList: Sync {
    /// Whether the search may return this key.
    fn contains(&self, key: u64) -> bool;

    /// Number of keys in a range, in which the index has `of_keys`. A large number may be an estimate.
    fn count(&self, within: RangeInclusive<u64>, of_keys: usize) -> usize;

    /// Calls `each` once for each key in a range, ascending, with the record's position in the attribute index. Both indexes mostly have
    /// the same records in the same order, so that the distance between two positions tells where the next key is.
    fn for_each(&self, within: RangeInclusive<u64>, each: &mut dyn FnMut(usize, u64));
}

/// Options of a search.
#[derive(Clone, Copy)]
pub struct SearchOptions<'a> {
    /// Number of hits.
    pub k: usize,
    /// Multiplies the effort that the index has chosen; 1 is the default. [`SearchOptions::EXACT`] compares all rows.
    pub accuracy: f32,
    /// The share (0 to 1) of all searched vectors that is in this index, at random. The caller keeps the `k` best of all, so that only
    /// the first hits of a small share matter.
    pub share: f32,
    /// Return only these keys.
    pub allowed: Option<&'a dyn AllowList>,
    /// Keys that score less may be missing.
    pub least: f32,
    /// Most keys that it reads besides its hits because their scores are equal, or too close for the index to tell apart. Among more,
    /// it chooses by age.
    pub max_ties: usize,
    /// Walks go as if this key had never been inserted. The caller gives it no score.
    pub left_out: Option<u64>,
}

impl SearchOptions<'_> {
    /// The accuracy of a search that misses nothing.
    pub const EXACT: f32 = omma_common::limits::EXACT_ACCURACY;

    /// The usual search for `k` hits.
    pub fn new(k: usize) -> Self {
        Self {
            k,
            accuracy: 1.0,
            share: 1.0,
            allowed: None,
            least: f32::MIN,
            max_ties: 10_000,
            left_out: None,
        }
    }
}

/// A key with its exact score.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Hit {
    /// The record's key.
    pub key: u64,
    /// Inner product with the query, −1 to 1; higher is nearer.
    pub score: f32,
}

/// What a search has found.
pub(crate) struct Found {
    /// The best first: `k`, and all further ones that it knows to be as good as the last one.
    pub(crate) hits: Vec<Hit>,
    /// The query's [`closeness`] without a filter; `None` if it has only compared what a filter allows.
    pub(crate) closeness: Option<f32>,
    /// Its cost, in rows of a walk's width.
    pub(crate) work: usize,
}

/// One search.
pub(crate) struct Search<'a> {
    pub(crate) config: &'a IndexConfig,
    pub(crate) segments: &'a [Arc<Segment>],
    pub(crate) options: SearchOptions<'a>,
    pub(crate) efforts: Efforts,
    pub(crate) familiar: &'a Familiar,
}

impl Search<'_> {
    /// `exact`: see [`LiveIndex::search`](crate::LiveIndex::search).
    pub(crate) fn run<E>(
        &self,
        embedding: &[f32],
        mut exact: impl FnMut(&[u64]) -> Result<Vec<Option<f32>>, E>,
    ) -> Result<Found, E> {
        let probe = Probe::new(embedding);
        let SearchOptions { k, .. } = self.options;
        let targets = Vec::from_iter(self.segments.iter().map(|segment| Target::new(segment, &probe)));
        let mut sources = Vec::from_iter(targets.iter().flat_map(|target| target.sources(self)));
        let all_rows = sources.iter().map(Source::rows).sum::<usize>();
        let mut state = State::default();
        let mut effort = Effort::new(&self.efforts, &self.options, all_rows);
        sources
            .iter_mut()
            .for_each(|source| source.widen(self, &effort, None, &mut state.unread));
        let mut line = effort.line(&[]);
        let likeness = LazyCell::new(|| likeness(&self.familiar.queries, embedding));
        loop {
            let batch = state.next_batch(&self.options, line);
            if !batch.is_empty() {
                let scores = exact(&Vec::from_iter(batch.iter().map(Candidate::key)))?;
                state.add(&batch, scores, k);
                line = effort.line(&state.hits);
                line.score -= state.surprise;
            }
            let nearest = sources.iter().map(|source| source.nearest).fold(f32::MIN, f32::max);
            // Hits that it lacks are not as good as the nearest row, which a filter may forbid.
            let unknown = if batch.is_empty() {
                nearest.min(self.options.least).max(-1.0)
            } else {
                nearest
            };
            let scores = state
                .hits
                .iter()
                .map(|(hit, _)| hit.score)
                .chain((state.hits.len() < k).then_some(unknown));
            let [filtered, unfiltered] = self.closeness(scores, &sources);
            // Familiar queries were measured without filters, so their effort does not hold if a filter forbids the hits.
            let is_usual = (unfiltered..self.efforts.far_below).contains(&filtered);
            effort.update(
                filtered,
                state.hits.len(),
                is_usual && self.familiar.admits(*likeness, filtered),
            );
            let known = state.unread.len();
            let is_spent = self.is_spent(&state);
            if !is_spent {
                sources
                    .iter_mut()
                    .for_each(|source| source.widen(self, &effort, Some(line), &mut state.unread));
            }
            if is_spent || (batch.is_empty() && state.unread.len() == known) {
                let is_known = self.options.allowed.is_none() || sources.iter().any(Source::is_walked);
                let closeness = is_known.then_some(unfiltered);
                let hits = state.hits.into_iter().map(|(hit, _)| hit).collect();
                return Ok(Found {
                    hits,
                    closeness,
                    work: sources.iter().map(Source::work).sum(),
                });
            }
        }
    }

    /// The [`closeness`] of a query whose hits have these `scores`, and what it would be without a filter. A filter only lowers it if
    /// a random one of its share would have left far more good hits.
    fn closeness(&self, scores: impl Iterator<Item = f32> + Clone, sources: &[Source]) -> [f32; 2] {
        let SearchOptions { allowed, share, .. } = self.options;
        let far_below = self.efforts.far_below;
        let of_hits = closeness(scores.clone(), share);
        let poor = (1..).zip(scores).find(|(_, score)| *score < far_below);
        let Some((rank, poor)) = poor.filter(|_| allowed.is_some() && of_hits < far_below) else {
            return [of_hits; 2];
        };
        let mut all = Vec::from_iter(sources.iter().flat_map(Source::estimates));
        let likely: f32 = all
            .iter()
            .filter(|(score, _)| *score > poor)
            .map(|(_, chance)| chance)
            .sum();
        all.sort_unstable_by(|a, b| b.0.total_cmp(&a.0));
        let of_rows = closeness(all.iter().map(|(score, _)| *score), share);
        // Three standard deviations.
        [
            if likely <= rank as f32 + 3.0 * (rank as f32).sqrt() {
                of_rows
            } else {
                of_hits
            },
            of_rows,
        ]
    }

    /// Whether it has its hits, and has read all that it may.
    fn is_spent(&self, state: &State) -> bool {
        let SearchOptions {
            k, accuracy, max_ties, ..
        } = self.options;
        let has_codes = self.segments.iter().any(|segment| segment.rows.codec.is_codes());
        let most = if has_codes {
            (MAX_READS_OF_CODES * accuracy) as usize
        } else {
            max_ties
        };
        state
            .hits
            .len()
            .checked_sub(k)
            .is_some_and(|ties| ties >= max_ties || state.reads - k - ties >= most)
    }
}

/// The candidates and the hits of a search.
#[derive(Default)]
struct State<'a> {
    unread: Vec<Candidate<'a>>,
    /// The keys that were asked for, and how many of them had a score.
    asked: HashSet<u64>,
    reads: usize,
    /// See [`Found::hits`]; each with the deviation of its estimate.
    hits: Vec<(Hit, f32)>,
    /// By how much an exact score has exceeded all that its estimate allowed for. Others of this query may do so, too.
    surprise: f32,
}

impl<'a> State<'a> {
    /// The best unread candidates that may reach the line. Batches grow, but slowly: each one may raise the line.
    fn next_batch(&mut self, options: &SearchOptions, line: effort::Line) -> Vec<Candidate<'a>> {
        let reach = |candidate: &Candidate| candidate.estimate.reach(line.deviations);
        let mut likely = Vec::from_iter(self.unread.extract_if(.., |one| reach(one) >= line.score));
        // Not by their reach: thousands of uncertain ones could then use up the reads before a certain hit.
        likely.sort_unstable_by(|a, b| {
            a.estimate
                .score
                .total_cmp(&b.estimate.score)
                .then_with(|| b.key().cmp(&a.key()))
        });
        let size = options
            .k
            .saturating_sub(self.hits.len())
            .max(self.asked.len() / 2)
            .max(1);
        let mut batch = Vec::new();
        while batch.len() < size
            && let Some(best) = likely.pop()
        {
            // There may be thousands of them, so that they come one by one.
            likely.extend(best.next_copy());
            let key = best.key();
            if !best.is_removed()
                && options.allowed.is_none_or(|allowed| allowed.contains(key))
                && self.asked.insert(key)
            {
                batch.push(best);
            }
        }
        self.unread.append(&mut likely);
        batch
    }

    fn add(&mut self, batch: &[Candidate], scores: Vec<Option<f32>>, k: usize) {
        for (candidate, score) in batch
            .iter()
            .zip(scores)
            .filter_map(|(candidate, score)| Some((candidate, score?)))
        {
            self.hits.push((
                Hit {
                    key: candidate.key(),
                    score,
                },
                candidate.estimate.deviation,
            ));
            self.reads += 1;
            // The score of a key with several rows may be that of another one.
            if candidate.is_whole_key() {
                self.surprise = self.surprise.max(score - candidate.estimate.reach(effort::CERTAIN));
            }
        }
        self.hits
            .sort_by(|(a, _), (b, _)| omma_common::topk::compare_by_rank(a.score, &a.key, b.score, &b.key));
        let worst = self.hits.get(k - 1).map_or(f32::MIN, |(worst, _)| worst.score);
        self.hits.retain(|(hit, _)| hit.score >= worst);
    }
}
