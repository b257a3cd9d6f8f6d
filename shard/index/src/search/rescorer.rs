//! Turns candidates into hits by requesting their exact scores. Each exact score may cost a disk read, so candidates
//! are rescored in order of their estimates, and only while they can still enter the top k.

use std::cmp::Ordering;
use std::collections::{BinaryHeap, HashSet};

use super::options::SearchOptions;
use super::{Candidate, Collector, Hit, NO_THRESHOLD, Rescore, Threshold};
/// The minimum batch size of the final rescoring. The caller can read the vectors of a batch in parallel.
const MIN_BATCH_SIZE: usize = 8;

/// The candidates and the hits of one search. Methods return `None` if the `rescore` callback aborts the search.
pub(crate) struct Rescorer<'a> {
    k: usize,
    min_score: f32,
    max_ties: usize,
    rescore: Rescore<'a>,
    candidates: BinaryHeap<ByEstimate>,
    /// A key with several vectors can be a candidate several times, but is rescored only once.
    rescored_keys: HashSet<u64>,
    /// The best `k` hits so far in descending order of score, followed by any that tie with the last one.
    hits: Vec<Hit>,
}

impl<'a> Rescorer<'a> {
    pub(crate) fn new(options: &SearchOptions, rescore: Rescore<'a>) -> Self {
        Self {
            k: options.k,
            min_score: options.min_score.max(NO_THRESHOLD),
            max_ties: options.max_ties,
            rescore,
            candidates: BinaryHeap::new(),
            rescored_keys: HashSet::new(),
            hits: Vec::new(),
        }
    }

    /// Raises the threshold with few reads: rescores candidates until there are k hits, and then up to about k more
    /// whose estimates exceed the threshold.
    fn rescore_best(&mut self) -> Option<()> {
        while self.hits.len() < self.k && !self.candidates.is_empty() {
            self.rescore_batch(self.k - self.hits.len(), f32::MIN)?;
        }
        // Rescore two batches of k/2 candidates. The first batch often raises the threshold enough to skip the second.
        for _ in 0..2 {
            if !self.has_too_many_ties() {
                self.rescore_batch(self.k.div_ceil(2), self.threshold().score)?;
            }
        }
        Some(())
    }

    /// Rescores all candidates that may reach the threshold. Stops early after `max_ties` ties with the k-th hit, or
    /// after `max_near_ties` near ties.
    ///
    /// A *near tie* is a candidate that had to be rescored because its estimate was too close to the top k to rule it
    /// out, but whose exact score was too low.
    pub(crate) fn rescore_remaining(&mut self, max_near_ties: usize) -> Option<()> {
        let mut scored_count = 0;
        while !self.candidates.is_empty() {
            scored_count += self.rescore_batch(MIN_BATCH_SIZE.max(scored_count / 2), f32::MIN)?;
            let near_tie_count = scored_count.saturating_sub(self.hits.len());
            if self.has_too_many_ties() || near_tie_count > max_near_ties {
                break;
            }
        }
        Some(())
    }

    fn has_too_many_ties(&self) -> bool {
        self.hits.len().saturating_sub(self.k) > self.max_ties
    }

    /// Rescores up to `size` of the best candidates whose estimates are at least `min_estimate`. Returns how many were
    /// scored. The callback gives no score to a key that the search must not return, such as a deleted one.
    fn rescore_batch(&mut self, size: usize, min_estimate: f32) -> Option<usize> {
        let threshold = self.threshold();
        let mut keys = Vec::new();
        while keys.len() < size
            && let Some(&ByEstimate(best)) = self.candidates.peek()
        {
            // Clamp an estimate of negative infinity, so that a `min_estimate` of `f32::MIN` admits every candidate.
            if best.estimate.max(f32::MIN) < min_estimate {
                break;
            }
            self.candidates.pop();
            if threshold.admits(best.upper_bound, best.standard_error) && self.rescored_keys.insert(best.key) {
                keys.push(best.key);
            }
        }
        if keys.is_empty() {
            return Some(0);
        }

        let scores = (self.rescore)(&keys)?;
        let scored_count = scores.iter().flatten().count();
        for (key, score) in keys.into_iter().zip(scores) {
            if let Some(score) = score {
                self.hits.push(Hit { key, score });
            }
        }
        self.hits
            .sort_by(|a, b| omma_common::topk::compare_by_rank(a.score, &a.key, b.score, &b.key));
        if let Some(&last_hit) = self.hits.get(self.k - 1) {
            self.hits.retain(|hit| hit.score >= last_hit.score);
        }
        Some(scored_count)
    }

    pub(crate) fn rescored_key_count(&self) -> usize {
        self.rescored_keys.len()
    }

    pub(crate) fn into_hits(self) -> Vec<Hit> {
        self.hits
    }
}

impl Collector for Rescorer<'_> {
    fn threshold(&self) -> Threshold {
        let score_at = |rank: usize| {
            self.hits
                .get(rank)
                .map_or(self.min_score, |hit| hit.score.max(self.min_score))
        };
        Threshold {
            score: score_at(self.k - 1),
            median_score: score_at(self.k / 2),
        }
    }

    fn collect(&mut self, candidates: Vec<Candidate>) -> Option<()> {
        self.candidates.extend(candidates.into_iter().map(ByEstimate));
        self.rescore_best()
    }
}

/// Orders candidates by estimate. Of two candidates with equal estimates, the one with the lower key is greater.
struct ByEstimate(Candidate);

impl Ord for ByEstimate {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0
            .estimate
            .total_cmp(&other.0.estimate)
            .then(other.0.key.cmp(&self.0.key))
    }
}

impl PartialOrd for ByEstimate {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for ByEstimate {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for ByEstimate {}
