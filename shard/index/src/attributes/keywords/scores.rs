//! The result of a keyword query.

use std::ops::RangeBounds;

use roaring::RoaringBitmap;

use crate::attributes::keys::Keys;
use crate::attributes::{AttributeIndex, RowBatch, Selection};

/// A lookup searches the matches among at least this many consecutive rows.
const MIN_BUCKET_ROWS: usize = if cfg!(test) { 4 } else { 256 };
/// If less than `1 / SPARSE_DIVISOR` of all rows match, a dense bitset costs more than it saves.
const SPARSE_DIVISOR: usize = 512;

/// A snapshot of the records that match a keyword query, with their scores. Like a [`Selection`], it holds no lock.
#[derive(Clone)]
pub struct KeywordScores {
    /// The matching rows in ascending order, with their scores.
    scores: Vec<(u32, f32)>,
    /// The position in `scores` at which each bucket of rows begins, followed by the number of matches.
    bucket_starts: Vec<u32>,
    /// The binary logarithm of the number of rows in a bucket. Buckets do not outnumber the matches.
    bucket_bits: u32,
    keys: Keys,
    /// Identifies the numbering of the rows.
    generation: u64,
}

impl KeywordScores {
    /// `scores` must be in ascending order of row.
    pub(super) fn new(index: &AttributeIndex, scores: Vec<(u32, f32)>) -> Self {
        let bucket_rows = MIN_BUCKET_ROWS
            .max(index.keys.len() / scores.len().max(1))
            .next_power_of_two();
        let bucket_bits = bucket_rows.ilog2();
        let mut bucket_starts = vec![0; index.keys.len().div_ceil(bucket_rows) + 1];
        for (end, (row, _)) in (1..).zip(&scores) {
            bucket_starts[(*row as usize >> bucket_bits) + 1] = end;
        }
        // An empty bucket ends where it begins.
        for bucket in 1..bucket_starts.len() {
            bucket_starts[bucket] = bucket_starts[bucket].max(bucket_starts[bucket - 1]);
        }
        Self {
            scores,
            bucket_starts,
            bucket_bits,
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
        let &[start, end] = self
            .bucket_starts
            .get(row as usize >> self.bucket_bits..)?
            .first_chunk()?;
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
        let rows = if self.len() * SPARSE_DIVISOR < self.keys.len() {
            let matches = self.scores.iter().filter(|(_, score)| range.contains(score));
            matches.map(|(row, _)| *row).collect()
        } else {
            // Setting bits without branching is several times faster than appending to a Roaring bitmap.
            let mut bits = vec![0u8; self.scores.last().map_or(0, |(row, _)| *row as usize / 8 + 1)];
            for (row, score) in &self.scores {
                bits[*row as usize / 8] |= u8::from(range.contains(score)) << (row % 8);
            }
            RoaringBitmap::from_lsb0_bytes(0, &bits)
        };
        Selection {
            rows,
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
