//! Decides which precomputed embeddings are recomputed, to check that they come from the field's model.
//!
//! A *load* is one upsert request or one ingest stream. Each load is sampled separately, so that a correct load cannot
//! vouch for a later one. Sampling follows the continuous sampling plan CSP-1 (Dodge, 1943): check a fraction of the
//! items, and after a defect, check every item until enough consecutive ones have passed.

use std::convert::Infallible;
use std::sync::Arc;

use omma_cluster::uid::CollectionUid;
use omma_common::ids::FieldId;
use quick_cache::sync::Cache;
use tokio::sync::Mutex;

/// The minimum cosine similarity of two embeddings of the same image by the same model. It leaves room for another
/// precision, decoder or resize library. See docs/guides/own-embeddings.md.
pub(crate) const MIN_SIMILARITY: f32 = 0.9;
/// While a load passes its checks, one in this many embeddings is checked.
const SAMPLING_INTERVAL: u32 = 100;
/// The number of consecutive matches after which sampling resumes, following a mismatch.
const CLEARANCE_COUNT: u32 = 16;
/// The number of consecutive mismatches after which the rest of a load is rejected without running the model.
pub(crate) const MAX_CONSECUTIVE_MISMATCHES: u32 = 8;
/// The maximum number of samplers on a node. A load whose sampler was evicted is checked like a new one.
const MAX_SAMPLERS: usize = 4096;

/// What to do with the next embedding of a load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Decision {
    Accept,
    Check,
    Reject,
}

/// The sampling state of one field in one load.
#[derive(Debug, Default)]
pub(crate) struct Sampler {
    accepts_until_check: u32,
    matches_until_clearance: u32,
    consecutive_mismatches: u32,
    /// The cosine similarity of the latest mismatch, for error messages.
    pub(crate) mismatch_similarity: f32,
}

impl Sampler {
    /// Decides on the next embedding. [`Decision::Check`] repeats until a result is recorded, so if an image cannot
    /// be checked, the next one is checked instead.
    pub(crate) fn decide(&mut self) -> Decision {
        if self.consecutive_mismatches >= MAX_CONSECUTIVE_MISMATCHES {
            return Decision::Reject;
        }
        if self.accepts_until_check == 0 {
            return Decision::Check;
        }
        self.accepts_until_check -= 1;
        Decision::Accept
    }

    pub(crate) fn record_match(&mut self) {
        self.consecutive_mismatches = 0;
        self.matches_until_clearance = self.matches_until_clearance.saturating_sub(1);
        if self.matches_until_clearance == 0 {
            self.accepts_until_check = SAMPLING_INTERVAL - 1;
        }
    }

    /// Records an embedding that needs no check, because it matches the stored one. It interrupts a run of mismatches.
    /// Otherwise, the scattered rows that a load's first attempt rejected would be consecutive in its second attempt.
    pub(crate) fn record_already_stored(&mut self) {
        if self.consecutive_mismatches < MAX_CONSECUTIVE_MISMATCHES {
            self.consecutive_mismatches = 0;
        }
    }

    pub(crate) fn record_mismatch(&mut self, similarity: f32) {
        self.mismatch_similarity = similarity;
        self.consecutive_mismatches += 1;
        self.matches_until_clearance = CLEARANCE_COUNT;
        self.accepts_until_check = 0;
    }
}

/// Identifies a [`Sampler`]. An ingest stream can write to several collections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct SamplerKey {
    pub(crate) load_id: u64,
    pub(crate) collection_uid: CollectionUid,
    pub(crate) field_id: FieldId,
}

/// The samplers of the recent loads on this node.
pub(crate) struct Samplers(Cache<SamplerKey, Arc<Mutex<Sampler>>>);

impl Default for Samplers {
    fn default() -> Self {
        Self(Cache::new(MAX_SAMPLERS))
    }
}

impl Samplers {
    pub(crate) fn get_or_create(&self, key: SamplerKey) -> Arc<Mutex<Sampler>> {
        let Ok(sampler) = self.0.get_or_insert_with(&key, || Ok::<_, Infallible>(Arc::default()));
        sampler
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a load of 300 embeddings, and returns the positions of those that get `wanted`.
    fn positions(wanted: Decision, is_correct: impl Fn(u32) -> bool) -> Vec<u32> {
        let mut sampler = Sampler::default();
        let mut positions = Vec::new();
        for position in 0..300 {
            let decision = sampler.decide();
            match decision {
                Decision::Check if is_correct(position) => sampler.record_match(),
                Decision::Check => sampler.record_mismatch(0.0),
                Decision::Accept | Decision::Reject => {}
            }
            if decision == wanted {
                positions.push(position);
            }
        }
        positions
    }

    #[test]
    fn a_correct_load_is_sampled_from_its_first_embedding() {
        assert_eq!(positions(Decision::Check, |_| true), [0, 100, 200]);
    }

    #[test]
    fn a_wrong_load_stores_nothing_and_costs_few_checks() {
        assert!(positions(Decision::Accept, |_| false).is_empty());
        assert_eq!(positions(Decision::Check, |_| false).len(), 8);
    }

    #[test]
    fn sampling_resumes_after_an_isolated_mismatch() {
        let expected: Vec<u32> = (0..=16).chain([116, 216]).collect();
        assert_eq!(positions(Decision::Check, |position| position != 0), expected);
    }

    #[test]
    fn a_change_of_model_is_caught_by_the_next_sample() {
        let accepted = positions(Decision::Accept, |position| position < 150);
        assert_eq!(accepted.last(), Some(&199));
    }

    #[test]
    fn mismatches_between_stored_embeddings_do_not_reject_a_repeated_load() {
        let mut sampler = Sampler::default();
        for _ in 0..MAX_CONSECUTIVE_MISMATCHES {
            sampler.record_mismatch(0.5);
            sampler.record_already_stored();
        }
        assert_eq!(sampler.decide(), Decision::Check);
    }

    #[test]
    fn a_check_without_a_result_is_repeated() {
        let mut sampler = Sampler::default();
        assert_eq!([sampler.decide(), sampler.decide()], [Decision::Check; 2]);
    }
}
