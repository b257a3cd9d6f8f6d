//! Copies a segment to another replica without its removed vectors.
//!
//! A removed vector is more than its code: the centroid of its list is a mean that includes it, and in a short list is
//! nearly the vector itself. The sender therefore *redacts* each list that has a removed vector, and writes zeros for
//! its centroid and all its codes. The receiver encodes those lists again from its own store, without any clustering.

use std::io;

use roaring::RoaringBitmap;

use super::build::radius;
use super::centroids::Centroids;
use super::kmeans::{BATCH_SIZE, ClusterMeans};
use super::signatures::{Signatures, signature};
use super::{IvfSegment, ListId};
use crate::binary::Writer;
use crate::segment::Segment;
use crate::task::Task;

/// The parts of a segment that a redaction can replace, as they are serialized.
pub(super) struct ListContents<'a> {
    pub(super) centroids: &'a Centroids,
    pub(super) radii: &'a [f32],
    pub(super) signatures: &'a Signatures,
    /// The positions whose codes are written as zeros.
    pub(super) redacted_positions: &'a RoaringBitmap,
}

impl IvfSegment {
    /// Serializes the segment like [`IvfSegment::write`], but redacts the lists that contain any of `removed_rows`.
    pub(crate) fn write_redacted(&self, writer: &mut Writer, removed_rows: &[u32]) -> io::Result<()> {
        let is_redacted = self.mark_lists(removed_rows);
        if !is_redacted.contains(&true) {
            return self.write(writer);
        }

        let mut radii = self.radii.clone();
        let mut redacted_positions = RoaringBitmap::new();
        for list in (0..radii.len()).filter(|list| is_redacted[*list]) {
            radii[list] = radius(&[]);
            redacted_positions.insert_range(self.lists.positions(list));
        }
        let origin = vec![0.0; self.transform.dimension()];
        let kept_signatures = self
            .signatures
            .iter()
            .filter(|(_, list)| !is_redacted[usize::from(*list)]);

        let contents = ListContents {
            centroids: &self.replace_centroids(&is_redacted, |_| origin.clone()),
            radii: &radii,
            signatures: &Signatures::new(kept_signatures.collect()),
            redacted_positions: &redacted_positions,
        };
        self.write_with(writer, &contents)
    }

    /// Encodes the lists that [`IvfSegment::write_redacted`] has redacted. The same rows must be removed as in that
    /// call. Returns `None` if `task` is stopped, or if the store lacks a vector.
    pub(crate) fn encode_redacted_lists(&mut self, task: &mut Task) -> Option<()> {
        let is_redacted = self.mark_lists(&self.rows_removed_since(0));
        if !is_redacted.contains(&true) {
            return Some(());
        }
        let assignments = self.lists.assignments();
        let list_of = |row: usize| usize::from(assignments[row]);
        let rows: Vec<usize> = (0..self.len())
            .filter(|row| is_redacted[list_of(*row)] && !self.is_removed(*row))
            .collect();

        let mut means = ClusterMeans::new(is_redacted.len(), task.dimension());
        for_each_vector(&self.keys, &rows, task, |row, vector| {
            means.add_point(vector, list_of(row))
        })?;
        self.centroids = self.replace_centroids(&is_redacted, |list| means.mean(list));

        let mut signatures: Vec<(u32, ListId)> = self.signatures.iter().collect();
        let mut distances = vec![Vec::new(); is_redacted.len()];
        for_each_vector(&self.keys, &rows, task, |row, vector| {
            let vector = self.transform.apply(vector);
            let list = list_of(row);
            let position = self.lists.position_of_row[row];
            signatures.push((signature(&vector), assignments[row]));
            distances[list].push(self.codes.encode(position, vector, &self.centroids.get(list)));
        })?;

        for (list, distances) in distances.iter().enumerate().filter(|(list, _)| is_redacted[*list]) {
            self.radii[list] = radius(distances);
        }
        self.signatures = Signatures::new(signatures);
        self.id = self.content_hash();
        Some(())
    }

    /// Returns for each list whether it contains any of `rows`.
    fn mark_lists(&self, rows: &[u32]) -> Vec<bool> {
        let mut is_marked = vec![false; self.centroids.len()];
        for row in rows {
            is_marked[self.lists.list_at(self.lists.position_of_row[*row as usize])] = true;
        }
        is_marked
    }

    /// Returns the centroids, with `new_mean` for each list that `is_replaced`.
    fn replace_centroids(&self, is_replaced: &[bool], new_mean: impl Fn(usize) -> Vec<f32>) -> Centroids {
        let centroid = |list: usize| {
            if is_replaced[list] {
                self.transform.apply(&new_mean(list))
            } else {
                self.centroids.get(list)
            }
        };
        Centroids::new(self.transform.dimension(), (0..is_replaced.len()).map(centroid))
    }
}

/// Calls `visit` with each of the ascending `rows` and its exact vector. `keys` has the key of every row.
fn for_each_vector(keys: &[u64], rows: &[usize], task: &mut Task, mut visit: impl FnMut(usize, &[f32])) -> Option<()> {
    for batch in rows.chunks(BATCH_SIZE) {
        task.yield_now()?;
        for rows_of_key in batch.chunk_by(|a, b| keys[*a] == keys[*b]) {
            let key = keys[rows_of_key[0]];
            let first_row = keys.partition_point(|other| *other < key);
            let vectors = task.read_vectors(key)?;
            for row in rows_of_key {
                visit(*row, vectors.get(row - first_row)?);
            }
        }
    }
    Some(())
}
