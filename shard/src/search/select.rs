//! Evaluates all filters of a query at the moment of its snapshot.

use std::collections::BTreeMap;

use omma_index::AllowList;
use omma_index::attributes::Selection;
use omma_proto::internal::v1::retriever::Kind;
use omma_proto::internal::v1::{GroupQuery, Retriever};
use omma_proto::v1::Filter;

use crate::images::{DocId, Expiry, Scope, Selecting};

/// Up to so many excluded images are skipped among the candidates. More become a filter.
const MAX_SKIPPED: usize = 64;

/// The documents that the filters of a query select.
pub(super) struct Selected {
    /// Those that can be hits.
    pub(super) scope: Scope,
    /// The same as a selection, if the query needs one although it has no filter. It may have skipped ones.
    all: Option<Selection>,
    /// Those that the retrievers of conditions and words find, by their positions: each tier with its score, the best first.
    tiers: BTreeMap<usize, Vec<(f32, Selection)>>,
}

impl Selected {
    pub(super) fn of(now: Selecting, query: &GroupQuery, expiry: Option<&Expiry>) -> Self {
        let tiers = |(at, retriever): (usize, &Retriever)| match &retriever.kind {
            Some(Kind::Condition(filter)) => Some((at, vec![(1.0, now.index.select(filter))])),
            Some(Kind::Words(words)) => Some((at, now.index.tiers(words))),
            _ => None,
        };
        let tiers = query.retrievers.iter().enumerate().filter_map(tiers).collect();
        let excluded = Vec::from_iter(
            query
                .excluded
                .iter()
                .filter_map(|filter| now.index.select_any(filter))
                .chain(now.expired(expiry)),
        );
        let everything = || now.index.select(&Filter::default());
        let mut scope = Scope {
            allowed: query.filter.as_ref().map(|filter| now.satisfying(filter)),
            max_ties: query.max_ties,
            ..Scope::default()
        };
        if scope.allowed.is_none() && excluded.iter().map(Selection::len).sum::<usize>() <= MAX_SKIPPED {
            scope.skipped.extend(excluded.iter().flat_map(Selection::keys));
        } else {
            let allowed = scope.allowed.get_or_insert_with(everything);
            excluded.iter().for_each(|excluded| allowed.remove_all(excluded));
        }
        let all = (scope.allowed.is_none() && query.collapse.is_some()).then(everything);
        Self { scope, all, tiers }
    }

    /// The scope as a filter, which can be narrowed. Only for a query that collapses its hits.
    pub(super) fn narrowable(&self) -> Scope {
        Scope {
            allowed: self.scope.allowed.clone().or_else(|| self.all.clone()),
            skipped: self.scope.skipped.clone(),
            ..self.scope
        }
    }

    /// The parts of `scope` to which a retriever of a condition or of words gives each score, the best first.
    pub(super) fn tiers<'a>(&'a self, scope: &'a Scope, retriever: usize) -> impl Iterator<Item = (f32, Scope)> + 'a {
        self.tiers
            .get(&retriever)
            .into_iter()
            .flatten()
            .filter_map(|(score, tier)| {
                let allowed = scope
                    .allowed
                    .as_ref()
                    .map_or_else(|| tier.clone(), |allowed| allowed.intersection(tier));
                (!allowed.is_empty()).then(|| {
                    (
                        *score,
                        Scope {
                            allowed: Some(allowed),
                            skipped: scope.skipped.clone(),
                            ..*scope
                        },
                    )
                })
            })
    }

    /// The score of a document by such a retriever.
    pub(super) fn score(&self, retriever: usize, doc: DocId) -> Option<f32> {
        self.tiers
            .get(&retriever)?
            .iter()
            .find(|(_, tier)| tier.contains(doc))
            .map(|(score, _)| *score)
    }
}
