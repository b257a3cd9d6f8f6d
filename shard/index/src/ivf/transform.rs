//! The change of basis that is applied to vectors and queries before quantization. It preserves inner products.
//!
//! The error of a RaBitQ estimate is proportional to the norm of the query. In models such as CLIP, most of that norm
//! lies along two directions: the mean image embedding and the mean text embedding. The components along these two
//! directions are therefore split off and stored exactly. Only the remainder is rotated and quantized.

use super::rotation::Rotation;
use crate::dot;
use crate::matrix::{Matrix, add_scaled};
use crate::simd::fast_scan::CHUNK_DIMENSIONS;

/// The dimension of [`Transformed::rotated`] for vectors of the given dimension.
pub(super) fn padded_dimension(dimension: usize) -> usize {
    dimension.next_multiple_of(CHUNK_DIMENSIONS)
}

/// A vector in the basis of a segment.
pub(super) struct Transformed {
    /// The components along the two directions that are not quantized.
    pub(super) exact: [f32; 2],
    /// The rest of the vector, padded with zeros and randomly rotated.
    pub(super) rotated: Vec<f32>,
}

pub(super) struct Transform {
    /// The directions of [`Transformed::exact`]: two orthogonal rows, each of which is a unit vector or zero.
    pub(super) exact_basis: Matrix,
    rotation: Rotation,
}

impl Transform {
    /// `mean_query` is zero if nothing is known about the queries.
    pub(super) fn from_means(mean_vector: &[f32], mean_query: &[f32]) -> Self {
        let mut basis = Matrix::from_rows(mean_vector.len(), [mean_vector, mean_query]);
        basis.orthonormalize_rows();
        Self::from_basis(basis)
    }

    pub(super) fn from_basis(exact_basis: Matrix) -> Self {
        Self {
            rotation: Rotation::new(padded_dimension(exact_basis.column_count())),
            exact_basis,
        }
    }

    /// The dimension of the original vectors.
    pub(super) fn dimension(&self) -> usize {
        self.exact_basis.column_count()
    }

    pub(super) fn apply(&self, vector: &[f32]) -> Transformed {
        let exact = [0, 1].map(|index| dot(vector, self.exact_basis.row(index)));
        let mut rotated = vector.to_vec();
        for (component, direction) in exact.iter().zip(self.exact_basis.rows()) {
            add_scaled(&mut rotated, -component, direction);
        }
        rotated.resize(padded_dimension(vector.len()), 0.0);
        self.rotation.apply(&mut rotated);
        Transformed { exact, rotated }
    }

    pub(super) fn invert(&self, transformed: Transformed) -> Vec<f32> {
        let mut vector = transformed.rotated;
        self.rotation.invert(&mut vector);
        vector.truncate(self.dimension());
        for (component, direction) in transformed.exact.iter().zip(self.exact_basis.rows()) {
            add_scaled(&mut vector, *component, direction);
        }
        vector
    }
}
