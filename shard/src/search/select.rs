//! Evaluates all filters of a query against the attribute index, consistently with the query's snapshot.
//!
//! This includes the two kinds of *retrievers* (the scoring clauses of a query) that need only that index. A keyword
//! retriever scores text matches, and a condition retriever gives the score 1 to the documents that match a filter.
//!
//! *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups.

use std::collections::BTreeMap;

use omma_index::AllowList;
use omma_index::attributes::Selection;
use omma_proto::internal::v1::retriever::Kind;
use omma_proto::internal::v1::{GroupQuery, Retriever};
use omma_proto::v1::Filter;

use crate::images::{DocId, Expiry, FilterEvaluator, SearchScope};

/// If a query without a filter excludes at most this many images, they are put on a deny list (`excluded_docs`). If it
/// excludes more, the search gets an allow list of all other images.
const MAX_DENY_LIST_LEN: usize = 64;

/// The documents that the filters of a query select.
pub(super) struct FilterResults {
    /// The documents that are eligible as hits.
    pub(super) scope: SearchScope,
    /// All documents, including those on the deny list. Field collapsing needs an allow list that it can narrow, so
    /// this is set only if the query collapses its hits and `scope` has no allow list. (Collapsing limits the number
    /// of hits that share an attribute value.)
    all_docs: Option<Selection>,
    /// The results of each condition or keyword retriever, by its position in the query. The results are grouped into
    /// *tiers* of documents with the same score, best tier first.
    tiers: BTreeMap<usize, Vec<(f32, Selection)>>,
}

impl FilterResults {
    pub(super) fn evaluate(evaluator: FilterEvaluator, query: &GroupQuery, expiry: Option<&Expiry>) -> Self {
        let evaluate_tiers = |(position, retriever): (usize, &Retriever)| match &retriever.kind {
            Some(Kind::Condition(filter)) => Some((position, vec![(1.0, evaluator.index.select(filter))])),
            Some(Kind::Words(words)) => Some((position, evaluator.index.keyword_score_tiers(words))),
            _ => None,
        };
        let tiers = query.retrievers.iter().enumerate().filter_map(evaluate_tiers).collect();

        let exclusions: Vec<_> = query
            .excluded
            .iter()
            .filter_map(|filter| evaluator.index.select_non_empty(filter))
            .chain(evaluator.select_expired(expiry))
            .collect();
        let select_all = || evaluator.index.select(&Filter::default());
        let mut scope = SearchScope {
            allowed: query
                .filter
                .as_ref()
                .map(|filter| evaluator.select_ignoring_expiry_and_slots(filter)),
            max_ties: query.max_ties,
            ..SearchScope::default()
        };
        if scope.allowed.is_none() && exclusions.iter().map(Selection::len).sum::<usize>() <= MAX_DENY_LIST_LEN {
            scope.excluded_docs.extend(exclusions.iter().flat_map(Selection::keys));
        } else {
            let allowed = scope.allowed.get_or_insert_with(select_all);
            for selection in &exclusions {
                allowed.remove_all(selection);
            }
        }

        let all_docs = (scope.allowed.is_none() && query.collapse.is_some()).then(select_all);
        Self { scope, all_docs, tiers }
    }

    /// Returns the scope with an explicit allow list, which the caller can narrow. Only valid for a query that uses
    /// field collapsing.
    pub(super) fn scope_with_allow_list(&self) -> SearchScope {
        SearchScope {
            allowed: self.scope.allowed.clone().or_else(|| self.all_docs.clone()),
            excluded_docs: self.scope.excluded_docs.clone(),
            ..self.scope
        }
    }

    /// Returns the non-empty tiers of a condition or keyword retriever within `scope`, with their scores, best first.
    pub(super) fn tiers<'a>(
        &'a self,
        scope: &'a SearchScope,
        retriever: usize,
    ) -> impl Iterator<Item = (f32, SearchScope)> + 'a {
        self.tiers
            .get(&retriever)
            .into_iter()
            .flatten()
            .filter_map(|(score, tier)| {
                let allowed = scope
                    .allowed
                    .as_ref()
                    .map_or_else(|| tier.clone(), |allowed| allowed.intersection(tier));
                if allowed.is_empty() {
                    return None;
                }
                let tier_scope = SearchScope {
                    allowed: Some(allowed),
                    excluded_docs: scope.excluded_docs.clone(),
                    ..*scope
                };
                Some((*score, tier_scope))
            })
    }

    /// Returns the score that a condition or keyword retriever gives to a document.
    pub(super) fn score(&self, retriever: usize, doc: DocId) -> Option<f32> {
        self.tiers
            .get(&retriever)?
            .iter()
            .find(|(_, tier)| tier.contains(doc))
            .map(|(score, _)| *score)
    }
}
