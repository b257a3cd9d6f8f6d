//! What coordinators and shard nodes share of a search: see `GroupQuery` in the internal protocol. Pure.

mod collapse;
pub mod fusion;
pub mod shown;

use std::cmp::Ordering;

use bytes::Bytes;
pub use collapse::{Collapser, value_fingerprints};
use omma_proto::internal::v1::retriever::Kind;
use omma_proto::internal::v1::{Fusion, GroupHit, GroupQuery, Knn, Retriever, Signal, Words};
use omma_proto::v1::Filter;

use crate::ids::FieldId;
use crate::topk::rank;

/// The retriever of the nearest images by a field. `embedding` is packed.
pub fn knn(field_id: FieldId, embedding: Bytes) -> Retriever {
    Retriever {
        kind: Some(Kind::Knn(Knn { field_id, embedding })),
        own_hits: 0,
    }
}

/// The retriever of the images that satisfy a filter.
pub fn condition(filter: Filter) -> Retriever {
    Retriever {
        kind: Some(Kind::Condition(filter)),
        own_hits: 0,
    }
}

/// The retriever of the images whose texts have some words.
pub fn words(words: Words) -> Retriever {
    Retriever {
        kind: Some(Kind::Words(words)),
        own_hits: 0,
    }
}

/// The words that a query looks for in texts, and the position of their retriever.
pub fn words_of(query: &GroupQuery) -> Option<(usize, &Words)> {
    query
        .retrievers
        .iter()
        .enumerate()
        .find_map(|(at, retriever)| match &retriever.kind {
            Some(Kind::Words(words)) => Some((at, words)),
            _ => None,
        })
}

/// The query for the `limit` best images of one retriever.
pub fn single(retriever: Retriever, limit: usize) -> GroupQuery {
    let signal = Signal {
        weight: 1.0,
        baseline: 0.0,
        inputs: vec![fusion::whole(0)],
    };
    let fusion = Some(Fusion {
        signals: vec![signal],
        ..Fusion::default()
    });
    GroupQuery {
        retrievers: vec![retriever],
        fusion,
        limit: limit as u32,
        ..GroupQuery::default()
    }
}

/// The order of hits: by score, then by id.
pub fn by_rank(a: &GroupHit, b: &GroupHit) -> Ordering {
    rank(a.score, &a.id, b.score, &b.id)
}

/// The `limit` best of the hits of several shard groups, the best first.
pub fn merge(mut hits: Vec<GroupHit>, limit: usize) -> Vec<GroupHit> {
    if limit < hits.len() {
        // Only the best need to be sorted.
        hits.select_nth_unstable_by(limit, by_rank);
        hits.truncate(limit);
    }
    hits.sort_unstable_by(by_rank);
    hits
}
