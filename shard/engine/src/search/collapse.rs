//! Field collapsing: limits the number of hits for each value of an attribute.
//!
//! The search is repeated until it has enough hits. Each repetition, or *round*, retrieves the best remaining
//! candidates. An attribute value that has reached its limit of hits is *saturated*. Later rounds exclude the images
//! with saturated values, so that one frequent value cannot take up all candidates.

use std::borrow::Cow;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::time::{Duration, Instant};

use omma_cluster::plan::{Collapser, value_fingerprints};
use omma_common::attribute_keys::value_key;
use omma_common::filter::is_in;
use omma_proto::v1::AttributeValue;
use omma_proto_internal::v1::Collapse;

use super::retrieve::{Candidate, Goal, Search, sort};
use crate::error::StateError;
use crate::images::{DocId, SearchScope};

/// The maximum number of candidates in a round. The number doubles after each round that makes little progress.
const MAX_CANDIDATES: usize = 4096;
/// The number of candidates per requested hit if the query asks for summaries (lightweight hits with estimated scores).
/// Extra candidates then cost much less than another round.
const SUMMARY_OVERSAMPLING: usize = 3;
/// The approximate size limit of the filter by which one round excludes saturated values. If a value does not fit into
/// the filter, its images are still retrieved, and are then rejected one by one.
const MAX_EXCLUSION_FILTER_BYTES: usize = 256 << 10;
/// No new round starts after this time. A limit is needed because a running search cannot be cancelled.
const COLLAPSE_TIMEOUT: Duration = Duration::from_secs(5);

impl Search<'_> {
    /// Returns the best hits, with at most `max_hits` for each value of `attribute` across all pages. A hit whose
    /// attribute has several values does not count toward `max_hits` here, because the coordinator may still drop it
    /// when it merges the hits of all shard groups (see [`Collapser::try_admit_in_shard`]).
    pub(super) fn collapsed_hits(&self, collapse: &Collapse) -> Result<Vec<Candidate>, StateError> {
        let previous_pages = self.query.previous_pages.as_ref();
        let mut page = CollapsedPage {
            search: self,
            collapse,
            goal: self.goal(self.query.limit as usize),
            collapser: Collapser::new(collapse.max_hits as usize).with_previous_pages(previous_pages),
            hits: Vec::new(),
        };
        // The scope is the set of images that may still become hits. It shrinks after each round.
        let mut scope = Cow::Borrowed(&self.filters.scope);
        let oversampling = self.query.summaries.as_ref().map_or(1, |_| SUMMARY_OVERSAMPLING);
        let initial_limit = oversampling * self.offset_plus_limit;
        let mut candidate_limit = initial_limit;
        let started_at = Instant::now();

        while started_at.elapsed() < COLLAPSE_TIMEOUT {
            let previous_hit_count = page.hits.len();
            let Some(examined_docs) = page.run_round(&scope, candidate_limit)? else {
                sort(&mut page.hits);
                return Ok(page.hits);
            };

            let excluded_count = page.narrow_scope(scope.to_mut(), &examined_docs)?;
            let made_little_progress = page.hits.len() == previous_hit_count && excluded_count < candidate_limit;
            candidate_limit = if made_little_progress {
                (2 * candidate_limit).min(MAX_CANDIDATES).max(candidate_limit)
            } else {
                initial_limit
            };
        }
        Err(StateError::CollapseTimeout(COLLAPSE_TIMEOUT))
    }
}

/// The hits that the rounds have admitted so far.
struct CollapsedPage<'a> {
    search: &'a Search<'a>,
    collapse: &'a Collapse,
    /// The requested hits, counted after collapsing.
    goal: Goal,
    collapser: Collapser,
    hits: Vec<Candidate>,
}

impl CollapsedPage<'_> {
    /// Admits hits from the top `limit` candidates in `scope`. Returns the examined documents if another round is
    /// needed.
    fn run_round(&mut self, scope: &SearchScope, limit: usize) -> Result<Option<Vec<DocId>>, StateError> {
        let mut goal = self.search.goal(limit);
        let candidates_per_hit = limit.div_ceil(self.goal.limit.max(1));
        goal.exact_count = limit.min(goal.exact_count * candidates_per_hit);

        let mut examined_docs = Vec::new();
        for mut candidate in self.search.top_candidates(scope, goal)? {
            if self.hits.len() >= self.goal.limit {
                break;
            }
            // If the exact candidates have yielded too few hits, the next round rescores the others.
            if self.hits.len() < self.goal.exact_count && examined_docs.len() >= goal.exact_count {
                return Ok(Some(examined_docs));
            }

            examined_docs.push(candidate.doc);
            candidate.collapse_fingerprints = value_fingerprints(Some(&self.value(candidate.doc)?));
            if !self.search.previous_hits.contains(&candidate.id)
                && self.collapser.try_admit_in_shard(&candidate.collapse_fingerprints)
            {
                self.hits.push(candidate);
            }
        }

        let needs_another_round = examined_docs.len() == limit && self.hits.len() < self.goal.limit;
        Ok(needs_another_round.then_some(examined_docs))
    }

    /// Returns a document's value of the attribute by which hits are collapsed.
    fn value(&self, doc: DocId) -> Result<AttributeValue, StateError> {
        self.search.attribute_value(doc, &self.collapse.attribute)
    }

    /// Removes `examined_docs` from `scope`, and the other images that share a saturated value with them. Returns the
    /// number of these other images.
    fn narrow_scope(&self, scope: &mut SearchScope, examined_docs: &[DocId]) -> Result<usize, StateError> {
        let Some(mut allowed) = self.search.filters.allow_list(scope).cloned() else {
            return Ok(0);
        };
        allowed.remove_keys(examined_docs.iter().copied());
        let previous_count = allowed.len();

        // The filter is evaluated on the current index instead of the snapshot. That is harmless: an image that got a
        // saturated value after the snapshot is excluded, just as it would be in a slightly later search.
        let has_saturated_value = is_in(&self.collapse.attribute, self.saturated_values(examined_docs)?);
        let snapshot = self.search.snapshot;
        if let Some(selection) = snapshot.select_from_latest_index(&has_saturated_value, Some(&allowed))? {
            allowed.remove_all(&selection);
        }
        let excluded_count = previous_count - allowed.len();
        scope.allowed = Some(allowed);
        Ok(excluded_count)
    }

    /// Returns the distinct saturated values of `docs`, up to about [`MAX_EXCLUSION_FILTER_BYTES`].
    fn saturated_values(&self, docs: &[DocId]) -> Result<Vec<AttributeValue>, StateError> {
        let mut values = HashMap::new();
        let mut bytes = 0;
        for doc in docs {
            for value in self.collapser.values_at_limit(Some(&self.value(*doc)?)) {
                if let Entry::Vacant(entry) = values.entry(value_key(&value)) {
                    bytes += entry.key().len();
                    entry.insert(value);
                }
            }
            if bytes >= MAX_EXCLUSION_FILTER_BYTES {
                break;
            }
        }
        Ok(values.into_values().collect())
    }
}
