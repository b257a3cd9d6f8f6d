//! Evaluates all filters of a query against the attribute index, consistently with the query's snapshot.
//!
//! This includes everything else that needs only that index: keyword scores, boosts, doc values (the attribute values
//! that are kept in memory), and *condition retrievers*, which give the score 1 to the documents that match a filter.

use std::collections::BTreeMap;

use omma_cluster::plan;
use omma_index::AllowList;
use omma_index::attributes::{Boosts, DocValues, KeywordScores, Selection};
use omma_proto::v1::Filter;
use omma_proto_internal::v1::GroupQuery;
use omma_proto_internal::v1::retriever::Kind;

use super::hybrid::MAX_DIRECTLY_SCORED;
use super::profile::Profile;
use crate::images::{DocId, Expiry, FilterEvaluator, SearchScope};

/// If a query without a filter excludes at most this many images, they are put on a deny list (`excluded_docs`). If it
/// excludes more, the search gets an allow list of all other images.
const MAX_DENY_LIST_LEN: usize = 64;

/// The documents that the filters of a query select.
pub(super) struct FilterResults {
    /// The documents that are eligible as hits.
    pub(super) scope: SearchScope,
    /// All documents, including those on the deny list. Set only if `scope` has no allow list, and the query needs one.
    all_docs: Option<Selection>,
    /// The eligible matches of each condition retriever, by its position in the query.
    pub(super) conditions: BTreeMap<usize, Selection>,
    /// `None` if the query has no keyword retriever, or if no document matches it.
    pub(super) keywords: Option<KeywordMatches>,
    /// `None` if the query has no boosts.
    pub(super) boosts: Option<Boosts>,
    /// The image IDs, and the attributes of summaries. `None` for a plain nearest-neighbor search.
    pub(super) doc_values: Option<DocValues>,
}

/// The result of a query's keyword retriever.
pub(super) struct KeywordMatches {
    /// The position of the retriever in the query.
    pub(super) retriever: usize,
    pub(super) scores: KeywordScores,
}

impl FilterResults {
    pub(super) fn evaluate(
        evaluator: FilterEvaluator,
        query: &GroupQuery,
        expiry: Option<&Expiry>,
        profile: &mut Profile,
    ) -> Self {
        let index = evaluator.index;
        let mut results = Self {
            scope: select_scope(evaluator, query, expiry),
            all_docs: None,
            conditions: BTreeMap::new(),
            keywords: None,
            boosts: None,
            doc_values: None,
        };
        let allowed = results.scope.allowed.as_ref();
        for (position, retriever) in query.retrievers.iter().enumerate() {
            if let Some(Kind::Condition(filter)) = &retriever.kind {
                results
                    .conditions
                    .insert(position, evaluator.select_within(filter, allowed));
            }
        }
        profile.finish_step("filter", &[("matches", allowed.map_or(index.len(), Selection::len))]);

        if let Some((retriever, keywords)) = plan::find_keyword_retriever(query) {
            let scores = index.keyword_scores(keywords, allowed);
            profile.finish_step("keyword_search", &[("matches", scores.len())]);
            results.keywords = (!scores.is_empty()).then_some(KeywordMatches { retriever, scores });
        }
        if !query.boosts.is_empty() {
            results.boosts = Some(evaluator.boosts(&query.boosts, allowed));
            profile.finish_step("boosts", &[]);
        }

        if !results.is_plain_search(query) {
            results.doc_values = Some(index.doc_values(summary_attributes(query)));
        }
        if allowed.is_none() && (results.doc_values.is_some() || query.collapse.is_some()) {
            results.all_docs = Some(index.select(&Filter::default()));
        }
        results
    }

    /// Whether the query is a plain nearest-neighbor search. A query whose filter allows only a few images is not,
    /// because these are scored faster without a vector index.
    fn is_plain_search(&self, query: &GroupQuery) -> bool {
        let mut kinds = query.retrievers.iter().map(|retriever| &retriever.kind);
        let allowed = self.scope.allowed.as_ref();
        kinds.any(|kind| matches!(kind, Some(Kind::Knn(_))))
            && self.keywords.is_none()
            && self.boosts.is_none()
            && query.summaries.is_none()
            && allowed.is_none_or(|allowed| allowed.len() > MAX_DIRECTLY_SCORED.max(query.limit as usize))
    }

    /// Returns the allow list of `scope`, or else all documents. A plain search without collapsing may get `None`.
    pub(super) fn allow_list<'a>(&'a self, scope: &'a SearchScope) -> Option<&'a Selection> {
        scope.allowed.as_ref().or(self.all_docs.as_ref())
    }

    /// Returns the score that a condition or keyword retriever gives to a document.
    pub(super) fn score(&self, retriever: usize, doc: DocId) -> Option<f32> {
        match &self.keywords {
            Some(keywords) if keywords.retriever == retriever => keywords.scores.get(doc),
            _ => self.conditions.get(&retriever)?.contains(doc).then_some(1.0),
        }
    }

    pub(super) fn keyword_score(&self, doc: DocId) -> Option<f32> {
        self.keywords.as_ref().and_then(|keywords| keywords.scores.get(doc))
    }

    /// Returns the sum of a document's boosts.
    pub(super) fn boost(&self, doc: DocId) -> f32 {
        self.boosts.as_ref().map_or(0.0, |boosts| boosts.total(doc))
    }

    /// Returns an upper bound on [`Self::boost`].
    pub(super) fn max_boost(&self) -> f32 {
        self.boosts.as_ref().map_or(0.0, |boosts| *boosts.bounds().end())
    }
}

/// Evaluates the filter, the required keywords and the exclusions of a query, except for its excluded IDs. Each step
/// only examines the images that the earlier ones have left.
fn select_scope(evaluator: FilterEvaluator, query: &GroupQuery, expiry: Option<&Expiry>) -> SearchScope {
    let index = evaluator.index;
    let filter = query.filter.as_ref();
    let mut allowed = filter.map(|filter| evaluator.select_ignoring_expiry_and_slots(filter));
    if let Some(terms) = &query.required_keywords {
        allowed = Some(index.select_all_terms(terms, allowed.as_ref()));
    }

    let excluded_keywords = query.excluded_keywords.iter();
    let exclusions: Vec<_> = query
        .excluded
        .iter()
        .map(|filter| evaluator.select_within(filter, allowed.as_ref()))
        .chain(excluded_keywords.map(|terms| index.select_any_term(terms, allowed.as_ref())))
        .chain(evaluator.select_expired(expiry, allowed.as_ref()))
        .collect();
    let mut scope = SearchScope {
        allowed,
        max_ties: query.max_ties,
        ..SearchScope::default()
    };

    if scope.allowed.is_none() && exclusions.iter().map(Selection::len).sum::<usize>() <= MAX_DENY_LIST_LEN {
        scope.excluded_docs.extend(exclusions.iter().flat_map(Selection::keys));
    } else {
        let allowed = scope.allowed.get_or_insert_with(|| index.select(&Filter::default()));
        for selection in &exclusions {
            allowed.remove_all(selection);
        }
    }
    scope
}

/// Returns the attributes that a query reads for each summary.
fn summary_attributes(query: &GroupQuery) -> Vec<&str> {
    let Some(summaries) = &query.summaries else {
        return Vec::new();
    };
    let collapse_attribute = query.collapse.as_ref().map(|collapse| &collapse.attribute);
    let attributes = summaries.attributes.iter().chain(collapse_attribute);
    attributes.map(String::as_str).collect()
}
