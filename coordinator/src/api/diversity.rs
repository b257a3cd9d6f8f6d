//! Chooses hits that differ from each other, among more candidates.

use omma_common::error::ApiError;
use omma_common::limits::MAX_K;
use omma_proto::v1 as pb;

use super::{compute, get};
use crate::cluster_map::map::dimension;
use crate::router::GroupReader;
use crate::scatter::merge::EncodedQuery;

/// Candidates for each hit, and the fewest of all.
const CANDIDATES_PER_HIT: usize = 4;
const MIN_CANDIDATES: usize = 40;

/// The query for the candidates of `query`.
pub(super) fn widened(query: &EncodedQuery) -> EncodedQuery {
    let candidates = (CANDIDATES_PER_HIT * query.k).clamp(MIN_CANDIDATES, MAX_K as usize);
    EncodedQuery { k: if query.diversity > 0.0 { candidates.max(query.k) } else { query.k }, ..query.clone() }
}

/// Turns the hits of the [`widened`] query into those of `query`. They are compared by the first of its vectors.
pub(super) async fn choose(
    reader: GroupReader<'_>,
    query: &EncodedQuery,
    hits: &mut Vec<pb::Hit>,
) -> Result<(), ApiError> {
    let Some(name) = query.names.first().filter(|_| query.diversity > 0.0) else { return Ok(()) };
    let vector = reader.collection.vector("vectors", name)?;
    let mut known = get::embeddings(reader, vector, hits.iter().map(|hit| hit.id.clone()).collect()).await?;
    // A hit may lack this vector, or be gone by now. It is then like no other.
    let of = |hit: &pb::Hit| (hit.score, known.remove(&hit.id).unwrap_or_else(|| vec![0.0; dimension(vector)]));
    let ((scores, embeddings), k, diversity): ((Vec<_>, Vec<_>), _, _) =
        (hits.iter().map(of).unzip(), query.k, query.diversity);
    let chosen = compute(move || omma_learn::diverse(&scores, &embeddings, k, diversity)).await?;
    *hits = chosen.into_iter().map(|at| std::mem::take(&mut hits[at])).collect();
    Ok(())
}
