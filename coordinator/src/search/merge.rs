//! The best hits of one query over all groups. Pure.
//!
//! If a query collapses its hits, the groups may send many that are refused here, and so too few others. A group's
//! answer says nothing about images behind its last hit. So hits are only taken up to there, and the groups are asked
//! again, with the values of those, as for a further page. Each round adds at least one hit. All other queries need one
//! round.

use omma_common::plan::{self, Collapser, by_rank};
use omma_proto::internal::v1::{GroupHit, GroupHits, GroupQuery};

use super::plan::Ranking;

/// The hits of a query, as far as they are certain.
pub(super) struct Merge {
    /// It excludes the hits that are known.
    query: GroupQuery,
    ranking: Ranking,
    collapser: Collapser,
    is_complete: bool,
}

impl Merge {
    pub(super) fn new(query: GroupQuery) -> Self {
        let collapser = Collapser::new(
            query
                .collapse
                .as_ref()
                .map_or(usize::MAX, |collapse| collapse.max_hits as usize),
        )
        .after(query.shown.as_ref());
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

    /// What to ask each group next.
    pub(super) fn next_query(&self) -> GroupQuery {
        let mut query = self.query.clone();
        if !self.ranking.hits.is_empty() {
            let shown = query.shown.get_or_insert_default();
            let known = self.ranking.hits.iter().flat_map(|hit| &hit.collapsed_by);
            shown.values = shown.values.iter().chain(known).copied().collect();
        }
        query
    }

    /// Takes the answer of each group to [`Merge::next_query`].
    pub(super) fn add(&mut self, groups: Vec<GroupHits>) {
        let limit = self.query.limit as usize;
        let known = self.ranking.hits.len();
        let cut_off = groups
            .iter()
            .filter(|group| self.query.collapse.is_some() && group.hits.len() >= limit);
        let end = cut_off
            .filter_map(|group| group.hits.last())
            .min_by(|a, b| by_rank(a, b))
            .cloned();
        let mut found = Vec::new();
        let reserves = &mut self.ranking.reserves;
        for GroupHits { hits, own_hits } in groups {
            found.extend(hits);
            reserves.extend(own_hits);
        }
        if self.query.collapse.is_none() {
            // What is no hit here may still be among a retriever's own best.
            let has_own_hits = self.query.retrievers.iter().any(|retriever| retriever.own_hits > 0);
            self.ranking.hits = plan::merge(found, if has_own_hits { usize::MAX } else { limit });
            reserves.extend(self.ranking.hits.drain(limit.min(self.ranking.hits.len())..));
        } else {
            found.retain(|hit| end.as_ref().is_none_or(|end| by_rank(hit, end).is_le()));
            plan::merge(found, usize::MAX)
                .into_iter()
                .for_each(|hit| self.offer(hit));
        }
        self.is_complete = end.is_none() || [limit, known].contains(&self.ranking.hits.len());
    }

    /// Keeps the next best hit, if there is room for it.
    fn offer(&mut self, hit: GroupHit) {
        if self.ranking.hits.len() < self.query.limit as usize && self.collapser.try_admit(&hit.collapsed_by) {
            // Even a hit with a full value must be named: it may have another value by the next round.
            self.query.excluded_ids.push(hit.id.clone());
            self.ranking.hits.push(hit);
        }
    }

    pub(super) fn into_ranking(mut self) -> Ranking {
        // A later round may have found an image that was stored after an earlier one.
        self.ranking.hits.sort_by(by_rank);
        self.ranking.reached_limit = self.ranking.hits.len() >= self.query.limit as usize;
        self.ranking
    }
}

#[cfg(test)]
mod tests;
