//! The result of a keyword query.

use std::ops::RangeBounds;

use roaring::RoaringBitmap;

use crate::AllowList;
use crate::attributes::Selection;
use crate::attributes::keys::Keys;

/// A snapshot of the records that match a keyword query, with their scores. Like a [`Selection`], it holds no lock.
#[derive(Clone)]
pub struct KeywordScores {
    /// The matching rows in ascending order, with their scores.
    pub(super) scores: Vec<(u32, f32)>,
    pub(super) keys: Keys,
    /// Identifies the numbering of the rows.
    pub(super) generation: u64,
}

impl KeywordScores {
    /// Returns the number of matching records.
    pub fn len(&self) -> usize {
        self.scores.len()
    }

    /// Whether no record matches.
    pub fn is_empty(&self) -> bool {
        self.scores.is_empty()
    }

    /// Returns the score of a record, or `None` if it does not match.
    pub fn get(&self, key: u64) -> Option<f32> {
        let row = self.keys.row_of(key)?;
        let position = self.scores.binary_search_by_key(&row, |(row, _)| *row).ok()?;
        Some(self.scores[position].1)
    }

    /// Iterates over the keys in ascending order, with their scores.
    pub fn iter(&self) -> impl Iterator<Item = (u64, f32)> {
        self.scores.iter().map(|(row, score)| (self.keys.key(*row), *score))
    }

    /// Returns the records whose scores are in `range`.
    pub fn select(&self, range: impl RangeBounds<f32>) -> Selection {
        // Setting bits without branching is several times faster than appending to a Roaring bitmap.
        let mut bits = vec![0u8; self.scores.last().map_or(0, |(row, _)| *row as usize / 8 + 1)];
        for (row, score) in &self.scores {
            bits[*row as usize / 8] |= u8::from(range.contains(score)) << (row % 8);
        }
        Selection {
            rows: RoaringBitmap::from_lsb0_bytes(0, &bits),
            keys: self.keys.clone(),
            generation: self.generation,
        }
    }

    /// Returns the highest score in `range`.
    pub fn max_in(&self, range: impl RangeBounds<f32>) -> Option<f32> {
        let scores = self.scores.iter().map(|(_, score)| *score);
        scores.filter(|score| range.contains(score)).reduce(f32::max)
    }

    /// Returns the score at rank `n`, where 0 is the best, in linear time.
    pub fn nth_best(&self, n: usize) -> Option<f32> {
        let mut scores: Vec<f32> = self.scores.iter().map(|(_, score)| *score).collect();
        (n < scores.len()).then(|| *scores.select_nth_unstable_by(n, |a, b| b.total_cmp(a)).1)
    }

    /// Returns the scores of the records in `selection`, which may have been made at a different time.
    pub fn within(&self, selection: &Selection) -> Self {
        let is_selected = |(row, _): &(u32, f32)| {
            if selection.generation == self.generation {
                selection.rows.contains(*row)
            } else {
                selection.contains(self.keys.key(*row))
            }
        };
        Self {
            scores: self.scores.iter().copied().filter(is_selected).collect(),
            keys: self.keys.clone(),
            generation: self.generation,
        }
    }
}
