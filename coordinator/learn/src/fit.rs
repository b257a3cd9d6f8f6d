//! Fits projections to labelled embeddings.
//!
//! Within-class covariance normalisation (Hatch et al., 2006) multiplies by the inverse of a root of the covariance within classes.
//! Linear discriminant analysis then keeps the directions in which the means of the classes differ.

use nalgebra::DVector;

use crate::{Matrix, products};

/// Most dimensions that the analysis keeps.
const MAX_DISCRIMINANTS: usize = 256;
/// Steps of the search for the best of more dimensions than that.
const ITERATIONS: usize = 4;

/// How a projection is fitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    /// Shrinks the directions in which images of the same class differ.
    Whitening,
    /// Then keeps only the directions in which the classes differ. That is best for these classes, and may be bad for others.
    Lda,
}

/// An embedding less `centre`, times `matrix`.
#[derive(Debug, Clone)]
pub(crate) struct Projection {
    centre: DVector<f32>,
    matrix: Matrix,
}

impl Projection {
    /// The results have unit length, or none.
    pub(crate) fn apply(&self, embeddings: &Matrix) -> Matrix {
        let (mut projected, shift) = (&self.matrix * embeddings, &self.matrix * &self.centre);
        for mut column in projected.column_iter_mut() {
            column -= &shift;
            column.try_normalize_mut(f32::MIN_POSITIVE);
        }
        projected
    }

    /// The centre, then the rows of the matrix.
    pub(crate) fn numbers(&self) -> Vec<f32> {
        [self.centre.as_slice(), self.matrix.transpose().as_slice()].concat()
    }
}

/// What both methods need to know of the embeddings.
pub(crate) struct Scatter {
    centre: DVector<f32>,
    /// The covariance within classes, scaled to a mean variance of 1.
    within: Matrix,
    /// The mean of each class less the centre, times the root of its size.
    means: Matrix,
}

impl Scatter {
    /// `None` without two classes, or if the images of each class are all the same.
    pub(crate) fn of(classes: &[Vec<&[f32]>]) -> Option<Self> {
        let mut deviations = crate::columns(&classes.concat());
        let (centre, mut first) = (deviations.column_mean(), 0);
        let mut means = Matrix::zeros(centre.len(), classes.len());
        for (class, mut own) in classes.iter().zip(means.column_iter_mut()) {
            let mut images = deviations.columns_mut(first, class.len());
            let mean = images.column_mean();
            images.column_iter_mut().for_each(|mut image| image -= &mean);
            own.copy_from(&((mean - &centre) * (class.len() as f32).sqrt()));
            first += class.len();
        }
        let within = &deviations * deviations.transpose();
        let variance = within.trace() / centre.len() as f32;
        (classes.len() > 1 && variance > 1e-9).then(|| Self {
            centre,
            within: within / variance,
            means,
        })
    }

    /// `shrinkage` is added to each variance: the fewer images there are, the less the small ones can be trusted.
    pub(crate) fn whitening(&self, shrinkage: f32) -> Option<Projection> {
        let shrunk = &self.within + Matrix::from_diagonal_element(self.centre.len(), self.centre.len(), shrinkage);
        Some(Projection {
            centre: self.centre.clone(),
            matrix: inverse_root(shrunk)?,
        })
    }

    /// The analysis after a [`Scatter::whitening`]; `None` if fewer than two directions tell the classes apart.
    pub(crate) fn lda(&self, whitening: &Projection) -> Option<Projection> {
        let means = &whitening.matrix * &self.means;
        let all = (means.ncols() - 1).min(means.nrows());
        let kept = Some(all.min(MAX_DISCRIMINANTS)).filter(|kept| *kept > 1)?;
        // Any basis of the leading eigenvectors gives the same cosines. Subspace iteration finds one (Halko et al., 2011).
        let mut directions = means.columns(0, kept).into_owned().qr().q();
        for _ in 0..if kept < all { ITERATIONS } else { 0 } {
            directions = (&means * products(&means, &directions)).qr().q();
        }
        Some(Projection {
            centre: self.centre.clone(),
            matrix: products(&directions, &whitening.matrix),
        })
    }
}

/// The inverse of the Cholesky factor of a covariance. By halves, most of the work is in products, which are twenty times as quick.
fn inverse_root(covariance: Matrix) -> Option<Matrix> {
    let (size, half) = (covariance.nrows(), covariance.nrows() / 2);
    if size <= 64 {
        return covariance
            .cholesky()?
            .unpack()
            .solve_lower_triangular(&Matrix::identity(size, size));
    }
    let first = inverse_root(covariance.view_range(..half, ..half).into_owned())?;
    let factor = covariance.view_range(half.., ..half) * first.transpose();
    let second = inverse_root(covariance.view_range(half.., half..) - &factor * factor.transpose())?;
    let mut root = Matrix::zeros(size, size);
    root.view_range_mut(half.., ..half)
        .copy_from(&-(&second * factor * &first));
    root.view_range_mut(..half, ..half).copy_from(&first);
    root.view_range_mut(half.., half..).copy_from(&second);
    Some(root)
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn the_quick_ways_give_what_the_definitions_do() {
        let (mut rng, size) = (SmallRng::seed_from_u64(1), MAX_DISCRIMINANTS + 45);
        // The classes differ little in the first 45 dimensions.
        let means = Matrix::from_fn(size, 900, |row, _| {
            rng.random_range(-1.0..1.0) * if row < 45 { 0.1 } else { 1.0 }
        });
        let (within, identity) = (&means * means.transpose(), Matrix::identity(size, size));
        let root = inverse_root(within.clone()).unwrap();
        assert!((&root * &within * root.transpose() - &identity).amax() < 1e-3);

        let scatter = Scatter {
            centre: DVector::zeros(size),
            within,
            means,
        };
        let kept = scatter
            .lda(&Projection {
                centre: DVector::zeros(size),
                matrix: identity,
            })
            .unwrap()
            .matrix;
        assert!(kept.nrows() == MAX_DISCRIMINANTS && kept.columns(0, 45).norm_squared() < 0.5);
    }
}
