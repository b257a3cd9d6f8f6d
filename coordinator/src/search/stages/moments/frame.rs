//! A video frame among the hits of a search.

use omma_cluster::plan::summary;
use omma_common::error::ApiError;
use omma_common::frames::{END_SECOND, LIVE, PAGE};
use omma_common::ids::parse_frame_id;
use omma_proto::v1::attribute_value::Kind;
use omma_proto_internal::v1::GroupHit;

/// A moment continues across an interruption of up to this length, such as a blurred frame or a brief occlusion.
const MAX_GAP_SECONDS: f64 = 2.0;

#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Frame<'a> {
    /// The frame's position among the hits.
    pub(super) rank: usize,
    /// The score before boosting. Boosts reorder moments, but do not say what a frame shows.
    pub(super) score: f32,
    pub(super) video: &'a str,
    pub(super) second: f64,
    /// When the next frame replaces this one. Equal to `second` if that is unknown.
    pub(super) end_second: f64,
    /// The frame's position among the stored frames of its video.
    pub(super) number: Option<i64>,
    pub(super) is_live: bool,
}

impl<'a> Frame<'a> {
    /// The attributes with which a summary must begin. A frame may lack any of them.
    pub(super) const ATTRIBUTES: [&'static str; 3] = [END_SECOND, PAGE, LIVE];

    /// Returns `None` if the hit is not a frame. The video is taken from the ID and not from an attribute, so frames of
    /// different namespaces never share a moment.
    pub(super) fn from_summary(rank: usize, hit: &'a GroupHit) -> Result<Option<Self>, ApiError> {
        let Some((video, second)) = parse_frame_id(&hit.id) else {
            return Ok(None);
        };
        let [end_second, page, live] = std::array::from_fn(|column| summary::value(hit, column));
        Ok(Some(Self {
            rank,
            score: hit.score - hit.boost,
            video,
            second,
            end_second: to_number(end_second?.kind).map_or(second, |end| end.max(second)),
            number: to_number(page?.kind).map(|page| page as i64),
            is_live: live?.kind == Some(Kind::BoolValue(true)),
        }))
    }

    /// Whether the two frames can follow each other in a moment. Consecutive frames can, however far apart they are,
    /// because no frames are stored while a scene is still.
    pub(super) fn is_neighbor_of(&self, other: &Self) -> bool {
        let are_consecutive = self.number.zip(other.number).is_some_and(|(a, b)| a.abs_diff(b) == 1);
        let gap = self.second.max(other.second) - self.end_second.min(other.end_second);
        // Times are in tenths of a second, which floats do not represent exactly.
        let rounded_gap = (gap * 10.0).round() / 10.0;
        self.video == other.video && (are_consecutive || rounded_gap <= MAX_GAP_SECONDS)
    }
}

fn to_number(value: Option<Kind>) -> Option<f64> {
    match value? {
        Kind::FloatValue(number) => Some(number),
        Kind::IntegerValue(number) => Some(number as f64),
        _ => None,
    }
}
