//! UMAP (McInnes, Healy and Melville, 2018) with its usual settings: neighbours attract each other, and random pairs repel.

use std::collections::BTreeMap;

use rand::RngExt;
use rand::rngs::SmallRng;

use super::{Point, squared_distance};

/// Without the point itself.
pub(super) const NEIGHBOURS: usize = 14;
/// Two points at a distance d are neighbours with the probability 1 / (1 + A d^2B). These keep points about 0.1 apart.
const A: f32 = 1.577;
const B: f32 = 0.895;
const EPOCHS: usize = 400;
/// Random points that repel, for each pull of a neighbour.
const NEGATIVES: usize = 5;
/// The side of the first layout, and the longest step along a side.
const SIDE: f32 = 10.0;
const MAX_STEP: f32 = 4.0;

/// Moves `places`, which begin in the unit square. `near` has the neighbours of each with their distances, the nearest first.
pub(super) fn optimise(places: &mut [Point], near: &[Vec<(usize, f32)>], rng: &mut SmallRng) {
    // Points at the same place would never part.
    places
        .iter_mut()
        .flatten()
        .for_each(|side| *side = *side * SIDE + rng.random_range(-1e-3..1e-3));
    let edges = edges(near);
    for epoch in 0..EPOCHS {
        let rate = 1.0 - epoch as f32 / EPOCHS as f32;
        let is_due = |weight: f32| (weight * (epoch + 1) as f32) as u32 > (weight * epoch as f32) as u32;
        for &(own, other, _) in edges.iter().filter(|(.., weight)| is_due(*weight)) {
            let squares = squared_distance(places[own], places[other]).max(1e-12);
            let power = squares.powf(B);
            let step = step(
                places[own],
                places[other],
                -2.0 * A * B * power / squares / (1.0 + A * power),
            );
            shift(&mut places[own], step, rate);
            shift(&mut places[other], step, -rate);
            for _ in 0..NEGATIVES {
                let (at, stranger) = (places[own], places[rng.random_range(0..places.len())]);
                let squares = squared_distance(at, stranger);
                let force = 2.0 * B / (0.001 + squares) / (1.0 + A * squares.powf(B));
                shift(&mut places[own], self::step(at, stranger, force), rate);
            }
        }
    }
}

fn step(own: Point, away_from: Point, force: f32) -> Point {
    [0, 1].map(|side| (force * (own[side] - away_from[side])).clamp(-MAX_STEP, MAX_STEP))
}

fn shift(at: &mut Point, step: Point, rate: f32) {
    *at = [at[0] + step[0] * rate, at[1] + step[1] * rate];
}

/// Both directions of each pair, with the probability that one of the two counts the other as a neighbour.
fn edges(near: &[Vec<(usize, f32)>]) -> Vec<(usize, usize, f32)> {
    let mut all = BTreeMap::<_, f32>::new();
    for (own, others) in near.iter().enumerate() {
        for ((other, _), weight) in others.iter().zip(memberships(others)) {
            for pair in [(own, *other), (*other, own)] {
                all.entry(pair)
                    .and_modify(|known| *known += weight - *known * weight)
                    .or_insert(weight);
            }
        }
    }
    all.into_iter()
        .map(|((own, other), weight)| (own, other, weight))
        .collect()
}

/// 1 for the nearest neighbour and less for the others, so that all add up to the logarithm of their number.
fn memberships(near: &[(usize, f32)]) -> Vec<f32> {
    let nearest = near
        .iter()
        .map(|(_, distance)| *distance)
        .find(|distance| *distance > 0.0)
        .unwrap_or(0.0);
    let weights = |width: f32| {
        near.iter()
            .map(move |(_, distance)| (-(distance - nearest).max(0.0) / width).exp())
    };
    let halve = |(low, high): (f32, f32), _| {
        let middle = (low * high).sqrt();
        if weights(middle).sum::<f32>() < (near.len() as f32 + 1.0).log2() {
            (middle, high)
        } else {
            (low, middle)
        }
    };
    weights((0..20).fold((1e-5, 10.0), halve).1).collect()
}
