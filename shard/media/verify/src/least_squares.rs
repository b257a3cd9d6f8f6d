//! Weighted linear least squares with ridge regularization, for problems with a few unknowns.

use std::array::from_fn;

/// The normal equations `matrix * x = rhs` of a least-squares problem with `N` unknowns.
pub(crate) struct LeastSquares<const N: usize> {
    matrix: [[f64; N]; N],
    rhs: [f64; N],
}

impl<const N: usize> LeastSquares<N> {
    /// Creates a problem without equations. `ridge[i]` is the L2 penalty on unknown `i`. All penalties must be
    /// positive, which guarantees a unique solution.
    pub(crate) fn new(ridge: [f32; N]) -> Self {
        Self {
            matrix: from_fn(|i| from_fn(|j| if i == j { ridge[i].into() } else { 0.0 })),
            rhs: [0.0; N],
        }
    }

    /// Adds the equation `coefficients · x = target`, whose squared residual is multiplied by `weight`.
    pub(crate) fn add_equation(&mut self, coefficients: [f32; N], target: f32, weight: f32) {
        let coefficients = coefficients.map(f64::from);
        for i in 0..N {
            let weighted = f64::from(weight) * coefficients[i];
            self.rhs[i] += weighted * f64::from(target);
            for (entry, coefficient) in self.matrix[i].iter_mut().zip(coefficients) {
                *entry += weighted * coefficient;
            }
        }
    }

    /// Solves for the unknowns by Gauss-Jordan elimination. The matrix is positive definite, so no rows are swapped.
    pub(crate) fn solve(mut self) -> [f32; N] {
        for pivot in 0..N {
            let pivot_row = self.matrix[pivot];
            let pivot_rhs = self.rhs[pivot];
            for row in (0..N).filter(|&row| row != pivot) {
                let factor = self.matrix[row][pivot] / pivot_row[pivot];
                self.rhs[row] -= factor * pivot_rhs;
                for (entry, pivot_entry) in self.matrix[row].iter_mut().zip(pivot_row) {
                    *entry -= factor * pivot_entry;
                }
            }
        }
        from_fn(|i| (self.rhs[i] / self.matrix[i][i]) as f32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fits_a_line() {
        let mut system = LeastSquares::new([1e-6; 2]);
        for x in 0..5 {
            system.add_equation([1.0, x as f32], 3.0 - 2.0 * x as f32, 1.0);
        }

        let [intercept, slope] = system.solve();

        assert!((intercept - 3.0).abs() < 1e-3);
        assert!((slope + 2.0).abs() < 1e-3);
    }
}
