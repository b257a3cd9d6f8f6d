//! Merges the hits of all shard groups for one query.
//!
//! A round is one request to every shard group, and most queries need only one. A collapsed query allows
//! only a few hits per attribute value. Its merge discards the hits over that limit, and may need more rounds to
//! replace them.
//!
//! A shard group's response says nothing about images that rank below its last hit, so hits are only accepted down to
//! that cutoff. The next round repeats the query without the accepted hits. Each round adds at least one hit.

use std::time::Instant;

use omma_cluster::plan::{self, Collapser, by_rank};
use omma_proto_internal::v1::{GroupHit, GroupHits, GroupQuery};

use super::plan::Ranking;

/// The state of a merge, with the hits whose rank is final.
pub(super) struct HitMerger {
    /// The query for the next round. It excludes the hits that have been accepted.
    query: GroupQuery,
    ranking: Ranking,
    /// Counts the accepted hits for each value of the collapse attribute, and enforces the limit per value.
    collapser: Collapser,
    is_complete: bool,
}

impl HitMerger {
    pub(super) fn new(query: GroupQuery) -> Self {
        let max_hits_per_value = query
            .collapse
            .as_ref()
            .map_or(usize::MAX, |collapse| collapse.max_hits as usize);
        let collapser = Collapser::new(max_hits_per_value).with_previous_pages(query.previous_pages.as_ref());
        Self {
            is_complete: query.limit == 0,
            query,
            ranking: Ranking::default(),
            collapser,
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns the query to send to the shard groups in the next round.
    pub(super) fn next_query(&self) -> GroupQuery {
        let mut query = self.query.clone();
        if !self.ranking.hits.is_empty() {
            // The shard groups must know which attribute values already have hits. Pagination has the same need, so
            // the hashes of the accepted hits' values are sent as if these hits were on an earlier page.
            let previous_pages = query.previous_pages.get_or_insert_default();
            let accepted_values = self.ranking.hits.iter().flat_map(|hit| &hit.collapse_fingerprints);
            previous_pages.values = previous_pages.values.iter().chain(accepted_values).copied().collect();
        }
        query
    }

    /// Merges the hits that all shard groups have returned for [`HitMerger::next_query`].
    pub(super) fn add_round(&mut self, groups: Vec<GroupHits>) {
        let started = Instant::now();
        let limit = self.query.limit as usize;
        let previous_count = self.ranking.hits.len();
        // A shard group that has returned `limit` hits may have more. The cutoff is the best-ranked last hit of any
        // such group. Without collapsing, no hits are discarded, so no cutoff is needed.
        let truncated_groups = groups
            .iter()
            .filter(|group| self.query.collapse.is_some() && group.hits.len() >= limit);
        let cutoff = truncated_groups
            .filter_map(|group| group.hits.last())
            .min_by(|a, b| by_rank(a, b))
            .cloned();

        let candidate_count: usize = groups.iter().map(|group| group.hits.len()).sum();
        let mut candidates = Vec::with_capacity(candidate_count);
        let extra_candidates = &mut self.ranking.extra_candidates;
        for group in groups {
            candidates.extend(group.hits);
            extra_candidates.extend(group.extra_hits);
            self.ranking.steps.add_all(group.steps);
        }

        if self.query.collapse.is_none() {
            // A retriever is one sub-query, such as a vector or keyword search, and the scores of all retrievers are
            // fused. With `extra_hits`, a reranker also asks for one retriever's best images, whatever their fused
            // score. The hits beyond the limit may include such images, so they are kept as extra candidates.
            let needs_extra_candidates = self.query.retrievers.iter().any(|retriever| retriever.extra_hits > 0);
            self.ranking.hits = plan::merge(candidates, if needs_extra_candidates { usize::MAX } else { limit });
            extra_candidates.extend(self.ranking.hits.drain(limit.min(self.ranking.hits.len())..));
        } else {
            candidates.retain(|hit| cutoff.as_ref().is_none_or(|cutoff| by_rank(hit, cutoff).is_le()));
            for hit in plan::merge(candidates, usize::MAX) {
                self.try_accept(hit);
            }
        }

        let hit_count = self.ranking.hits.len();
        self.is_complete = cutoff.is_none() || hit_count == limit || hit_count == previous_count;
        self.ranking.steps.record("merge", started, candidate_count);
    }

    /// Accepts `hit`, unless the ranking is full or one of the hit's attribute values already has enough hits.
    fn try_accept(&mut self, hit: GroupHit) {
        if self.ranking.hits.len() < self.query.limit as usize && self.collapser.try_admit(&hit.collapse_fingerprints) {
            // Exclude the hit by ID, because its attribute may change before the next round.
            self.query.excluded_ids.push(hit.id.clone());
            self.ranking.hits.push(hit);
        }
    }

    pub(super) fn into_ranking(mut self) -> Ranking {
        // Sort again, because a later round may have found a better image that was stored between the rounds.
        self.ranking.hits.sort_by(by_rank);
        self.ranking.reached_limit = self.ranking.hits.len() >= self.query.limit as usize;
        self.ranking
    }
}

#[cfg(test)]
mod tests;
