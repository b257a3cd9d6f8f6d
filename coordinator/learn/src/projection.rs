//! Fits linear projections to labeled embeddings.
//!
//! Whitening is within-class covariance normalization (WCCN; Hatch et al., 2006): it multiplies by an inverse square
//! root of the within-class covariance. Linear discriminant analysis (LDA) whitens too, and then keeps only the
//! directions in which the class means differ.

use nalgebra::DVector;

use crate::linalg::{Matrix, pairwise_dot_products, stack_columns};

/// The maximum output dimension of LDA.
const MAX_LDA_COMPONENTS: usize = 256;
/// The number of subspace iterations that select the leading components if there are more than [`MAX_LDA_COMPONENTS`].
const SUBSPACE_ITERATIONS: usize = 4;
/// If the mean diagonal entry of the within-class scatter matrix is at most this value, the classes have no variance.
const MIN_SCATTER: f32 = 1e-9;
/// [`inverse_cholesky`] splits matrices with more rows than this into blocks.
const MAX_UNBLOCKED_SIZE: usize = 64;

/// The embeddings of the images in one class.
pub(crate) type Class<'a> = Vec<&'a [f32]>;

/// A method for fitting a projection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    /// Within-class whitening, which shrinks the directions in which images of the same class differ.
    Whitening,
    /// Linear discriminant analysis, which whitens and then keeps only the directions in which the classes differ.
    /// It works best for the training classes, but may generalize poorly to other classes.
    Lda,
}

/// The affine map `x -> matrix * (x - mean)`.
#[derive(Debug, Clone)]
pub(crate) struct Projection {
    mean: DVector<f32>,
    /// Has the shape `(output dimension, input dimension)`.
    matrix: Matrix,
}

impl Projection {
    /// Projects each column, and normalizes it to unit length unless it is zero.
    pub(crate) fn apply(&self, embeddings: &Matrix) -> Matrix {
        let mut projected = &self.matrix * embeddings;
        let projected_mean = &self.matrix * &self.mean;
        for mut column in projected.column_iter_mut() {
            column -= &projected_mean;
            column.try_normalize_mut(f32::MIN_POSITIVE);
        }
        projected
    }

    /// Returns the mean, followed by the matrix in row-major order.
    pub(crate) fn to_weights(&self) -> Vec<f32> {
        [self.mean.as_slice(), self.matrix.transpose().as_slice()].concat()
    }
}

/// The statistics of labeled embeddings from which both methods compute their projection.
pub(crate) struct ClassStatistics {
    /// The mean of all embeddings.
    mean: DVector<f32>,
    /// The within-class covariance, scaled so that the mean of its diagonal is 1.
    within_class_covariance: Matrix,
    /// One column for each class: `(class mean - mean) * sqrt(class size)`. The product of this matrix and its
    /// transpose is the between-class scatter matrix.
    weighted_class_means: Matrix,
}

impl ClassStatistics {
    /// Computes the statistics. Returns `None` if there are fewer than two classes, or no variance within the classes.
    pub(crate) fn new(classes: &[Class]) -> Option<Self> {
        let mut embeddings = stack_columns(&classes.concat());
        let mean = embeddings.column_mean();
        let dimension = mean.len();

        // Center each class on its mean, in place.
        let mut weighted_class_means = Matrix::zeros(dimension, classes.len());
        let mut first_column = 0;
        for (class, mut weighted_mean) in classes.iter().zip(weighted_class_means.column_iter_mut()) {
            let mut members = embeddings.columns_mut(first_column, class.len());
            let class_mean = members.column_mean();
            for mut member in members.column_iter_mut() {
                member -= &class_mean;
            }
            weighted_mean.copy_from(&((class_mean - &mean) * (class.len() as f32).sqrt()));
            first_column += class.len();
        }

        let within_class_scatter = &embeddings * embeddings.transpose();
        let mean_scatter = within_class_scatter.trace() / dimension as f32;
        (classes.len() > 1 && mean_scatter > MIN_SCATTER).then(|| Self {
            mean,
            within_class_covariance: within_class_scatter / mean_scatter,
            weighted_class_means,
        })
    }

    /// Fits a whitening projection. Returns `None` if the regularized covariance is not positive definite.
    ///
    /// `shrinkage` is added to the diagonal of the covariance. The fewer images there are, the less reliable its small
    /// eigenvalues are, and the more shrinkage is needed.
    pub(crate) fn fit_whitening(&self, shrinkage: f32) -> Option<Projection> {
        let dimension = self.mean.len();
        let regularized =
            &self.within_class_covariance + Matrix::from_diagonal_element(dimension, dimension, shrinkage);
        Some(Projection {
            mean: self.mean.clone(),
            matrix: inverse_cholesky(regularized)?,
        })
    }

    /// Fits an LDA projection on top of a result of [`Self::fit_whitening`]. Returns `None` if it would have fewer than
    /// two output dimensions.
    pub(crate) fn fit_lda(&self, whitening: &Projection) -> Option<Projection> {
        let class_means = &whitening.matrix * &self.weighted_class_means;
        let max_rank = (class_means.ncols() - 1).min(class_means.nrows());
        let component_count = max_rank.min(MAX_LDA_COMPONENTS);
        if component_count < 2 {
            return None;
        }

        // Every orthonormal basis of the leading eigenspace gives the same cosine similarities, so the eigenvectors
        // themselves are not needed. Subspace iteration finds such a basis (Halko, Martinsson and Tropp, 2011).
        let mut basis = class_means.columns(0, component_count).into_owned().qr().q();
        if component_count < max_rank {
            for _ in 0..SUBSPACE_ITERATIONS {
                basis = (&class_means * pairwise_dot_products(&class_means, &basis)).qr().q();
            }
        }

        Some(Projection {
            mean: self.mean.clone(),
            matrix: pairwise_dot_products(&basis, &whitening.matrix),
        })
    }
}

/// Returns `L⁻¹`, where `L Lᵀ` is the Cholesky decomposition of `covariance`, or `None` if that does not exist.
///
/// Large matrices are split recursively into 2 x 2 blocks. This turns most of the work into matrix products, which
/// nalgebra computes about twenty times faster.
fn inverse_cholesky(covariance: Matrix) -> Option<Matrix> {
    let size = covariance.nrows();
    if size <= MAX_UNBLOCKED_SIZE {
        let factor = covariance.cholesky()?.unpack();
        return factor.solve_lower_triangular(&Matrix::identity(size, size));
    }

    // L is the block matrix [[l11, 0], [l21, l22]], so its inverse is [[l11⁻¹, 0], [-l22⁻¹ l21 l11⁻¹, l22⁻¹]].
    let half = size / 2;
    let l11_inverse = inverse_cholesky(covariance.view_range(..half, ..half).into_owned())?;
    let l21 = covariance.view_range(half.., ..half) * l11_inverse.transpose();
    let schur_complement = covariance.view_range(half.., half..) - &l21 * l21.transpose();
    let l22_inverse = inverse_cholesky(schur_complement)?;
    let bottom_left = -(&l22_inverse * l21 * &l11_inverse);

    let mut inverse = Matrix::zeros(size, size);
    inverse.view_range_mut(..half, ..half).copy_from(&l11_inverse);
    inverse.view_range_mut(half.., ..half).copy_from(&bottom_left);
    inverse.view_range_mut(half.., half..).copy_from(&l22_inverse);
    Some(inverse)
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    const WEAK_DIMENSIONS: usize = 45;
    const DIMENSION: usize = MAX_LDA_COMPONENTS + WEAK_DIMENSIONS;

    /// Returns 900 random columns that vary little in the first [`WEAK_DIMENSIONS`] dimensions.
    fn random_columns() -> Matrix {
        let mut rng = SmallRng::seed_from_u64(1);
        Matrix::from_fn(DIMENSION, 900, |row, _| {
            let scale = if row < WEAK_DIMENSIONS { 0.1 } else { 1.0 };
            rng.random_range(-1.0..1.0) * scale
        })
    }

    #[test]
    fn blocked_inverse_cholesky_whitens_the_covariance() {
        let samples = random_columns();
        let covariance = &samples * samples.transpose();

        let whitening = inverse_cholesky(covariance.clone()).unwrap();

        let whitened = &whitening * &covariance * whitening.transpose();
        assert!((whitened - Matrix::identity(DIMENSION, DIMENSION)).amax() < 1e-3);
    }

    #[test]
    fn lda_drops_the_least_discriminative_dimensions() {
        let statistics = ClassStatistics {
            mean: DVector::zeros(DIMENSION),
            within_class_covariance: Matrix::identity(DIMENSION, DIMENSION),
            weighted_class_means: random_columns(),
        };
        let identity = Projection {
            mean: DVector::zeros(DIMENSION),
            matrix: Matrix::identity(DIMENSION, DIMENSION),
        };

        let lda = statistics.fit_lda(&identity).unwrap();

        assert_eq!(lda.matrix.nrows(), MAX_LDA_COMPONENTS);
        assert!(lda.matrix.columns(0, WEAK_DIMENSIONS).norm_squared() < 0.5);
    }
}
