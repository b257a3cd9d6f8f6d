//! The result of a keyword query.

use std::ops::RangeBounds;

use roaring::RoaringBitmap;

use crate::attributes::keys::Keys;
use crate::attributes::{AttributeIndex, RowBatch, Selection};

/// A lookup searches the matches among this many consecutive rows.
const BUCKET_ROWS: usize = if cfg!(test) { 4 } else { 256 };

/// A snapshot of the records that match a keyword query, with their scores. Like a [`Selection`], it holds no lock.
#[derive(Clone)]
pub struct KeywordScores {
    /// The matching rows in ascending order, with their scores.
    scores: Vec<(u32, f32)>,
    /// The position in `scores` at which each bucket of rows begins, followed by the number of matches.
    bucket_starts: Vec<u32>,
    keys: Keys,
    /// Identifies the numbering of the rows.
    generation: u64,
}

impl KeywordScores {
    /// `scores` must be in ascending order of row.
    pub(super) fn new(index: &AttributeIndex, scores: Vec<(u32, f32)>) -> Self {
        let mut bucket_starts = vec![0; index.keys.len().div_ceil(BUCKET_ROWS) + 1];
        for (end, (row, _)) in (1..).zip(&scores) {
            bucket_starts[*row as usize / BUCKET_ROWS + 1] = end;
        }
        // An empty bucket ends where it begins.
        for bucket in 1..bucket_starts.len() {
            bucket_starts[bucket] = bucket_starts[bucket].max(bucket_starts[bucket - 1]);
        }
        Self {
            scores,
            bucket_starts,
            keys: index.keys.clone(),
            generation: index.generation,
        }
    }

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
        self.score_of_row(self.keys.row_of(key)?)
    }

    /// Returns the score of each record in `batch`, or `None` if it does not match.
    pub fn get_batch(&self, batch: &RowBatch) -> Vec<Option<f32>> {
        batch.rows.iter().map(|row| self.score_of_row((*row)?)).collect()
    }

    fn score_of_row(&self, row: u32) -> Option<f32> {
        let &[start, end] = self.bucket_starts.get(row as usize / BUCKET_ROWS..)?.first_chunk()?;
        let bucket = &self.scores[start as usize..end as usize];
        let position = bucket.binary_search_by_key(&row, |(row, _)| *row).ok()?;
        Some(bucket[position].1)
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
}
