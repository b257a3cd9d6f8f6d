//! Keeps long videos from crowding other videos and photos out of a search for moments.
//!
//! The frames of one video can fill a whole result set, and then merge into a single hit. The query is therefore
//! repeated with a limit on the frames of each video. That retrieval only adds to the first one, because the limit
//! would split the best moments.

use std::collections::{HashMap, HashSet};

use omma_common::error::ApiError;
use omma_common::frames::VIDEO;
use omma_common::ids::video_of;
use omma_proto_internal::v1::{Collapse, GroupHit};

use crate::search::Plan;
use crate::search::ranker::Ranker;

/// The maximum number of frames per video in the second retrieval. A result set of the default size thus covers at
/// least 20 videos.
const MAX_FRAMES_PER_VIDEO: u32 = 50;

/// Appends the hits that long videos have displaced from `hits`, which is the full result set of `summary_plan`.
pub(super) async fn add_displaced_hits(
    ranker: &mut Ranker<'_>,
    mut summary_plan: Plan,
    hits: &mut Vec<GroupHit>,
) -> Result<(), ApiError> {
    if !is_crowded(hits) {
        return Ok(());
    }

    summary_plan.k = hits.len();
    summary_plan.query.collapse = Some(Collapse {
        attribute: VIDEO.to_owned(),
        max_hits: MAX_FRAMES_PER_VIDEO,
    });
    let mut displaced_hits = ranker.rank(&summary_plan).await?.hits;

    let known_ids: HashSet<&str> = hits.iter().map(|hit| hit.id.as_str()).collect();
    displaced_hits.retain(|hit| !known_ids.contains(hit.id.as_str()));
    for mut hit in displaced_hits {
        // Only the values of the query's own `group_by` belong in its page token.
        hit.collapse_fingerprints.clear();
        hits.push(hit);
    }
    Ok(())
}

fn is_crowded(hits: &[GroupHit]) -> bool {
    let mut frame_counts = HashMap::<&str, u32>::new();
    for video in hits.iter().filter_map(|hit| video_of(&hit.id)) {
        *frame_counts.entry(video).or_default() += 1;
    }
    frame_counts.values().any(|count| *count > MAX_FRAMES_PER_VIDEO)
}
