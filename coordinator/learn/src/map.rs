//! Lays out a sample of embeddings in the plane, and finds its clusters.

mod clusters;
mod neighbours;
mod umap;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::{Matrix, columns, products};

/// A place in the plane.
type Point = [f32; 2];

/// Rounds of the subspace iteration. The later components are still rough then, but they only name candidates.
const ROUNDS: usize = 4;
/// The widest empty band, in UMAP's units.
const MAX_GAP: f32 = 1.0;
/// The share of each side of the map that stays empty at either end.
const MARGIN: f32 = 0.02;

/// A sample in the plane.
#[derive(Debug, Clone, PartialEq)]
pub struct Layout {
    /// The mean of the embeddings, and then their principal components. These are zero where there are too few.
    pub projection: Vec<f32>,
    /// One for each embedding.
    pub landmarks: Vec<Landmark>,
    /// The largest one first.
    pub clusters: Vec<Cluster>,
}

/// Landmarks that lie together.
#[derive(Debug, Clone, PartialEq)]
pub struct Cluster {
    /// The mean of their embeddings.
    pub mean: Vec<f32>,
    /// The mean of their places.
    pub place: [f32; 2],
}

/// An embedding of the sample.
#[derive(Debug, Clone, PartialEq)]
pub struct Landmark {
    /// The products of the components with the embedding less the mean.
    pub projected: Vec<f32>,
    /// From 0 to 1, with the same scale for both sides.
    pub place: [f32; 2],
    /// Its position among the clusters.
    pub cluster: usize,
}

/// Lays out at least one embedding by UMAP, and keeps so many principal `components`, at least 2. The same input gives the same result.
/// It takes about a second for each 2,000.
pub fn lay_out(embeddings: &[Vec<f32>], components: usize) -> Layout {
    let (mut all, rng) = (columns(embeddings), &mut SmallRng::seed_from_u64(1));
    let mean = all.column_mean();
    all.column_iter_mut().for_each(|mut one| one -= &mean);
    let basis = principal_components(&all, components, rng);
    let projected = products(&basis, &all);
    let mut places = Vec::from_iter(projected.column_iter().map(|one| [one[0], one[1]]));
    umap::optimise(
        fitted(&mut places),
        &neighbours::nearest(embeddings, &projected, umap::NEIGHBOURS),
        rng,
    );
    close_gaps(&mut places);
    let of_each = clusters::of(fitted(&mut places));
    let centre = |cluster: usize| {
        let members = (0..places.len()).filter(|at| of_each[*at] == cluster);
        let (own, places): (Vec<_>, Vec<_>) = members.map(|at| (&embeddings[at], places[at])).unzip();
        let place = columns(&places).column_mean();
        Cluster {
            mean: columns(&own).column_mean().as_slice().to_vec(),
            place: [place[0], place[1]],
        }
    };
    let landmark = |at: usize| Landmark {
        projected: projected.column(at).as_slice().to_vec(),
        place: places[at],
        cluster: of_each[at],
    };
    Layout {
        projection: [mean.as_slice(), basis.as_slice()].concat(),
        landmarks: (0..embeddings.len()).map(landmark).collect(),
        clusters: (0..of_each.iter().max().map_or(0, |last| last + 1))
            .map(centre)
            .collect(),
    }
}

/// As columns, by subspace iteration (Halko, Martinsson and Tropp, 2011).
fn principal_components(centred: &Matrix, count: usize, rng: &mut SmallRng) -> Matrix {
    let (dimension, transposed) = (centred.nrows(), centred.transpose());
    let first = Matrix::from_fn(dimension, count.min(dimension), |_, _| rng.random_range(-1.0..1.0));
    (0..ROUNDS)
        .fold(first, |basis, _| (centred * (&transposed * basis)).qr().q())
        .resize_horizontally(count, 0.0)
}

/// Narrows the empty bands across the layout. UMAP lets islands drift apart, and their distances mean nothing.
fn close_gaps(places: &mut [Point]) {
    for side in 0..2 {
        let mut sorted = Vec::from_iter(places.iter_mut().map(|at| &mut at[side]));
        sorted.sort_by(|a, b| a.total_cmp(b));
        let (mut last, mut closed) = (sorted.first().map_or(0.0, |first| **first), 0.0);
        for own in sorted {
            (closed, last) = (closed + (*own - last - MAX_GAP).max(0.0), *own);
            *own -= closed;
        }
    }
}

/// Moves and scales places into the middle of the unit square.
fn fitted(places: &mut [Point]) -> &mut [Point] {
    let range = |side: usize| {
        places.iter().fold((f32::MAX, f32::MIN), |(low, high), at| {
            (low.min(at[side]), high.max(at[side]))
        })
    };
    let ranges = [range(0), range(1)];
    let scale = (1.0 - 2.0 * MARGIN) / ranges.iter().map(|(low, high)| high - low).fold(1e-9, f32::max);
    for at in &mut *places {
        *at = [0, 1].map(|side| 0.5 + (at[side] - ranges[side].0.midpoint(ranges[side].1)) * scale);
    }
    places
}

fn squared_distance([ax, ay]: Point, [bx, by]: Point) -> f32 {
    (ax - bx).powi(2) + (ay - by).powi(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unit(vector: Vec<f32>) -> Vec<f32> {
        nalgebra::DVector::from_vec(vector).normalize().as_slice().to_vec()
    }

    #[test]
    fn classes_that_two_components_cannot_separate_lie_apart() {
        let rng = &mut SmallRng::seed_from_u64(3);
        let mut of_class = |class: usize| {
            unit(
                (0..40)
                    .map(|at| f32::from(at == class) + rng.random_range(-0.2..0.2))
                    .collect(),
            )
        };
        let embeddings = Vec::from_iter((0..600).map(|number| of_class(number % 20)));
        let Layout {
            landmarks,
            clusters,
            projection,
        } = lay_out(&embeddings, 64);
        let distance = |a: usize, b: usize| squared_distance(landmarks[a].place, landmarks[b].place);
        let nearest = |own: usize| {
            (0..600)
                .filter(|other| *other != own)
                .min_by(|a, b| distance(own, *a).total_cmp(&distance(own, *b)))
        };
        let right = (0..600).filter(|own| nearest(*own).unwrap() % 20 == own % 20).count();
        assert!(
            right > 590 && clusters.len() > 5 && projection.len() == 40 * 65,
            "{right}"
        );
        assert!(
            (20..600)
                .filter(|own| landmarks[*own].cluster == landmarks[own - 20].cluster)
                .count()
                > 550
        );
    }

    #[test]
    fn few_or_equal_embeddings_get_places_too() {
        let (one, other) = (vec![1.0, 0.0], vec![0.0, 1.0]);
        for embeddings in [
            vec![vec![1.0]],
            vec![one.clone(), other.clone()],
            vec![one.clone(); 50],
            [vec![one; 30], vec![other]].concat(),
        ] {
            let Layout {
                landmarks,
                clusters,
                projection,
            } = lay_out(&embeddings, 4);
            assert!(
                projection
                    .iter()
                    .chain(clusters.iter().flat_map(|one| &one.mean))
                    .all(|number| number.is_finite())
            );
            assert!(
                landmarks
                    .iter()
                    .all(|one| one.place.iter().all(|side| (0.0..=1.0).contains(side)) && one.cluster < clusters.len())
            );
        }
    }
}
