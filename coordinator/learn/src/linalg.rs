//! Linear algebra helpers. A set of embeddings is stored as a matrix with one embedding per column.

use nalgebra::{DMatrix, DVectorView};

pub(crate) type Matrix = DMatrix<f32>;

/// Builds a matrix of shape `(dimension, embeddings.len())`.
pub(crate) fn stack_columns<E: AsRef<[f32]>>(embeddings: &[E]) -> Matrix {
    let dimension = embeddings.first().map_or(0, |first| first.as_ref().len());
    let components = embeddings.iter().flat_map(AsRef::as_ref).copied();
    Matrix::from_iterator(dimension, embeddings.len(), components)
}

/// Returns `aᵀ b`, whose entry `(i, j)` is the dot product of column `i` of `a` and column `j` of `b`.
pub(crate) fn pairwise_dot_products(a: &Matrix, b: &Matrix) -> Matrix {
    // This is faster than nalgebra's `tr_mul`, which is not cache-blocked.
    a.transpose() * b
}

pub(crate) fn dot(a: &[f32], b: &[f32]) -> f32 {
    DVectorView::from(a).dot(&DVectorView::from(b))
}

/// Returns the smallest and the largest of the values, or `(f32::MAX, f32::MIN)` if there are none.
pub(crate) fn min_max(values: impl Iterator<Item = f32>) -> (f32, f32) {
    values.fold((f32::MAX, f32::MIN), |(min, max), value| {
        (min.min(value), max.max(value))
    })
}

/// Returns the index in `0..count` with the highest score, or `None` if `count` is 0. Ties go to the lowest index.
pub(crate) fn argmax<S: Into<f64>>(count: usize, score: impl Fn(usize) -> S) -> Option<usize> {
    // `max_by` returns the last maximum, so the indices are visited in reverse.
    (0..count)
        .rev()
        .max_by(|&a, &b| score(a).into().total_cmp(&score(b).into()))
}
