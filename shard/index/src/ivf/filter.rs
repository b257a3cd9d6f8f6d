//! Pre-filtering: converts a filter into a bitmap in posting list order, so that a scan can skip rejected vectors.

use std::ops::Range;

use super::IvfSegment;
use crate::AllowList;
use crate::segment::Segment;

/// One bit for each position in a segment's concatenated posting lists, which is set if the vector passes the filter.
pub(super) struct PositionBitmap(Vec<u64>);

impl PositionBitmap {
    /// Takes time in proportion to the number of allowed keys.
    pub(super) fn new(segment: &IvfSegment, allowed: &dyn AllowList) -> Self {
        let mut words = vec![0; segment.len().div_ceil(64)];
        for row in segment.allowed_rows(allowed) {
            let position = segment.lists.position_of_row[row as usize];
            words[position as usize / 64] |= 1 << (position % 64);
        }
        Self(words)
    }

    /// Appends the allowed positions within `range` to `positions`.
    pub(super) fn append_allowed(&self, range: Range<u32>, positions: &mut Vec<u32>) {
        for word_index in range.start / 64..range.end.div_ceil(64) {
            let mut word = self.0[word_index as usize];
            while word != 0 {
                let position = word_index * 64 + word.trailing_zeros();
                if range.contains(&position) {
                    positions.push(position);
                }
                // Clear the lowest set bit.
                word &= word - 1;
            }
        }
    }
}
