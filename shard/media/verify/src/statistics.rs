//! Medians and quantiles.

/// Returns the weighted median of `(value, weight)` pairs, or 0 if the total weight is 0.
pub(crate) fn weighted_median(pairs: impl Iterator<Item = (f32, f32)>) -> f32 {
    let mut pairs: Vec<_> = pairs.collect();
    pairs.sort_by(|(a, _), (b, _)| a.total_cmp(b));

    let mut remaining_weight = pairs.iter().map(|(_, weight)| weight).sum::<f32>() / 2.0;
    for (value, weight) in pairs {
        remaining_weight -= weight;
        if remaining_weight < 0.0 {
            return value;
        }
    }
    0.0
}

/// Returns the median, or 0 if there are no values.
pub(crate) fn median(values: impl Iterator<Item = f32>) -> f32 {
    quantile(values, 0.5)
}

/// Returns the `q`-quantile without interpolation, or 0 if there are no values. `q` must be in `0.0..1.0`.
pub(crate) fn quantile(values: impl Iterator<Item = f32>, q: f32) -> f32 {
    let mut values: Vec<_> = values.collect();
    if values.is_empty() {
        return 0.0;
    }

    let rank = (values.len() as f32 * q) as usize;
    let (_, value, _) = values.select_nth_unstable_by(rank, f32::total_cmp);
    *value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weights_shift_the_median() {
        assert_eq!(median([9.0, 1.0, 5.0].into_iter()), 5.0);
        assert_eq!(weighted_median([(9.0, 3.0), (1.0, 1.0), (5.0, 1.0)].into_iter()), 9.0);
    }
}
