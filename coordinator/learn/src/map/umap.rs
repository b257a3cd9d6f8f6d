//! The layout optimization of UMAP (McInnes, Healy and Melville, 2018), with its usual parameters.
//!
//! It runs stochastic gradient descent in which neighbors attract each other, and randomly sampled points repel.

use std::collections::BTreeMap;

use rand::RngExt;
use rand::rngs::SmallRng;

use super::neighbors::Neighbor;
use super::{Point, squared_distance};

/// The number of neighbors of a point. It matches umap-learn's `n_neighbors = 15`, which counts the point itself.
pub(super) const NEIGHBOR_COUNT: usize = 14;
/// The parameter `a` of the output similarity `1 / (1 + a d^(2b))` at distance `d`, fitted for `min_dist = 0.1`.
const CURVE_A: f32 = 1.577;
/// The parameter `b` of the output similarity. See [`CURVE_A`].
const CURVE_B: f32 = 0.895;
const EPOCHS: usize = 400;
/// The number of repulsive updates for each attractive update.
const NEGATIVE_SAMPLE_RATE: usize = 5;
/// The width and height of the initial layout.
const INITIAL_EXTENT: f32 = 10.0;
/// The maximum random offset that is added to the initial positions. Coincident points would otherwise never separate.
const INITIAL_JITTER: f32 = 1e-3;
/// Each component of a gradient is clipped to this magnitude.
const GRADIENT_CLIP: f32 = 4.0;
/// The number of bisection steps that determine the kernel bandwidth of a point.
const BANDWIDTH_SEARCH_STEPS: usize = 20;
/// Added to squared distances in the repulsive gradient, to avoid a division by zero.
const REPULSION_EPSILON: f32 = 0.001;
/// The lower bound on squared distances in the attractive gradient, to avoid a division by zero.
const MIN_SQUARED_DISTANCE: f32 = 1e-12;

/// A directed edge of the fuzzy neighbor graph.
struct Edge {
    head: usize,
    tail: usize,
    /// The membership strength, from 0 to 1.
    weight: f32,
}

impl Edge {
    /// Returns whether the edge is sampled in an epoch. The fraction of the epochs that sample it equals its weight.
    fn is_sampled_in(&self, epoch: usize) -> bool {
        let sample_count_after = |epoch_count: usize| (self.weight * epoch_count as f32) as u32;
        sample_count_after(epoch + 1) > sample_count_after(epoch)
    }
}

/// Optimizes `positions` in place. They must start in the unit square, and end up in UMAP's unbounded output units.
/// `knn_graph` holds the neighbors of each point in ascending order of distance.
pub(super) fn optimize_layout(positions: &mut [Point], knn_graph: &[Vec<Neighbor>], rng: &mut SmallRng) {
    for coordinate in positions.as_flattened_mut() {
        *coordinate = *coordinate * INITIAL_EXTENT + rng.random_range(-INITIAL_JITTER..INITIAL_JITTER);
    }

    let edges = fuzzy_graph(knn_graph);
    for epoch in 0..EPOCHS {
        let learning_rate = 1.0 - epoch as f32 / EPOCHS as f32;
        for &Edge { head, tail, .. } in edges.iter().filter(|edge| edge.is_sampled_in(epoch)) {
            let attraction = attractive_gradient(positions[head], positions[tail]);
            apply_gradient(&mut positions[head], attraction, learning_rate);
            apply_gradient(&mut positions[tail], attraction, -learning_rate);

            for _ in 0..NEGATIVE_SAMPLE_RATE {
                let negative_sample = positions[rng.random_range(0..positions.len())];
                let repulsion = repulsive_gradient(positions[head], negative_sample);
                apply_gradient(&mut positions[head], repulsion, learning_rate);
            }
        }
    }
}

/// Returns the step that moves `point` toward `neighbor`.
fn attractive_gradient(point: Point, neighbor: Point) -> Point {
    let distance_squared = squared_distance(point, neighbor).max(MIN_SQUARED_DISTANCE);
    let power = distance_squared.powf(CURVE_B);
    let coefficient = -2.0 * CURVE_A * CURVE_B * power / distance_squared / (1.0 + CURVE_A * power);
    clipped_gradient(point, neighbor, coefficient)
}

/// Returns the step that moves `point` away from `other`.
fn repulsive_gradient(point: Point, other: Point) -> Point {
    let distance_squared = squared_distance(point, other);
    let coefficient =
        2.0 * CURVE_B / (REPULSION_EPSILON + distance_squared) / (1.0 + CURVE_A * distance_squared.powf(CURVE_B));
    clipped_gradient(point, other, coefficient)
}

/// Returns `coefficient * (point - other)`, with each component clipped.
fn clipped_gradient(point: Point, other: Point, coefficient: f32) -> Point {
    [0, 1].map(|axis| (coefficient * (point[axis] - other[axis])).clamp(-GRADIENT_CLIP, GRADIENT_CLIP))
}

fn apply_gradient(point: &mut Point, gradient: Point, learning_rate: f32) {
    point[0] += gradient[0] * learning_rate;
    point[1] += gradient[1] * learning_rate;
}

/// Builds the symmetric fuzzy graph, which has an edge in each direction for every pair of neighbors. The membership
/// strengths `p` and `q` of the two directions are combined by the fuzzy union `p + q - p q`.
fn fuzzy_graph(knn_graph: &[Vec<Neighbor>]) -> Vec<Edge> {
    let mut weights: BTreeMap<(usize, usize), f32> = BTreeMap::new();
    for (point, neighbors) in knn_graph.iter().enumerate() {
        for (neighbor, strength) in neighbors.iter().zip(membership_strengths(neighbors)) {
            for pair in [(point, neighbor.index), (neighbor.index, point)] {
                weights
                    .entry(pair)
                    .and_modify(|weight| *weight += strength - *weight * strength)
                    .or_insert(strength);
            }
        }
    }
    weights
        .into_iter()
        .map(|((head, tail), weight)| Edge { head, tail, weight })
        .collect()
}

/// Returns the membership strength `exp(-(distance - rho) / sigma)` of each neighbor of one point.
///
/// `rho` is the smallest nonzero distance, so the nearest neighbor has a strength of 1. The bandwidth `sigma` is chosen
/// so that the strengths add up to `log2(neighbors.len() + 1)`.
fn membership_strengths(neighbors: &[Neighbor]) -> Vec<f32> {
    let distances = || neighbors.iter().map(|neighbor| neighbor.distance);
    let rho = distances().find(|&distance| distance > 0.0).unwrap_or(0.0);
    let strengths = |sigma: f32| distances().map(move |distance| (-(distance - rho).max(0.0) / sigma).exp());
    let target_sum = (neighbors.len() as f32 + 1.0).log2();

    // The sum of the strengths grows with `sigma`, so find `sigma` by bisection, on a logarithmic scale.
    let mut low = 1e-5_f32;
    let mut high = 10.0;
    for _ in 0..BANDWIDTH_SEARCH_STEPS {
        let sigma = (low * high).sqrt();
        if strengths(sigma).sum::<f32>() < target_sum {
            low = sigma;
        } else {
            high = sigma;
        }
    }
    strengths(high).collect()
}
