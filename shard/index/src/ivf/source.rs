//! The input of an IVF build: the vectors of the segments that the new segment replaces.

use crate::matrix::Matrix;
use crate::segment::Segment;
use crate::task::Task;

/// A snapshot of the keys that have not been removed from some adjacent segments.
pub(crate) struct BuildSource<'a> {
    /// The key of each vector, in ascending order. Its index becomes the vector's row in the new segment.
    pub(super) keys: Vec<u64>,
    inputs: Vec<Input<'a>>,
}

struct Input<'a> {
    segment: &'a dyn Segment,
    /// The segment's number of removed vectors before the snapshot was taken.
    removed_count: usize,
}

impl<'a> BuildSource<'a> {
    /// `segments` must be in key order. No key may be inserted into them during this call.
    pub(crate) fn new(segments: impl IntoIterator<Item = &'a dyn Segment>) -> Self {
        let mut keys = Vec::new();
        let mut inputs = Vec::new();
        for segment in segments {
            let removed_count = segment.removed_count();
            let live_rows = (0..segment.len()).filter(|row| !segment.is_removed(*row));
            keys.extend(live_rows.map(|row| segment.key(row)));
            inputs.push(Input { segment, removed_count });
        }
        Self { keys, inputs }
    }

    /// Removes from `target` the keys that were removed from the input segments after the snapshot.
    pub(crate) fn replay_removals(&self, target: &dyn Segment) {
        for input in &self.inputs {
            for row in input.segment.rows_removed_since(input.removed_count) {
                target.remove(input.segment.key(row as usize));
            }
        }
    }

    /// Reads the exact vectors of `rows`, which are indices into `self.keys`.
    pub(super) fn read(&self, rows: impl ExactSizeIterator<Item = usize>, task: &mut Task) -> Option<Matrix> {
        task.yield_now()?;
        let mut vectors = Matrix::with_capacity(rows.len(), task.dimension());
        let mut current_key = None;
        let mut key_vectors = Vec::new();
        for row in rows {
            let key = self.keys[row];
            let index_in_key = self.keys[..row]
                .iter()
                .rev()
                .take_while(|earlier| **earlier == key)
                .count();
            if current_key != Some(key) {
                current_key = Some(key);
                key_vectors = task.read_vectors(key)?;
            }
            if index_in_key >= key_vectors.len() {
                // The key must stay searchable although the store lacks it. Either its write has not reached the store
                // yet, or it was deleted and searches on older snapshots of the store still need it.
                key_vectors = self.decode(key);
            }
            vectors.push_row(&key_vectors[index_in_key]);
        }
        Some(vectors)
    }

    /// Reconstructs the vectors of `key` from the input segment that has them.
    fn decode(&self, key: u64) -> Vec<Vec<f32>> {
        let segments = self.inputs.iter().map(|input| input.segment);
        segments
            .flat_map(|segment| segment.find(key).map(|row| segment.decode(row)))
            .collect()
    }
}
