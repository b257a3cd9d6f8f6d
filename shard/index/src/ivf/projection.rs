//! Projects vectors into the space in which they are clustered.
//!
//! A good posting list holds vectors that get similar scores from typical queries. Text queries are sensitive to other
//! directions than those in which images vary most. Each vector is therefore extended with its scores for the sample
//! queries, weighted so that both parts have the same variance. PCA then reduces the dimension to make k-means cheaper.
//! Finally, the dominant components are scaled down, so that they do not determine the lists alone.

use rand::RngExt;
use rand::rngs::SmallRng;

use crate::dot;
use crate::matrix::{Matrix, add_scaled};
use crate::task::Task;

/// The maximum dimension of projected vectors.
pub(super) const MAX_PROJECTED_DIMENSION: usize = 192;
const MIN_PROJECTED_DIMENSION: usize = 32;
const POWER_ITERATIONS: usize = 2;

/// The affine map `x → components × (x - mean)`.
pub(super) struct Projection {
    mean: Vec<f32>,
    components: Matrix,
}

impl Projection {
    /// Learns the projection from a sample of `vectors`, and from sample `queries` if there are any.
    pub(super) fn train(
        mut vectors: Matrix,
        queries: Option<&Matrix>,
        cluster_count: usize,
        rng: &mut SmallRng,
        task: &mut Task,
    ) -> Option<Self> {
        let dimension = vectors.column_count();
        // The centroids of a few clusters span only a few dimensions, so small segments need fewer components.
        let useful_component_count = (cluster_count / 3).clamp(MIN_PROJECTED_DIMENSION, MAX_PROJECTED_DIMENSION);
        let component_count = dimension.min(useful_component_count);
        let mean = vectors.mean_row();
        vectors.subtract_from_rows(&mean);
        let Some(queries) = queries else {
            let mut components = principal_components(&vectors, component_count, rng, task)?;
            damp_dominant_components(&mut components, &vectors);
            return Some(Self { mean, components });
        };

        let scores = vectors.multiply_transposed(queries);
        let score_weight = vectors.frobenius_norm() / scores.frobenius_norm().max(1e-9);
        let mut extended = Matrix::zeros(vectors.row_count(), dimension + queries.row_count());
        for row in 0..vectors.row_count() {
            let (vector_part, score_part) = extended.row_mut(row).split_at_mut(dimension);
            vector_part.copy_from_slice(vectors.row(row));
            add_scaled(score_part, score_weight, scores.row(row));
        }
        let mut extended_components = principal_components(&extended, component_count, rng, task)?;
        damp_dominant_components(&mut extended_components, &extended);

        // The scores are linear in the vector, so each component can be expressed in the original dimensions.
        let mut components = Matrix::with_capacity(component_count, dimension);
        for extended_component in extended_components.rows() {
            let (vector_part, score_part) = extended_component.split_at(dimension);
            let mut component = vector_part.to_vec();
            for (coefficient, query) in score_part.iter().zip(queries.rows()) {
                add_scaled(&mut component, score_weight * coefficient, query);
            }
            components.push_row(&component);
        }
        Some(Self { mean, components })
    }

    pub(super) fn output_dimension(&self) -> usize {
        self.components.row_count()
    }

    pub(super) fn apply(&self, mut vectors: Matrix) -> Matrix {
        vectors.subtract_from_rows(&self.mean);
        vectors.multiply_transposed(&self.components)
    }
}

/// Returns `count` orthonormal rows that approximately span the leading principal components of the centered `data`.
/// Uses randomized subspace iteration (Halko, Martinsson and Tropp, 2011).
fn principal_components(data: &Matrix, count: usize, rng: &mut SmallRng, task: &mut Task) -> Option<Matrix> {
    let mut components = Matrix::zeros(count, data.column_count());
    for row in 0..count {
        components.row_mut(row).fill_with(|| rng.random_range(-1.0..1.0));
    }
    for _ in 0..POWER_ITERATIONS {
        task.yield_now()?;
        components = components.multiply_transposed(data).multiply(data);
        components.orthonormalize_rows();
    }
    Some(components)
}

/// Scales down each component along which the centered `data` has more than the mean variance (partial whitening).
/// Its new variance is the geometric mean of its old variance and the mean variance. Weak components are not scaled up,
/// because they may be noise.
///
/// If all natural clusters vary along the same few directions, k-means would otherwise split the data only along these.
/// Each list would then mix many clusters, and its centroid would predict the scores of its vectors poorly.
fn damp_dominant_components(components: &mut Matrix, data: &Matrix) {
    let coordinates = components.multiply_transposed(data);
    let variances: Vec<f32> = coordinates.rows().map(|row| dot(row, row) / row.len() as f32).collect();
    let mean_variance = variances.iter().sum::<f32>() / variances.len() as f32;

    for (index, variance) in variances.into_iter().enumerate() {
        if variance > mean_variance {
            let variance_ratio = (mean_variance / variance).sqrt();
            for value in components.row_mut(index) {
                *value *= variance_ratio.sqrt();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_dominant_components_are_damped() {
        // The variances are 16, 1, 1 and 0, and their mean is 4.5.
        let data = Matrix::from_rows(1, [[1.0], [-1.0]]);
        let mut components = Matrix::from_rows(1, [[4.0], [1.0], [1.0], [0.0]]);
        damp_dominant_components(&mut components, &data);

        let damped_variance = components.row(0)[0].powi(2);
        assert!((damped_variance - f32::sqrt(16.0 * 4.5)).abs() < 1e-4);
        assert!(components.rows().skip(1).eq([[1.0], [1.0], [0.0]]));
    }
}
