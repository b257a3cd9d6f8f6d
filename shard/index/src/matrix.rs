//! A dense matrix, with the few operations that clustering needs.

use crate::dot;
use crate::simd::dot::normalize;

/// A row-major matrix with at least one column.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Matrix {
    values: Vec<f32>,
    column_count: usize,
}

impl Matrix {
    pub(crate) fn zeros(row_count: usize, column_count: usize) -> Self {
        Self {
            values: vec![0.0; row_count * column_count],
            column_count,
        }
    }

    /// Returns a matrix without rows that has room for `row_count` of them.
    pub(crate) fn with_capacity(row_count: usize, column_count: usize) -> Self {
        Self {
            values: Vec::with_capacity(row_count * column_count),
            column_count,
        }
    }

    pub(crate) fn from_rows(column_count: usize, rows: impl IntoIterator<Item = impl AsRef<[f32]>>) -> Self {
        let rows = rows.into_iter();
        let mut matrix = Self::with_capacity(rows.size_hint().0, column_count);
        for row in rows {
            matrix.push_row(row.as_ref());
        }
        matrix
    }

    pub(crate) fn push_row(&mut self, row: &[f32]) {
        assert_eq!(row.len(), self.column_count);
        self.values.extend_from_slice(row);
    }

    pub(crate) fn row_count(&self) -> usize {
        self.values.len() / self.column_count
    }

    pub(crate) fn column_count(&self) -> usize {
        self.column_count
    }

    pub(crate) fn row(&self, index: usize) -> &[f32] {
        &self.values[index * self.column_count..][..self.column_count]
    }

    pub(crate) fn row_mut(&mut self, index: usize) -> &mut [f32] {
        &mut self.values[index * self.column_count..][..self.column_count]
    }

    pub(crate) fn rows(&self) -> std::slice::ChunksExact<'_, f32> {
        self.values.chunks_exact(self.column_count)
    }

    /// Returns a matrix of the rows with the given indices.
    pub(crate) fn select_rows(&self, indices: impl IntoIterator<Item = usize>) -> Self {
        Self::from_rows(self.column_count, indices.into_iter().map(|index| self.row(index)))
    }

    /// The mean of the rows, or zeros if there are none.
    pub(crate) fn mean_row(&self) -> Vec<f32> {
        let mut mean = vec![0.0; self.column_count];
        for row in self.rows() {
            add_scaled(&mut mean, 1.0 / self.row_count() as f32, row);
        }
        mean
    }

    pub(crate) fn subtract_from_rows(&mut self, vector: &[f32]) {
        for row in self.values.chunks_exact_mut(self.column_count) {
            add_scaled(row, -1.0, vector);
        }
    }

    /// The square root of the sum of all squared values.
    pub(crate) fn frobenius_norm(&self) -> f32 {
        dot(&self.values, &self.values).sqrt()
    }

    /// Returns `self × other`.
    pub(crate) fn multiply(&self, other: &Self) -> Self {
        assert_eq!(self.column_count, other.row_count());
        self.multiply_strided(other, other.column_count, [other.column_count, 1])
    }

    /// Returns `self × otherᵀ`: the inner product of each row of `self` with each row of `other`.
    pub(crate) fn multiply_transposed(&self, other: &Self) -> Self {
        assert_eq!(self.column_count, other.column_count);
        self.multiply_strided(other, other.row_count(), [1, other.column_count])
    }

    /// Multiplies by a view of `other` that has `column_count` columns and the given row and column strides.
    #[allow(unsafe_code)]
    fn multiply_strided(&self, other: &Self, column_count: usize, [row_stride, column_stride]: [usize; 2]) -> Self {
        assert!(column_count > 0);
        assert!((self.column_count - 1) * row_stride + (column_count - 1) * column_stride < other.values.len());
        let mut product = Self::zeros(self.row_count(), column_count);
        // SAFETY: `self` and `product` are passed with their own shapes, and the assertion above shows that the view
        // lies within `other`. `product` is a new allocation, so it overlaps neither input.
        unsafe {
            matrixmultiply::sgemm(
                self.row_count(),
                self.column_count,
                column_count,
                1.0,
                self.values.as_ptr(),
                self.column_count as isize,
                1,
                other.values.as_ptr(),
                row_stride as isize,
                column_stride as isize,
                0.0,
                product.values.as_mut_ptr(),
                column_count as isize,
                1,
            );
        }
        product
    }

    /// Makes the rows orthonormal with the modified Gram-Schmidt process. A row that is (nearly) a linear combination
    /// of earlier rows becomes zero.
    pub(crate) fn orthonormalize_rows(&mut self) {
        /// If less than this remains of a unit row's squared norm, the remainder is mostly rounding error.
        const MIN_SQUARED_NORM: f32 = 1e-9;

        for index in 0..self.row_count() {
            let (earlier_rows, rest) = self.values.split_at_mut(index * self.column_count);
            let row = &mut rest[..self.column_count];
            normalize(row);
            // The second pass removes the rounding error of the first.
            for _ in 0..2 {
                for earlier_row in earlier_rows.chunks_exact(self.column_count) {
                    add_scaled(row, -dot(row, earlier_row), earlier_row);
                }
            }
            if dot(row, row) < MIN_SQUARED_NORM {
                row.fill(0.0);
            }
            normalize(row);
        }
    }
}

/// Adds `factor × vector` to `sum`.
pub(crate) fn add_scaled(sum: &mut [f32], factor: f32, vector: &[f32]) {
    for (sum, value) in sum.iter_mut().zip(vector) {
        *sum += factor * value;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn products_of_rectangular_matrices() {
        let left = Matrix::from_rows(3, [[1.0, 2.0, 3.0]]);
        let right = Matrix::from_rows(2, [[1.0, 4.0], [2.0, 5.0], [3.0, 6.0]]);
        let right_transposed = Matrix::from_rows(3, [[1.0, 2.0, 3.0], [4.0, 5.0, 6.0]]);
        let expected = Matrix::from_rows(2, [[14.0, 32.0]]);
        assert_eq!(left.multiply(&right), expected);
        assert_eq!(left.multiply_transposed(&right_transposed), expected);
    }

    #[test]
    fn dependent_rows_become_zero() {
        let mut matrix = Matrix::from_rows(2, [[2.0, 0.0], [-3.0, 0.0], [0.0, 0.0], [3.0, 4.0]]);
        matrix.orthonormalize_rows();
        assert_eq!(
            matrix,
            Matrix::from_rows(2, [[1.0, 0.0], [0.0, 0.0], [0.0, 0.0], [0.0, 1.0]])
        );
    }
}
