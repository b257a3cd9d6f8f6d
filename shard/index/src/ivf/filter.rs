//! Pre-filtering: converts a filter into a bitmap in posting list order, so that a scan can skip rejected vectors.

use super::IvfSegment;
use super::bit_planes::LaneMask;
use crate::AllowList;
use crate::segment::Segment;
use crate::simd::fast_scan::BLOCK_SIZE;

/// One bit for each position in a segment's concatenated posting lists, which is set if the vector passes the filter.
pub(super) struct PositionBitmap(Vec<LaneMask>);

impl PositionBitmap {
    /// Takes time in proportion to the number of allowed keys.
    pub(super) fn new(segment: &IvfSegment, allowed: &dyn AllowList) -> Self {
        let mut masks = vec![0; segment.len().div_ceil(BLOCK_SIZE)];
        for row in segment.allowed_rows(allowed) {
            let position = segment.lists.position_of_row[row as usize] as usize;
            masks[position / BLOCK_SIZE] |= 1 << (position % BLOCK_SIZE);
        }
        Self(masks)
    }

    /// The vectors of `block` that pass the filter.
    pub(super) fn allowed_lanes(&self, block: usize) -> LaneMask {
        self.0[block]
    }
}
