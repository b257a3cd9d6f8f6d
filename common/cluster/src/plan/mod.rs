//! The search plan logic that coordinators and shard nodes share.
//!
//! The coordinator sends a [`GroupQuery`] to each shard group (the replicas of one shard), and merges the returned
//! [`GroupHit`]s. The query's *retrievers* find and score images. Its *fusion* computes the final score as a weighted
//! sum of *signals*, each of which is the best score of one or more retrievers.

pub mod boosts;
mod collapse;
pub mod fusion;
pub mod previous_pages;
pub mod summary;

use std::cmp::Ordering;

use bytes::Bytes;

pub use collapse::{Collapser, value_fingerprints};
use omma_proto::v1::Filter;
use omma_proto_internal::v1::retriever::Kind;
use omma_proto_internal::v1::{Fusion, GroupHit, GroupQuery, KeywordQuery, Knn, Retriever, Signal};

use omma_common::ids::FieldId;
use omma_common::topk::compare_by_rank;

/// Returns a nearest-neighbor retriever on a field. `embedding` holds little-endian floats.
pub fn knn_retriever(field_id: FieldId, embedding: Bytes) -> Retriever {
    Retriever {
        kind: Some(Kind::Knn(Knn { field_id, embedding })),
        extra_hits: 0,
    }
}

/// Returns a retriever for the images that match `filter`.
pub fn filter_retriever(filter: Filter) -> Retriever {
    Retriever {
        kind: Some(Kind::Condition(filter)),
        extra_hits: 0,
    }
}

/// Returns a keyword retriever.
pub fn keyword_retriever(keywords: KeywordQuery) -> Retriever {
    Retriever {
        kind: Some(Kind::Keywords(keywords)),
        extra_hits: 0,
    }
}

/// Returns the index and the keywords of a query's keyword retriever, if it has one.
pub fn find_keyword_retriever(query: &GroupQuery) -> Option<(usize, &KeywordQuery)> {
    query
        .retrievers
        .iter()
        .enumerate()
        .find_map(|(index, retriever)| match &retriever.kind {
            Some(Kind::Keywords(keywords)) => Some((index, keywords)),
            _ => None,
        })
}

/// Returns a query for the top `limit` hits of a single retriever.
pub fn single_retriever_query(retriever: Retriever, limit: usize) -> GroupQuery {
    // A single signal with the weight 1 passes the retriever's scores through unchanged.
    let retriever_index = 0;
    let signal = Signal {
        weight: 1.0,
        // The score of an image that the retriever does not score.
        baseline: 0.0,
        inputs: vec![fusion::whole_image_input(retriever_index)],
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

/// Orders hits by descending score, and then by ID.
pub fn by_rank(a: &GroupHit, b: &GroupHit) -> Ordering {
    compare_by_rank(a.score, &a.id, b.score, &b.id)
}

/// Merges the hits of several shard groups, and returns the top `limit` in rank order.
pub fn merge(mut hits: Vec<GroupHit>, limit: usize) -> Vec<GroupHit> {
    if limit < hits.len() {
        // Only the top `limit` hits need to be sorted.
        hits.select_nth_unstable_by(limit, by_rank);
        hits.truncate(limit);
    }
    hits.sort_unstable_by(by_rank);
    hits
}
