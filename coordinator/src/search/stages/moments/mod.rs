//! Merges neighboring video frames into *moments*. The best frame of a moment remains a hit, and the others are
//! dropped.
//!
//! The frames of a video are spread over all shard groups, and a moment may have more frames than a page has hits. The
//! stage therefore runs on the summaries of a whole result set. Every page forms the same moments again, and skips
//! those of earlier pages, so a page token lists one frame for each moment.
//!
//! The stage reads nothing but the query's own hits, so the query's filter applies to every frame of a moment.

mod frame;
mod segments;

use std::collections::HashSet;

use omma_cluster::plan::previous_pages::PreviousPageIds;
use omma_cluster::plan::{Collapser, summary, value_fingerprints};
use omma_common::error::ApiError;
use omma_common::ids::video_of;
use omma_proto_internal::v1::{Collapse, GroupHit, GroupQuery};

use self::frame::Frame;
use crate::context::Context;
use crate::search::plan::Ranking;

/// How far a frame may score below the best frame of its moment, as a fraction of the model's score span.
const RELATIVE_TOLERANCE: f32 = 0.5;

/// Whether any hit is a video frame.
pub(in crate::search) fn has_frames(hits: &[GroupHit]) -> bool {
    hits.iter().any(|hit| video_of(&hit.id).is_some())
}

/// The stage that implements `Query.moments`.
#[derive(Debug, Clone, Copy)]
pub(in crate::search) struct MergeMoments {
    /// How far a frame may score below the best frame of its moment.
    tolerance: f32,
}

impl MergeMoments {
    /// `score_span` is the distance between the scores of unrelated images and the match threshold.
    pub(in crate::search) fn new(score_span: f32) -> Self {
        Self {
            tolerance: RELATIVE_TOLERANCE * score_span,
        }
    }

    /// Changes a query for `hit_count` summaries, so that it returns the input of [`Self::run`]. Each summary begins
    /// with the values of [`Frame::ATTRIBUTES`], followed by the attribute to collapse by, if there is one.
    pub(in crate::search) fn request_frames(query: &mut GroupQuery, hit_count: usize) {
        let mut attributes = Vec::from(Frame::ATTRIBUTES.map(str::to_owned));
        // Collapsing frames would split their moments, so the moments are collapsed instead.
        if let Some(collapse) = query.collapse.take() {
            attributes.push(collapse.attribute);
        }

        let summaries = query.summaries.get_or_insert_default();
        attributes.append(&mut summaries.attributes);
        summaries.attributes = attributes;
        // Estimated scores differ between replicas, and would give each page different moments.
        summaries.exact_hits = hit_count as u32;
    }

    /// Replaces the frames in `ranking` with the moments that no earlier page of `query` has returned.
    ///
    /// # Errors
    /// Fails if a summary is malformed, or if no blocking thread becomes available before the request's deadline.
    pub(in crate::search) async fn run(
        self,
        context: &Context,
        query: &GroupQuery,
        mut ranking: Ranking,
    ) -> Result<Ranking, ApiError> {
        let collapse = query.collapse.clone();
        let previous_pages = query.previous_pages.clone();
        let merge = move || {
            let repeated_ids = self.merge(&mut ranking, &PreviousPageIds::new(previous_pages.as_ref()))?;
            if let Some(collapse) = collapse {
                collapse_hits(&mut ranking.hits, &collapse)?;
            }
            ranking.hits.retain(|hit| !repeated_ids.contains(&hit.id));
            Ok(ranking)
        };
        context.run_blocking(merge).await?
    }

    /// Returns a function that merges a subset of `hits`, given as their positions, as if there were no other hits. It
    /// removes the frames that are not the best of their moments.
    pub(in crate::search) fn for_subsets(self, hits: &[GroupHit]) -> Result<impl Fn(&mut Vec<usize>), ApiError> {
        let frames = hits
            .iter()
            .enumerate()
            .map(|(rank, hit)| Frame::from_summary(rank, hit));
        let frames = frames.collect::<Result<Vec<_>, _>>()?;
        Ok(move |ranks: &mut Vec<usize>| {
            let subset = ranks.iter().filter_map(|rank| frames[*rank]).collect();
            let segments = segments::split(subset, self.tolerance);
            let best_ranks: HashSet<usize> = segments.iter().map(|segment| segment.best.rank).collect();
            ranks.retain(|rank| frames[*rank].is_none() || best_ranks.contains(rank));
        })
    }

    /// Keeps only the best frame of each moment. Returns the IDs of the best frames whose moments an earlier page has
    /// returned. Any frame in `previous_ids` counts, because a write may have changed a moment's best frame.
    fn merge(self, ranking: &mut Ranking, previous_ids: &PreviousPageIds) -> Result<HashSet<String>, ApiError> {
        let mut frames = Vec::new();
        for (rank, hit) in ranking.hits.iter().enumerate() {
            frames.extend(Frame::from_summary(rank, hit)?);
        }

        let mut repeated_ids = HashSet::new();
        for segment in segments::split(frames, self.tolerance) {
            let id_of = |frame: &Frame<'_>| &ranking.hits[frame.rank].id;
            let best_id = id_of(&segment.best).clone();
            if segment.frames.iter().any(|frame| previous_ids.contains(id_of(frame))) {
                repeated_ids.insert(best_id.clone());
            }
            ranking.moments.insert(best_id, segment.to_moment());
        }

        let Ranking { hits, moments, .. } = ranking;
        hits.retain(|hit| video_of(&hit.id).is_none() || moments.contains_key(&hit.id));
        Ok(repeated_ids)
    }
}

/// Limits the hits for each value of an attribute, as the shard groups do for other searches.
fn collapse_hits(hits: &mut Vec<GroupHit>, collapse: &Collapse) -> Result<(), ApiError> {
    for hit in hits.iter_mut() {
        let value = summary::value(hit, Frame::ATTRIBUTES.len())?;
        hit.collapse_fingerprints = value_fingerprints(Some(&value));
    }
    let mut collapser = Collapser::new(collapse.max_hits as usize);
    hits.retain(|hit| collapser.try_admit(&hit.collapse_fingerprints));
    Ok(())
}
