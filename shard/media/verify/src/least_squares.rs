//! Small fits: weighted least squares, and weighted medians.

/// The normal equations for `N` unknowns.
pub(crate) struct LeastSquares<const N: usize> {
    matrix: [[f64; N]; N],
    right: [f64; N],
}

impl<const N: usize> LeastSquares<N> {
    /// Each unknown is drawn to 0 with its weight, which must be positive; so there always is one solution.
    pub(crate) fn new(weights: [f32; N]) -> Self {
        let matrix = std::array::from_fn(|i| std::array::from_fn(|j| if i == j { weights[i].into() } else { 0.0 }));
        Self {
            matrix,
            right: [0.0; N],
        }
    }

    /// Asks that the unknowns, times `factors`, add up to `value`.
    pub(crate) fn add(&mut self, factors: [f32; N], value: f32, weight: f32) {
        let factors = factors.map(f64::from);
        for i in 0..N {
            let weighted = f64::from(weight) * factors[i];
            self.right[i] += weighted * f64::from(value);
            for (entry, factor) in self.matrix[i].iter_mut().zip(factors) {
                *entry += weighted * factor;
            }
        }
    }

    /// Gauss-Jordan elimination; the matrix is positive definite and needs no pivoting.
    pub(crate) fn solve(mut self) -> [f32; N] {
        for i in 0..N {
            let (row, right) = (self.matrix[i], self.right[i]);
            for other in (0..N).filter(|&other| other != i) {
                let factor = self.matrix[other][i] / row[i];
                self.right[other] -= factor * right;
                for (entry, above) in self.matrix[other].iter_mut().zip(row) {
                    *entry -= factor * above;
                }
            }
        }
        std::array::from_fn(|i| (self.right[i] / self.matrix[i][i]) as f32)
    }
}

/// The median of values with weights; 0 of none.
pub(crate) fn weighted_median(values: impl Iterator<Item = (f32, f32)>) -> f32 {
    let mut values: Vec<_> = values.collect();
    values.sort_by(|a, b| a.0.total_cmp(&b.0));
    let mut left = values.iter().map(|(_, weight)| weight).sum::<f32>() / 2.0;
    for (value, weight) in values {
        left -= weight;
        if left < 0.0 {
            return value;
        }
    }
    0.0
}

/// The median; 0 of none.
pub(crate) fn median(values: impl Iterator<Item = f32>) -> f32 {
    quantile(values, 0.5)
}

/// The value below which this share of the values lies, which is less than 1; 0 of none.
pub(crate) fn quantile(values: impl Iterator<Item = f32>, share: f32) -> f32 {
    let mut values: Vec<_> = values.collect();
    let rank = (values.len() as f32 * share) as usize;
    if values.is_empty() {
        0.0
    } else {
        *values.select_nth_unstable_by(rank, f32::total_cmp).1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_found() {
        let mut fit = LeastSquares::new([1e-6; 2]);
        (0..5).for_each(|x| fit.add([1.0, x as f32], 3.0 - 2.0 * x as f32, 1.0));
        let [offset, slope] = fit.solve();
        assert!((offset - 3.0).abs() < 1e-3 && (slope + 2.0).abs() < 1e-3);
    }

    #[test]
    fn weights_move_the_median() {
        assert_eq!(median([9.0, 1.0, 5.0].into_iter()), 5.0);
        assert_eq!(weighted_median([(9.0, 3.0), (1.0, 1.0), (5.0, 1.0)].into_iter()), 9.0);
    }
}
