//! Clusters the points of a 2D map of embeddings agglomeratively, with Ward linkage.
//!
//! The initial clusters are the occupied cells of a grid rather than single points, which bounds the cost.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::{Point, squared_distance};

/// The number of grid cells along each side of the unit square.
const GRID_SIDE: f32 = 32.0;
/// The maximum number of clusters. The map displays a name for each cluster, and more names would crowd it.
const MAX_CLUSTERS: usize = 32;

struct PointCluster {
    /// The indices of the points.
    members: Vec<usize>,
    centroid: Point,
}

impl PointCluster {
    fn new(members: Vec<usize>, positions: &[Point]) -> Self {
        let centroid = [0, 1].map(|axis| {
            let sum: f32 = members.iter().map(|&member| positions[member][axis]).sum();
            sum / members.len() as f32
        });
        Self { members, centroid }
    }

    /// Returns Ward's criterion: the increase in the within-cluster sum of squares if the two clusters are merged.
    fn merge_cost(&self, other: &Self) -> f32 {
        let size = self.members.len() as f32;
        let other_size = other.members.len() as f32;
        size * other_size / (size + other_size) * squared_distance(self.centroid, other.centroid)
    }
}

/// Returns the cluster label of each position in the unit square. Labels start at 0 for the largest cluster.
pub(super) fn assign_clusters(positions: &[Point]) -> Vec<usize> {
    let mut cells: BTreeMap<[u8; 2], Vec<usize>> = BTreeMap::new();
    for (index, position) in positions.iter().enumerate() {
        let cell = position.map(|coordinate| (coordinate * GRID_SIDE) as u8);
        cells.entry(cell).or_default().push(index);
    }
    let mut clusters: Vec<PointCluster> = cells
        .into_values()
        .map(|members| PointCluster::new(members, positions))
        .collect();

    // A common rule of thumb: `n` points form about `sqrt(n / 2)` clusters.
    let target_count = (positions.len() / 2).isqrt().clamp(1, MAX_CLUSTERS);
    while clusters.len() > target_count {
        let Some((first, second)) = cheapest_merge(&clusters) else {
            break;
        };
        let mut members = clusters.swap_remove(second).members;
        members.append(&mut clusters[first].members);
        clusters[first] = PointCluster::new(members, positions);
    }

    clusters.sort_by_key(|cluster| Reverse(cluster.members.len()));
    let mut labels = vec![0; positions.len()];
    for (label, cluster) in clusters.iter().enumerate() {
        for &member in &cluster.members {
            labels[member] = label;
        }
    }
    labels
}

/// Returns the indices of the two clusters with the lowest merge cost, in ascending order.
fn cheapest_merge(clusters: &[PointCluster]) -> Option<(usize, usize)> {
    let pairs = (0..clusters.len()).flat_map(|second| (0..second).map(move |first| (first, second)));
    pairs
        .map(|(first, second)| (clusters[first].merge_cost(&clusters[second]), (first, second)))
        .min_by(|(a, _), (b, _)| a.total_cmp(b))
        .map(|(_, pair)| pair)
}
