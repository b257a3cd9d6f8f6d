//! Executes one shard group's part of a search plan on a snapshot: evaluates the filters, runs the retrievers, and
//! returns the images with the highest fused scores. `coordinator/src/search` executes the rest of the plan.
//!
//! A *retriever* finds and scores images, for example by vector similarity or by keywords. The *fused* score of an
//! image combines the scores of all retrievers.

mod collapse;
mod retrieve;
mod select;

use bytes::Bytes;
use omma_common::ids::FieldId;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::plan;
use omma_common::slot::SlotSet;
use omma_common::words::score;
use omma_proto::internal::v1::{GroupHit, GroupHits, GroupQuery};

use self::retrieve::{Candidate, Search};
use self::select::FilterResults;
use crate::group::state_machine::StateError;
use crate::images::{Expiry, ImageState};

/// The parameters of a search that are not part of the query itself.
#[derive(Debug, Clone, Copy, Default)]
pub struct SearchOptions<'a> {
    /// The UID of the collection.
    pub uid: u64,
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
    let (snapshot, mut filters) = state.snapshot_and_select(options.uid, options.slots, |context| {
        FilterResults::evaluate(context, query, options.expiry)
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
            let candidates =
                search.top_candidates_above(&filters.scope, search.offset_plus_limit, options.min_score)?;
            search.next_page(candidates, query.limit)
        }
    };
    // A query can also ask for the best images of individual retrievers, regardless of their fused scores.
    let extra_candidates = search.per_retriever_hits(&mut candidates)?;

    let mut response_bytes = 0;
    let mut build_hit = |candidate: Candidate| -> Result<_, StateError> {
        let Candidate {
            doc,
            id,
            fused,
            scores,
            collapse_fingerprints,
        } = candidate;
        // If the keyword retriever matched this image, score the image again to find out which keywords matched.
        let keyword_match =
            match plan::find_keyword_retriever(query).filter(|(index, _)| filters.score(*index, doc).is_some()) {
                Some((_, words)) => score::score_image(words, &id, &snapshot.attributes(doc)?),
                None => None,
            };
        // The individual scores, keyed by the retriever's position, are reported only if there are several retrievers.
        let retriever_scores = (0..)
            .zip(scores)
            .filter(|_| query.retrievers.len() > 1)
            .filter_map(|(index, score)| Some((index, score?.value)));
        let hit = GroupHit {
            id,
            score: fused.value,
            r#box: fused.region,
            scores: retriever_scores.collect(),
            values: snapshot.values(doc, options.fields)?,
            collapse_fingerprints,
            matches: keyword_match.map(|(_, matches)| matches).unwrap_or_default(),
        };

        // Check the response size after each hit, to fail before up to a thousand large hits have been loaded.
        response_bytes += hit.values.values().map(Bytes::len).sum::<usize>();
        if response_bytes > MAX_MESSAGE_BYTES {
            Err(StateError::ResponseTooLarge)
        } else {
            Ok(hit)
        }
    };

    let hits = candidates.into_iter().map(&mut build_hit).collect::<Result<_, _>>()?;
    Ok(GroupHits {
        hits,
        extra_hits: extra_candidates.into_iter().map(build_hit).collect::<Result<_, _>>()?,
    })
}

#[cfg(test)]
mod tests;
