//! k-means clustering with Lloyd's algorithm.
//!
//! Comparing each point with thousands of centroids would dominate the cost of indexing. Large sets of centroids are
//! therefore clustered into groups themselves, and a point is compared only with the centroids of its nearest groups.

use rand::rngs::SmallRng;

use crate::dot;
use crate::matrix::{Matrix, add_scaled};
use crate::task::Task;

const ITERATIONS: usize = 8;
/// The number of points that are assigned at a time.
pub(super) const BATCH_SIZE: usize = 2_048;
/// Up to this many centroids form a single group, so that the assignment is exact.
const MAX_UNGROUPED_CENTROIDS: usize = 512;
/// The number of groups that a point is compared with.
const PROBED_GROUPS: usize = 6;

/// Accumulates the mean of each cluster.
pub(super) struct ClusterMeans {
    sums: Matrix,
    pub(super) sizes: Vec<usize>,
}

impl ClusterMeans {
    pub(super) fn new(cluster_count: usize, dimension: usize) -> Self {
        Self {
            sums: Matrix::zeros(cluster_count, dimension),
            sizes: vec![0; cluster_count],
        }
    }

    /// Adds each of `points` to the corresponding element of `clusters`.
    pub(super) fn add(&mut self, points: &Matrix, clusters: &[usize]) {
        for (point, cluster) in points.rows().zip(clusters) {
            self.add_point(point, *cluster);
        }
    }

    pub(super) fn add_point(&mut self, point: &[f32], cluster: usize) {
        add_scaled(self.sums.row_mut(cluster), 1.0, point);
        self.sizes[cluster] += 1;
    }

    /// The mean of `cluster`, which is zero if it is empty.
    pub(super) fn mean(&self, cluster: usize) -> Vec<f32> {
        let size = self.sizes[cluster].max(1) as f32;
        self.sums.row(cluster).iter().map(|value| value / size).collect()
    }

    /// Iterates over the means of the clusters that are not empty.
    pub(super) fn means(&self) -> impl Iterator<Item = Vec<f32>> {
        let clusters = (0..self.sizes.len()).filter(|cluster| self.sizes[*cluster] > 0);
        clusters.map(|cluster| self.mean(cluster))
    }
}

/// Returns up to `cluster_count` centroids for `points`. Clusters that become empty are dropped.
pub(super) fn train(points: &Matrix, cluster_count: usize, rng: &mut SmallRng, task: &mut Task) -> Option<Matrix> {
    let point_count = points.row_count();
    let initial_rows = rand::seq::index::sample(rng, point_count, cluster_count.min(point_count));
    let mut centroids = points.select_rows(initial_rows);
    for _ in 0..ITERATIONS {
        let assigner = Assigner::new(&centroids, rng, task)?;
        let mut means = ClusterMeans::new(centroids.row_count(), points.column_count());
        for start in (0..point_count).step_by(BATCH_SIZE) {
            task.yield_now()?;
            let batch = points.select_rows(start..point_count.min(start + BATCH_SIZE));
            means.add(&batch, &assigner.assign(&batch));
        }
        centroids = Matrix::from_rows(points.column_count(), means.means());
    }
    Some(centroids)
}

/// Finds the approximately nearest centroid of each point.
pub(super) struct Assigner {
    group_centers: CentroidSet,
    groups: Vec<Group>,
}

struct Group {
    centroids: CentroidSet,
    /// The index of each of the group's centroids among all centroids.
    clusters: Vec<usize>,
}

impl Assigner {
    pub(super) fn new(centroids: &Matrix, rng: &mut SmallRng, task: &mut Task) -> Option<Self> {
        let centers = if centroids.row_count() <= MAX_UNGROUPED_CENTROIDS {
            centroids.select_rows([0])
        } else {
            train(centroids, 2 * centroids.row_count().isqrt(), rng, task)?
        };
        let mut members = vec![Vec::new(); centers.row_count()];
        let center_distances = CentroidSet::new(centers.clone()).distances(centroids);
        for (cluster, distances) in center_distances.rows().enumerate() {
            members[index_of_minimum(distances)].push(cluster);
        }

        let used_centers = centers.select_rows((0..members.len()).filter(|group| !members[*group].is_empty()));
        members.retain(|clusters| !clusters.is_empty());
        let groups = members.into_iter().map(|clusters| Group {
            centroids: CentroidSet::new(centroids.select_rows(clusters.iter().copied())),
            clusters,
        });
        Some(Self {
            group_centers: CentroidSet::new(used_centers),
            groups: groups.collect(),
        })
    }

    /// Returns the cluster of each point.
    pub(super) fn assign(&self, points: &Matrix) -> Vec<usize> {
        let mut center_distances = self.group_centers.distances(points);
        let mut points_by_group = vec![Vec::new(); self.groups.len()];
        for point in 0..points.row_count() {
            let distances = center_distances.row_mut(point);
            for _ in 0..PROBED_GROUPS.min(self.groups.len()) {
                let group = index_of_minimum(distances);
                distances[group] = f32::INFINITY;
                points_by_group[group].push(point);
            }
        }

        let mut clusters = vec![0; points.row_count()];
        let mut best_distances = vec![f32::INFINITY; points.row_count()];
        for (group, group_points) in self.groups.iter().zip(points_by_group) {
            let distances = group
                .centroids
                .distances(&points.select_rows(group_points.iter().copied()));
            for (point, distances) in group_points.into_iter().zip(distances.rows()) {
                let nearest = index_of_minimum(distances);
                if distances[nearest] < best_distances[point] {
                    best_distances[point] = distances[nearest];
                    clusters[point] = group.clusters[nearest];
                }
            }
        }
        clusters
    }
}

/// Centroids with their precomputed norms.
struct CentroidSet {
    centroids: Matrix,
    squared_norms: Vec<f32>,
}

impl CentroidSet {
    fn new(centroids: Matrix) -> Self {
        Self {
            squared_norms: centroids.rows().map(|centroid| dot(centroid, centroid)).collect(),
            centroids,
        }
    }

    /// Returns a `[points, centroids]` matrix of squared distances. They lack the term `|point|²`, which does not
    /// affect which centroid is nearest.
    fn distances(&self, points: &Matrix) -> Matrix {
        let mut distances = points.multiply_transposed(&self.centroids);
        for point in 0..points.row_count() {
            for (value, squared_norm) in distances.row_mut(point).iter_mut().zip(&self.squared_norms) {
                *value = squared_norm - 2.0 * *value;
            }
        }
        distances
    }
}

fn index_of_minimum(values: &[f32]) -> usize {
    let mut best_index = 0;
    let mut minimum = f32::INFINITY;
    for (index, value) in values.iter().enumerate() {
        if *value < minimum {
            best_index = index;
            minimum = *value;
        }
    }
    best_index
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;
    use crate::tests::data::clustered;

    #[test]
    fn grouped_assignment_nearly_always_finds_the_nearest_centroid() {
        let rng = &mut SmallRng::seed_from_u64(1);
        let vectors = clustered(rng, 3_000, 32, 50);
        let centroids = Matrix::from_rows(32, &vectors[..2_000]);
        let points = Matrix::from_rows(32, &vectors[2_000..]);
        let assigner = Assigner::new(
            &centroids,
            rng,
            &mut Task::new(32, &Default::default(), &mut |_| None, &mut || true),
        )
        .unwrap();
        assert!(assigner.groups.len() > PROBED_GROUPS);

        let distances = CentroidSet::new(centroids).distances(&points);
        let nearest = distances.rows().map(index_of_minimum);
        let correct_count = nearest.zip(assigner.assign(&points)).filter(|(a, b)| a == b).count();
        assert!(correct_count >= 980, "{correct_count}");
    }
}
