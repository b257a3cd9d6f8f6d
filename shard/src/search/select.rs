//! Evaluates all filters of a query at the moment of its snapshot.

use std::collections::{BTreeMap, HashSet};

use omma_index::attributes::Selection;
use omma_proto::internal::v1::retriever::Kind;
use omma_proto::internal::v1::{GroupQuery, Retriever};
use omma_proto::v1::Filter;

use crate::images::{Expiry, Scope, Selecting};

/// Up to so many excluded images are skipped among the candidates. More become a filter.
const MAX_SKIPPED: usize = 64;

/// The documents that the filters of a query select.
pub(super) struct Selected {
    /// Those that can be hits.
    pub(super) scope: Scope,
    /// The same as a selection, if the query needs one although it has no filter. It may have skipped ones.
    all: Option<Selection>,
    /// Those that satisfy the conditions of retrievers, by their positions.
    pub(super) conditions: BTreeMap<usize, Selection>,
}

impl Selected {
    pub(super) fn of(now: Selecting, query: &GroupQuery, expiry: Option<&Expiry>) -> Self {
        let condition = |(at, retriever): (usize, &Retriever)| match &retriever.kind {
            Some(Kind::Condition(filter)) => Some((at, now.index.select(filter))),
            _ => None,
        };
        let conditions: BTreeMap<_, _> = query.retrievers.iter().enumerate().filter_map(condition).collect();
        let excluded = Vec::from_iter(
            query.excluded.iter().filter_map(|filter| now.index.select_any(filter)).chain(now.expired(expiry)),
        );
        let everything = || now.index.select(&Filter::default());
        let mut scope = Scope {
            allowed: query.filter.as_ref().map(|filter| now.satisfying(filter)),
            skipped: HashSet::new(),
            max_ties: query.max_ties,
        };
        if scope.allowed.is_none() && excluded.iter().map(Selection::len).sum::<usize>() <= MAX_SKIPPED {
            scope.skipped.extend(excluded.iter().flat_map(Selection::keys));
        } else {
            let allowed = scope.allowed.get_or_insert_with(everything);
            excluded.iter().for_each(|excluded| allowed.remove_all(excluded));
        }
        let all = (scope.allowed.is_none() && query.collapse.is_some()).then(everything);
        Self { scope, all, conditions }
    }

    /// The scope as a filter, which can be narrowed. Only for a query that collapses its hits.
    pub(super) fn narrowable(&self) -> Scope {
        Scope {
            allowed: self.scope.allowed.clone().or_else(|| self.all.clone()),
            skipped: self.scope.skipped.clone(),
            ..self.scope
        }
    }

    /// The part of `scope` that satisfies the condition of a retriever.
    pub(super) fn within(&self, scope: &Scope, retriever: usize) -> Option<Scope> {
        let satisfying = self.conditions.get(&retriever)?;
        let allowed =
            scope.allowed.as_ref().map_or_else(|| satisfying.clone(), |allowed| allowed.intersection(satisfying));
        Some(Scope { allowed: Some(allowed), skipped: scope.skipped.clone(), ..*scope })
    }
}
