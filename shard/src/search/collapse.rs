//! Field collapsing: limits the number of hits for each value of an attribute.
//!
//! The search runs in rounds. A value that has reached its limit is *full*. Later rounds exclude the images with full
//! values, so that a frequent value cannot crowd out the others.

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
/// The approximate size limit of the filter by which one round excludes full values. If a value does not fit into the
/// filter, its images are still retrieved, and are then rejected one by one.
const MAX_FULL_VALUE_BYTES: usize = 256 << 10;
/// No new round starts after this time. A limit is needed because a running search cannot be cancelled.
const COLLAPSE_TIMEOUT: Duration = Duration::from_secs(5);

impl Search<'_> {
    /// Returns the best hits, with at most `max_hits` for each value of `attribute` across all pages. Hits with
    /// multiple values do not count toward the limit (see [`Collapser::try_admit_in_shard`]).
    pub(super) fn collapsed_hits(
        &self,
        Collapse { attribute, max_hits }: &Collapse,
    ) -> Result<Vec<Candidate>, StateError> {
        let mut collapser = Collapser::new(*max_hits as usize).with_previous_pages(self.query.previous_pages.as_ref());
        let mut scope = Cow::Borrowed(&self.filters.scope);
        let mut hits = Vec::new();
        let limit = self.query.limit as usize;
        let mut depth = self.limit;
        let started_at = Instant::now();

        while started_at.elapsed() < COLLAPSE_TIMEOUT {
            let candidates = self.top_candidates(&scope, depth)?;
            let previous_hit_count = hits.len();
            let candidate_docs: Vec<_> = candidates.iter().map(|candidate| candidate.doc).collect();

            let mut full_values = HashMap::new();
            let mut full_bytes = 0;
            for candidate in candidates {
                let value = self.snapshot.attributes(candidate.doc)?.remove(attribute);
                let collapsed_by = value_fingerprints(value.as_ref());
                let is_admitted =
                    !self.previous_hits.contains(&candidate.id) && collapser.try_admit_in_shard(&collapsed_by);
                if full_bytes < MAX_FULL_VALUE_BYTES {
                    for full_value in collapser.values_at_limit(value.as_ref()) {
                        if let Entry::Vacant(entry) = full_values.entry(value_key(&full_value)) {
                            full_bytes += entry.key().len();
                            entry.insert(full_value);
                        }
                    }
                }
                if is_admitted {
                    hits.push(Candidate {
                        collapsed_by,
                        ..candidate
                    });
                }
            }

            if candidate_docs.len() < depth || hits.len() >= limit {
                sort(&mut hits);
                hits.truncate(limit);
                return Ok(hits);
            }

            if let Cow::Borrowed(_) = scope {
                scope = Cow::Owned(self.filters.explicit_scope());
            }
            if let Some(allowed) = &mut scope.to_mut().allowed {
                allowed.remove_keys(candidate_docs.into_iter());
                let allowed_before = allowed.len();
                // This reads the current index instead of the snapshot. An image whose attribute has changed to a full
                // value since the snapshot is excluded, just as it would be in a slightly later search.
                let has_full_value = is_in(attribute, full_values.into_values());
                if let Some(selection) = self.snapshot.select_from_latest_index(&has_full_value)? {
                    allowed.remove_all(&selection);
                }

                let is_stuck = hits.len() == previous_hit_count && allowed_before - allowed.len() < depth;
                depth = if is_stuck {
                    (2 * depth).min(MAX_CANDIDATES).max(depth)
                } else {
                    self.limit
                };
            }
        }
        Err(StateError::GroupingTimeout(COLLAPSE_TIMEOUT))
    }
}
