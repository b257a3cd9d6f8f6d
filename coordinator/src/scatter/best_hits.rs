//! The best hits of one query over all groups. Pure.
//!
//! With a limit of hits per value, the groups may send many hits that are refused here, and so too few others. A group's
//! answer says nothing about images behind its last hit. So hits are only taken up to there, and the groups are asked
//! again, without the values that are full. Each round adds at least one hit.

use std::cmp::Ordering;

use omma_common::filter::{all_of, not};
use omma_common::per_value::HitsPerValue;
use omma_common::topk::rank;
use omma_proto::internal::v1::{GroupHit, GroupHits};
use omma_proto::v1::filter::Condition;
use omma_proto::v1::{AttributeValue, Filter, InCondition};

use super::merge::EncodedQuery;
use super::preference::{join, lowered, with_preferred};

/// The hits of a query, as far as they are certain.
pub(super) struct BestHits<'a> {
    query: &'a EncodedQuery,
    hits: Vec<GroupHit>,
    values: HitsPerValue,
    /// The values that have all their hits.
    full: Vec<AttributeValue>,
    /// Ids that the groups must leave out, besides the images with full values.
    without: Vec<String>,
    is_complete: bool,
}

impl<'a> BestHits<'a> {
    pub(super) fn new(query: &'a EncodedQuery) -> Self {
        let values = HitsPerValue::new(query.by.as_ref().map_or(usize::MAX, |by| by.max_hits as usize));
        Self { query, hits: Vec::new(), values, full: Vec::new(), without: query.without.clone(), is_complete: false }
    }

    /// What to ask each group next; nothing once all hits are known.
    pub(super) fn next_queries(&self) -> Vec<EncodedQuery> {
        if self.is_complete {
            return Vec::new();
        }
        let mut query = EncodedQuery { without: self.without.clone(), ..self.query.clone() };
        if let Some(by) = self.query.by.as_ref().filter(|_| !self.full.is_empty()) {
            let full = Condition::IsIn(InCondition { attribute: by.attribute.clone(), values: self.full.clone() });
            query.filter = Some(all_of(query.filter.into_iter().chain([not(Filter { condition: Some(full) })])));
        }
        with_preferred(query)
    }

    /// Takes the answers to [`BestHits::next_queries`] from each group's iterator.
    pub(super) fn add(&mut self, groups: &mut [impl Iterator<Item = GroupHits>]) {
        if self.is_complete {
            return;
        }
        let EncodedQuery { k, min_score, .. } = *self.query;
        let is_good = |hit: &GroupHit| min_score.is_none_or(|least| hit.score >= least);
        let (mut found, end) = self.read(groups);
        let end = end.filter(is_good);
        let is_certain = |hit: &GroupHit| end.as_ref().is_none_or(|end| by_rank(hit, end).is_le());
        found.retain(|hit| is_good(hit) && is_certain(hit) && !self.without.contains(&hit.id));
        if self.query.by.is_none() && k < found.len() {
            // Only the best need to be sorted.
            found.select_nth_unstable_by(k, by_rank);
            found.truncate(k);
        }
        found.sort_unstable_by(by_rank);
        let known = self.hits.len();
        found.into_iter().for_each(|hit| self.offer(hit));
        self.is_complete = end.is_none() || self.hits.len() == k || self.hits.len() == known;
    }

    /// The hits of all groups, and the place in their order behind which some group may have more.
    fn read(&self, groups: &mut [impl Iterator<Item = GroupHits>]) -> (Vec<GroupHit>, Option<GroupHit>) {
        let end_of = |answer: &GroupHits| {
            // Without a limit per value, no hit is refused, and the best of all are among the groups' best.
            let last = answer.hits.last().filter(|_| self.query.by.is_some() && answer.hits.len() >= self.query.k)?;
            Some(GroupHit { id: last.id.clone(), score: last.score, ..GroupHit::default() })
        };
        let (mut found, mut ends) = (Vec::new(), Vec::new());
        for answers in groups {
            let all = answers.next().unwrap_or_default();
            if self.query.preferred.is_some() {
                let preferred = answers.next().unwrap_or_default();
                ends.extend(end_of(&all).map(|end| GroupHit { score: lowered(end.score), ..end }));
                ends.extend(end_of(&preferred));
                found.extend(join(all, preferred).hits);
            } else {
                ends.extend(end_of(&all));
                found.extend(all.hits);
            }
        }
        (found, ends.into_iter().min_by(by_rank))
    }

    /// Keeps the next best hit, if there is room for it.
    fn offer(&mut self, hit: GroupHit) {
        let value = self.query.by.as_ref().and_then(|by| hit.attributes.get(&by.attribute));
        if self.hits.len() == self.query.k || !self.values.try_admit(value) {
            return;
        }
        self.full.extend(self.values.full_among(value));
        // Even a hit with a full value must be named: it may have another value by the next round.
        self.without.push(hit.id.clone());
        self.hits.push(hit);
    }

    /// The hits: by score, then by id.
    pub(super) fn into_sorted(mut self) -> Vec<GroupHit> {
        // A later round may have found an image that was stored after an earlier one.
        self.hits.sort_by(by_rank);
        self.hits
    }
}

fn by_rank(a: &GroupHit, b: &GroupHit) -> Ordering {
    rank(a.score, &a.id, b.score, &b.id)
}

#[cfg(test)]
mod tests;
