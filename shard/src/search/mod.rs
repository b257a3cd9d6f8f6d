//! Answers a shard group's part of a search, on one snapshot: evaluates its filters once, runs its retrievers, and keeps the images
//! that the fusion scores best. `coordinator/src/search` has the rest of the plan.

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
use self::select::Selected;
use crate::group::state_machine::StateError;
use crate::images::{Expiry, ImageState};

/// What the queries of one request have in common.
#[derive(Debug, Clone, Copy, Default)]
pub struct Reading<'a> {
    /// The collection.
    pub uid: u64,
    /// Only images in these slots, as a part of a search of all slots; `None`: all slots that the group serves.
    pub slots: Option<&'a SlotSet>,
    /// The images to leave out because they have expired.
    pub expiry: Option<&'a Expiry>,
    /// The fields whose values the hits bring.
    pub fields: &'a [FieldId],
    /// Other groups have enough hits with this score, so that worse ones may be left out. Not for a query that collapses its hits.
    pub floor: Option<f32>,
}

/// The hits of a query; none if nothing was ever put into the collection. Its embeddings must have unit length.
///
/// # Errors
/// If the group does not serve all slots, if the collection or one of the fields is dropped, or if the hits are too large.
pub fn answer(state: &ImageState, reading: Reading, query: &GroupQuery) -> Result<GroupHits, StateError> {
    let (snapshot, mut selected) = state.snapshot_with(reading.uid, reading.slots, |now| {
        Selected::of(now, query, reading.expiry)
    })?;
    for (at, id) in query.excluded_ids.iter().enumerate() {
        let doc = snapshot.doc_of(id)?;
        selected.scope.skipped.extend(doc);
        if query.treat_as_unseen && at == 0 {
            selected.scope.left_out = doc;
        }
    }
    let search = Search::new(&snapshot, query, &selected);
    let mut best = match &query.collapse {
        Some(collapse) => search.collapsed(collapse)?,
        None => search.unshown(
            search.best_above(&selected.scope, search.limit, reading.floor)?,
            query.limit,
        ),
    };
    let own = search.own_hits(&mut best)?;
    let mut bytes = 0;
    let mut hit = |Candidate {
                       doc,
                       id,
                       fused,
                       scores,
                       collapsed_by,
                   }|
     -> Result<_, StateError> {
        let matched = match plan::words_of(query).filter(|(at, _)| selected.score(*at, doc).is_some()) {
            Some((_, words)) => score::of_image(words, &id, &snapshot.attributes(doc)?),
            None => None,
        };
        let known = (0..)
            .zip(scores)
            .filter(|_| query.retrievers.len() > 1)
            .filter_map(|(at, score)| Some((at, score?.value)));
        let hit = GroupHit {
            id,
            score: fused.value,
            r#box: fused.place,
            scores: known.collect(),
            values: snapshot.values(doc, reading.fields)?,
            collapsed_by,
            matches: matched.map(|(_, matches)| matches).unwrap_or_default(),
        };
        // Checked before the next image is read: there may be a thousand.
        bytes += hit.values.values().map(Bytes::len).sum::<usize>();
        if bytes > MAX_MESSAGE_BYTES {
            Err(StateError::TooLarge)
        } else {
            Ok(hit)
        }
    };
    let hits = best.into_iter().map(&mut hit).collect::<Result<_, _>>()?;
    Ok(GroupHits {
        hits,
        own_hits: own.into_iter().map(hit).collect::<Result<_, _>>()?,
    })
}

#[cfg(test)]
mod tests;
