//! Fits projections to labelled embeddings.
//!
//! Within-class covariance normalisation (Hatch et al., 2006) multiplies by the inverse of a root of the covariance within classes.
//! Linear discriminant analysis then keeps the directions in which the means of the classes differ.

use nalgebra::{DMatrix, DVector};

use crate::Matrix;

/// Most dimensions that the analysis keeps.
const MAX_DISCRIMINANTS: usize = 256;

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
        (classes.len() > 1 && variance > 1e-9).then(|| Self { centre, within: within / variance, means })
    }

    /// `shrinkage` is added to each variance: the fewer images there are, the less the small ones can be trusted.
    pub(crate) fn whitening(&self, shrinkage: f32) -> Option<Projection> {
        let identity = Matrix::identity(self.centre.len(), self.centre.len());
        let root = (&self.within + &identity * shrinkage).cholesky()?.unpack();
        Some(Projection { centre: self.centre.clone(), matrix: root.solve_lower_triangular(&identity)? })
    }

    /// The analysis after a [`Scatter::whitening`]; `None` if fewer than two directions tell the classes apart.
    pub(crate) fn lda(&self, whitening: &Projection) -> Option<Projection> {
        let means: DMatrix<f64> = (&whitening.matrix * &self.means).cast();
        // Both products have the same eigenvalues. The smaller one is quicker.
        let has_few_classes = means.ncols() < means.nrows();
        let scatter = if has_few_classes { means.transpose() * &means } else { &means * means.transpose() };
        let eigen = scatter.try_symmetric_eigen(1e-9, 100 * means.nrows())?;
        let (values, mut kept) = (&eigen.eigenvalues, Vec::from_iter(0..eigen.eigenvalues.len()));
        kept.retain(|one| values[*one] > 1e-6 * values.max());
        kept.sort_by(|a, b| values[*b].total_cmp(&values[*a]));
        kept.truncate(MAX_DISCRIMINANTS);
        let vectors = eigen.eigenvectors.select_columns(&kept);
        let mut directions = if has_few_classes { means * vectors } else { vectors };
        directions.column_iter_mut().for_each(|mut direction| _ = direction.normalize_mut());
        let matrix = directions.transpose().cast::<f32>() * &whitening.matrix;
        (kept.len() > 1).then(|| Projection { centre: self.centre.clone(), matrix })
    }
}
