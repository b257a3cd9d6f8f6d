//! Field collapsing: limits the number of hits for each value of an attribute.
//!
//! The search is repeated until it has enough hits. Each repetition, or *round*, retrieves the best remaining
//! candidates. An attribute value that has reached its limit of hits is *saturated*. Later rounds exclude the images
//! with saturated values, so that one frequent value cannot take up all candidates.

use std::borrow::Cow;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::time::{Duration, Instant};

use omma_common::attribute_keys::value_key;
use omma_common::filter::is_in;
use omma_common::plan::{Collapser, value_fingerprints};
use omma_proto::internal::v1::Collapse;

use super::retrieve::{Candidate, Search, sort};
use crate::group::state_machine::StateError;

/// The maximum number of candidates in a round. The number doubles after each round that makes little progress.
const MAX_CANDIDATES: usize = 4096;
/// The approximate size limit of the filter by which one round excludes saturated values. If a value does not fit into
/// the filter, its images are still retrieved, and are then rejected one by one.
const MAX_EXCLUSION_FILTER_BYTES: usize = 256 << 10;
/// No new round starts after this time. A limit is needed because a running search cannot be cancelled.
const COLLAPSE_TIMEOUT: Duration = Duration::from_secs(5);

impl Search<'_> {
    /// Returns the best hits, with at most `max_hits` for each value of `attribute` across all pages. A hit whose
    /// attribute has several values does not count toward `max_hits` here, because the coordinator may still drop it
    /// when it merges the hits of all shard groups (see [`Collapser::try_admit_in_shard`]).
    pub(super) fn collapsed_hits(
        &self,
        Collapse { attribute, max_hits }: &Collapse,
    ) -> Result<Vec<Candidate>, StateError> {
        let mut collapser = Collapser::new(*max_hits as usize).with_previous_pages(self.query.previous_pages.as_ref());
        // The scope is the set of images that may still become hits. It shrinks after each round.
        let mut scope = Cow::Borrowed(&self.filters.scope);
        let mut hits = Vec::new();
        let page_size = self.query.limit as usize;
        // `self.offset_plus_limit` is the size of this page plus the number of hits on previous pages.
        let mut candidate_limit = self.offset_plus_limit;
        let started_at = Instant::now();

        while started_at.elapsed() < COLLAPSE_TIMEOUT {
            let candidates = self.top_candidates(&scope, candidate_limit)?;
            let previous_hit_count = hits.len();
            let candidate_docs: Vec<_> = candidates.iter().map(|candidate| candidate.doc).collect();

            let mut saturated_values = HashMap::new();
            let mut saturated_value_bytes = 0;
            for candidate in candidates {
                let value = self.snapshot.attributes(candidate.doc)?.remove(attribute);
                let collapse_fingerprints = value_fingerprints(value.as_ref());
                let is_admitted =
                    !self.previous_hits.contains(&candidate.id) && collapser.try_admit_in_shard(&collapse_fingerprints);
                if saturated_value_bytes < MAX_EXCLUSION_FILTER_BYTES {
                    for saturated_value in collapser.values_at_limit(value.as_ref()) {
                        if let Entry::Vacant(entry) = saturated_values.entry(value_key(&saturated_value)) {
                            saturated_value_bytes += entry.key().len();
                            entry.insert(saturated_value);
                        }
                    }
                }
                if is_admitted {
                    hits.push(Candidate {
                        collapse_fingerprints,
                        ..candidate
                    });
                }
            }

            if candidate_docs.len() < candidate_limit || hits.len() >= page_size {
                sort(&mut hits);
                hits.truncate(page_size);
                return Ok(hits);
            }

            // Exclude this round's candidates and the images with saturated values from the next round. Doing so
            // requires an owned scope with an allow list, which is created after the first round.
            if let Cow::Borrowed(_) = scope {
                scope = Cow::Owned(self.filters.scope_with_allow_list());
            }
            if let Some(allowed) = &mut scope.to_mut().allowed {
                allowed.remove_keys(candidate_docs.into_iter());
                let previous_allowed_count = allowed.len();
                // The filter is evaluated on the current index instead of the snapshot. That is harmless: an image that
                // got a saturated value after the snapshot is excluded, just as it would be in a slightly later search.
                let has_saturated_value = is_in(attribute, saturated_values.into_values());
                if let Some(selection) = self.snapshot.select_from_latest_index(&has_saturated_value)? {
                    allowed.remove_all(&selection);
                }

                let excluded_count = previous_allowed_count - allowed.len();
                let made_little_progress = hits.len() == previous_hit_count && excluded_count < candidate_limit;
                candidate_limit = if made_little_progress {
                    (2 * candidate_limit).min(MAX_CANDIDATES).max(candidate_limit)
                } else {
                    self.offset_plus_limit
                };
            }
        }
        Err(StateError::CollapseTimeout(COLLAPSE_TIMEOUT))
    }
}
