//! Builds an IVF segment.
//!
//! The exact vectors are streamed from the store, and are never all in memory. k-means is trained on a sample. A first
//! pass over all vectors assigns them to lists and computes the centroids, and a second pass encodes the residuals.

use std::ops::Range;

use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::centroids::Centroids;
use super::kmeans::{self, Assigner, BATCH_SIZE, ClusterMeans};
use super::projection::{MAX_PROJECTED_DIMENSION, Projection};
use super::rabitq::Codes;
use super::signatures::{Signatures, signature};
use super::source::BuildSource;
use super::tombstones::Tombstones;
use super::transform::Transform;
use super::{IvfSegment, ListId, PostingLists};
use crate::QuerySample;
use crate::matrix::Matrix;
use crate::task::Task;

/// The minimum mean length of the posting lists. With shorter lists, scoring the centroids would dominate a search.
const MIN_MEAN_LIST_LEN: usize = 64;
/// The size of the k-means training set, per list.
const TRAINING_VECTORS_PER_LIST: usize = 32;
/// The radius of a list is the power mean of its vectors' distances from the centroid, with this exponent. A high
/// exponent keeps many near-duplicates from hiding the few distant vectors that share their list.
const RADIUS_EXPONENT: i32 = 8;
/// The seed is fixed, so that the same vectors always give the same segment.
const SEED: u64 = 0x0069_7666;

impl IvfSegment {
    /// Builds a segment from the vectors of `source`. Returns `None` if `task` is stopped.
    pub(crate) fn build(source: &BuildSource, query_sample: Option<&QuerySample>, task: &mut Task) -> Option<Self> {
        let dimension = task.dimension();
        let count = source.keys.len();
        let queries = query_sample.map(|sample| &sample.training);
        let rng = &mut SmallRng::seed_from_u64(SEED);

        // Take the memory for the codes now, right after the caller has checked that it is free. Clustering can take
        // minutes, during which new writes could otherwise use it up.
        let mut codes = Codes::zeroed(dimension, count);

        let sampled_rows = sample_rows(count, pca_sample_size(count), rng);
        let vector_sample = source.read(sampled_rows.into_iter(), task)?;
        let mean_query = queries.map_or_else(|| vec![0.0; dimension], Matrix::mean_row);
        let transform = Transform::from_means(&vector_sample.mean_row(), &mean_query);

        let (assignments, means) = if list_count(count) > 1 {
            let projection = Projection::train(vector_sample, queries, list_count(count), rng, task)?;
            let kmeans_centroids = train_kmeans(source, &projection, rng, task)?;
            let assigner = Assigner::new(&kmeans_centroids, rng, task)?;
            let assign = |vectors: &Matrix| assigner.assign(&projection.apply(vectors.clone()));
            assign_to_lists(source, &assign, task)?
        } else {
            assign_to_lists(source, &|vectors| vec![0; vectors.row_count()], task)?
        };
        let centroids = Centroids::new(dimension, means.means().map(|mean| transform.apply(&mean)));
        drop(means);

        let lists = PostingLists::new(&assignments, centroids.len());
        let mut signatures = Vec::with_capacity(count);
        let mut distances = vec![0.0; count];
        for rows in batches(count) {
            for (vector, row) in source.read(rows.clone(), task)?.rows().zip(rows) {
                let vector = transform.apply(vector);
                let list = assignments[row];
                let position = lists.position_of_row[row];
                signatures.push((signature(&vector), list));
                distances[position as usize] = codes.encode(position, vector, &centroids.get(list.into()));
            }
        }

        let mut segment = Self {
            id: 0,
            sample_digest: query_sample.map(|sample| sample.digest),
            transform,
            radii: (0..centroids.len())
                .map(|list| lists.positions(list))
                .map(|positions| radius(&distances[positions.start as usize..positions.end as usize]))
                .collect(),
            centroids,
            lists,
            codes,
            signatures: Signatures::new(signatures),
            keys: source.keys.clone(),
            distinct_key_count: source.keys.chunk_by(u64::eq).count(),
            tombstones: Tombstones::new(count),
        };
        segment.id = segment.content_hash();
        Some(segment)
    }

    /// The approximate peak memory for building a segment of `count` vectors, including the result, in bytes.
    pub(crate) fn build_memory_bytes(dimension: usize, count: usize) -> usize {
        /// The key, list, distance and signature of each vector are temporarily held a second time.
        const TEMPORARY_BYTES_PER_VECTOR: usize = 24;

        let segment_bytes = count * Self::bytes_per_vector(dimension);
        // The training set is freed before the other temporary data is allocated.
        let training_values = list_count(count) * TRAINING_VECTORS_PER_LIST * dimension.min(MAX_PROJECTED_DIMENSION);
        let temporary_bytes = (training_values * size_of::<f32>()).max(count * TEMPORARY_BYTES_PER_VECTOR);
        let buffered_vectors = list_count(count) + 2 * count.min(BATCH_SIZE.max(pca_sample_size(count)));
        segment_bytes + temporary_bytes + buffered_vectors * dimension * size_of::<f32>()
    }
}

/// The number of lists for `count` vectors. 4√n balances the cost of scoring centroids and of scanning lists.
fn list_count(count: usize) -> usize {
    (4 * count.isqrt())
        .min(count / MIN_MEAN_LIST_LEN)
        .clamp(1, ListId::MAX.into())
}

/// The number of vectors from which the mean and the projection are estimated.
fn pca_sample_size(count: usize) -> usize {
    (count / 16).clamp(512, 8_192)
}

/// Draws up to `sample_size` distinct numbers below `count`. They are sorted, so that the store is read in order.
fn sample_rows(count: usize, sample_size: usize, rng: &mut SmallRng) -> Vec<usize> {
    let mut rows = rand::seq::index::sample(rng, count, sample_size.min(count)).into_vec();
    rows.sort_unstable();
    rows
}

fn batches(count: usize) -> impl Iterator<Item = Range<usize>> {
    (0..count)
        .step_by(BATCH_SIZE)
        .map(move |start| start..count.min(start + BATCH_SIZE))
}

/// Runs k-means on a projected sample of the vectors, and returns the centroids in the projected space.
fn train_kmeans(source: &BuildSource, projection: &Projection, rng: &mut SmallRng, task: &mut Task) -> Option<Matrix> {
    let list_count = list_count(source.keys.len());
    let rows = sample_rows(source.keys.len(), list_count * TRAINING_VECTORS_PER_LIST, rng);
    let mut points = Matrix::with_capacity(rows.len(), projection.output_dimension());
    for batch in rows.chunks(BATCH_SIZE) {
        let vectors = source.read(batch.iter().copied(), task)?;
        for point in projection.apply(vectors).rows() {
            points.push_row(point);
        }
    }
    kmeans::train(&points, list_count, rng, task)
}

/// Returns the list of each vector, and the means of the lists. `assign` returns the cluster of each vector in a batch.
/// Each cluster that is not empty becomes a list.
fn assign_to_lists(
    source: &BuildSource,
    assign: &dyn Fn(&Matrix) -> Vec<usize>,
    task: &mut Task,
) -> Option<(Vec<ListId>, ClusterMeans)> {
    let count = source.keys.len();
    let mut means = ClusterMeans::new(list_count(count), task.dimension());
    let mut clusters = Vec::with_capacity(count);
    for rows in batches(count) {
        let vectors = source.read(rows, task)?;
        let batch_clusters = assign(&vectors);
        means.add(&vectors, &batch_clusters);
        clusters.extend(batch_clusters);
    }

    let mut list_of_cluster = Vec::new();
    let mut next_list: ListId = 0;
    for size in &means.sizes {
        list_of_cluster.push(next_list);
        if *size > 0 {
            next_list += 1;
        }
    }
    let assignments = clusters.iter().map(|cluster| list_of_cluster[*cluster]).collect();
    Some((assignments, means))
}

/// The radius of a list whose vectors have these distances from its centroid. It is never zero.
pub(super) fn radius(distances: &[f32]) -> f32 {
    let len = distances.len().max(1) as f64;
    let powers = distances
        .iter()
        .map(|distance| f64::from(*distance).powi(RADIUS_EXPONENT));
    let power_mean = (powers.sum::<f64>() / len).powf(1.0 / f64::from(RADIUS_EXPONENT));
    (power_mean as f32).max(1e-4)
}
