//! Executes one shard group's part of a search plan on a snapshot: evaluates the filters, runs the retrievers, and
//! returns the images with the highest fused scores. `coordinator/src/search` executes the rest of the plan.
//!
//! A *retriever* finds and scores images, for example by vector similarity or by keywords. The *fused* score of an
//! image combines the scores of all retrievers. A *summary* is a lightweight hit for totals, facets and sorting, whose
//! score may be an estimate.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `select` | Evaluates filters, keywords and boosts on the attribute index |
//! | `retrieve` | Chooses one of the next three algorithms, and computes exact scores |
//! | `nearest` | Ranks by vector similarity alone |
//! | `in_memory` | Ranks without vectors |
//! | `hybrid` | Ranks by vector similarity plus keywords and boosts |
//! | `collapse` | Limits the hits for each value of an attribute |
//! | `hits`, `profile` | Build the response |

mod collapse;
mod hits;
mod hybrid;
mod in_memory;
mod nearest;
mod profile;
mod retrieve;
mod select;

use omma_cluster::slot::SlotSet;
use omma_cluster::uid::CollectionUid;
use omma_common::ids::FieldId;
use omma_common::telemetry;
use omma_proto_internal::v1::{GroupHits, GroupQuery};
use tracing::Span;
use tracing::field::Empty;

use self::hits::HitBuilder;
use self::profile::Profile;
use self::retrieve::{Goal, Search};
use self::select::FilterResults;
use crate::error::StateError;
use crate::images::{Expiry, ImageState};
use crate::metrics::{COMPARED_VECTORS, RESCORED_IMAGES};

/// The parameters of a search that are not part of the query itself.
#[derive(Debug, Clone, Copy, Default)]
pub struct SearchOptions<'a> {
    /// The collection to search.
    pub uid: CollectionUid,
    /// Restricts the search to the images in these hash slots. The caller searches the other slots in other shard
    /// groups. `None` means all slots that this group serves.
    pub slots: Option<&'a SlotSet>,
    /// Excludes expired images.
    pub expiry: Option<&'a Expiry>,
    /// The fields whose values are returned with each hit.
    pub fields: &'a [FieldId],
    /// Hits below this score may be omitted, because other groups already have enough better ones. Ignored if the query
    /// collapses its hits, that is, limits the number of hits for each value of an attribute.
    pub min_score: Option<f32>,
}

/// Returns the hits of a query. The query's embeddings must have unit length. A collection that has never been written
/// to has no hits.
///
/// # Errors
/// Fails if the group does not serve all requested slots, if the collection or one of the fields has been dropped, or
/// if the hits exceed the maximum message size.
pub fn execute(state: &ImageState, options: SearchOptions, query: &GroupQuery) -> Result<GroupHits, StateError> {
    let span = telemetry::child_span_if_traced(|| query_span(query)).entered();
    let mut profile = Profile::new(query);
    let (snapshot, mut filters) = state.snapshot_and_select(options.uid, options.slots, |context| {
        FilterResults::evaluate(context, query, options.expiry, &mut profile)
    })?;
    for (index, id) in query.excluded_ids.iter().enumerate() {
        let doc = snapshot.find_doc_id(id)?;
        // `doc` is `None` if the image is not in this shard group, in which case there is nothing to exclude.
        filters.scope.excluded_docs.extend(doc);
        // With `treat_as_unseen`, the first excluded ID names the stored image that serves as the query. The search
        // then behaves as if that image had never been indexed.
        if query.treat_as_unseen && index == 0 {
            filters.scope.unseen_doc = doc;
        }
    }

    let search = Search::new(&snapshot, query, &filters);
    let mut candidates = match &query.collapse {
        Some(collapse) => search.collapsed_hits(collapse)?,
        None => {
            let goal = Goal {
                min_score: options.min_score,
                ..search.goal(search.offset_plus_limit)
            };
            search.next_page(search.top_candidates(&filters.scope, goal)?, query.limit)
        }
    };
    // A query can also ask for the best images of individual retrievers, regardless of their fused scores.
    let mut extra_candidates = search.per_retriever_hits(&mut candidates)?;

    span.record("candidates", (candidates.len() + extra_candidates.len()) as i64);
    record_retrieval(&search, &mut profile, &span);

    if let Some(summaries) = &query.summaries {
        let top_candidates = candidates.iter().take(summaries.full_hits as usize);
        extra_candidates.extend(top_candidates.filter(|candidate| !candidate.is_estimate()).cloned());
    }
    let mut builder = HitBuilder::new(&search, options.fields);
    let hits = match &query.summaries {
        Some(summaries) => builder.build_summaries(candidates, &summaries.attributes)?,
        None => builder.build_hits(candidates)?,
    };
    let extra_hits = builder.build_hits(extra_candidates)?;
    profile.finish_step("build_hits", &[("hits", hits.len() + extra_hits.len())]);
    Ok(GroupHits {
        hits,
        extra_hits,
        steps: profile.into_steps(),
    })
}

/// Creates the span of one query. Its numbers are signed, because unsigned ones would be exported as strings.
fn query_span(query: &GroupQuery) -> Span {
    tracing::debug_span!(
        "query",
        k = i64::from(query.limit),
        filtered = query.filter.is_some(),
        plan = Empty,
        exact = Empty,
        candidates = Empty,
        compared_vectors = Empty,
        rescored_images = Empty,
    )
}

/// Adds the work of a query's vector searches to its profile, to its span and to the metrics.
fn record_retrieval(search: &Search, profile: &mut Profile, span: &Span) {
    let work = search.snapshot.search_work();
    let counters = [
        ("compared_vectors", work.compared_vectors),
        ("rescored_images", work.rescored_keys),
    ];
    profile.finish_step("retrieve", &counters);

    span.record("plan", search.algorithm().name());
    span.record("exact", search.is_exact());
    for (name, count) in counters {
        span.record(name, count as i64);
    }

    // Exact searches would dominate the counts.
    if !search.is_exact() {
        COMPARED_VECTORS.add(work.compared_vectors as u64);
        RESCORED_IMAGES.add(work.rescored_keys as u64);
    }
}

#[cfg(test)]
mod tests;
