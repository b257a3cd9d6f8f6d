//! RaBitQ codes with two bits per dimension (Gao and Long, 2024; Gao et al., 2025).
//!
//! A code approximates the residual `r` of a vector from its centroid `c` as `scale × v`. With one bit, `v` has the
//! signs of `r`. With both bits, its values are ±1 and ±3. The two bits are stored in separate arrays, so that a scan
//! reads the second bit only for promising vectors.
//!
//! With `scale = |r|² / (r · v)`, the product `scale × (q · v)` is an unbiased estimate of `q · r`, and its error is
//! normally distributed and proportional to `|q|`. Each code also stores the error that this estimate has for `q = c`.
//! That makes the part of a query that is parallel to the centroid exact, so only the orthogonal part causes errors.

use std::io;

use roaring::RoaringBitmap;

use super::bit_planes::{BitPlane, BlockPlane, RowPlane};
use super::centroids::CentroidScore;
use super::transform::Transformed;
use crate::binary::{Reader, Writer};
use crate::matrix::add_scaled;
use crate::simd::fast_scan::{BLOCK_SIZE, LookupTables};
use crate::{IndexError, dot};

/// The standard error of a 1-bit estimate, divided by `scale × |q|`. For Gaussian residuals, it is √(1 - 2/π).
const ONE_BIT_ERROR: f32 = 0.603;
/// The standard error of a 2-bit estimate, divided by `scale × |q|`. The 2-bit scale is less than half as large.
const TWO_BIT_ERROR: f32 = 0.65;
/// Covers the floating-point rounding in an estimate.
const FLOAT_ERROR: f32 = 5e-6;

/// The first bits, each with four factors: the scale, the centroid correction, and the two exact components.
type FirstBits = BlockPlane<4>;
/// The second bits, each with two factors: the scale and the centroid correction.
type SecondBits = RowPlane<2>;

/// The codes of a segment, addressed by their position in the concatenated posting lists.
pub(super) struct Codes {
    first_bits: FirstBits,
    second_bits: SecondBits,
}

impl Codes {
    pub(super) fn zeroed(dimension: usize, count: usize) -> Self {
        Self {
            first_bits: BitPlane::zeroed(dimension, count),
            second_bits: BitPlane::zeroed(dimension, count),
        }
    }

    pub(super) fn bytes_per_vector(dimension: usize) -> usize {
        FirstBits::bytes_per_vector(dimension) + SecondBits::bytes_per_vector(dimension)
    }

    /// Encodes `vector` at `position`, and returns its distance from `centroid`.
    pub(super) fn encode(&mut self, position: u32, vector: Transformed, centroid: &Transformed) -> f32 {
        let exact = [0, 1].map(|index| vector.exact[index] - centroid.exact[index]);
        let mut residual = vector.rotated;
        add_scaled(&mut residual, -1.0, &centroid.rotated);
        let squared_norm = dot(&residual, &residual);
        let centroid_product = dot(&residual, &centroid.rotated);
        let factors = |levels: &[f32]| {
            let scale = squared_norm / dot(&residual, levels).max(f32::MIN_POSITIVE);
            let centroid_correction = centroid_product - scale * dot(&centroid.rotated, levels);
            [scale, centroid_correction]
        };

        let first_signs: Vec<f32> = residual.iter().map(|value| 1f32.copysign(*value)).collect();
        let [scale, centroid_correction] = factors(&first_signs);
        let first_factors = [scale, centroid_correction, exact[0], exact[1]];
        self.first_bits.set(position, &first_signs, first_factors);

        // The best uniform quantizer with four levels for Gaussian values has a step of one standard deviation.
        let step = (squared_norm / residual.len() as f32).sqrt();
        let remainders = residual.iter().map(|value| value - step.copysign(*value));
        let second_signs: Vec<f32> = remainders.map(|remainder| 1f32.copysign(remainder)).collect();
        let mut levels = second_signs.clone();
        add_scaled(&mut levels, 2.0, &first_signs);
        self.second_bits.set(position, &second_signs, factors(&levels));

        (squared_norm + dot(&exact, &exact)).sqrt()
    }

    /// Approximately reconstructs the vector at `position`.
    pub(super) fn decode(&self, position: u32, centroid: Transformed) -> Transformed {
        let [_, _, exact @ ..] = self.first_bits.factors(position);
        let [scale, _] = self.second_bits.factors(position);
        let mut vector = centroid;
        add_scaled(&mut vector.exact, 1.0, &exact);
        for (index, value) in vector.rotated.iter_mut().enumerate() {
            *value += scale * (2.0 * self.first_bits.sign(position, index) + self.second_bits.sign(position, index));
        }
        vector
    }

    /// Serializes the codes, with zeros for those at `redacted_positions`.
    pub(super) fn write(&self, writer: &mut Writer, redacted_positions: &RoaringBitmap) -> io::Result<()> {
        self.first_bits.write(writer, redacted_positions)?;
        self.second_bits.write(writer, redacted_positions)
    }

    pub(super) fn read(reader: &mut Reader, dimension: usize, count: usize) -> Result<Self, IndexError> {
        Ok(Self {
            first_bits: BitPlane::read(reader, dimension, count)?,
            second_bits: BitPlane::read(reader, dimension, count)?,
        })
    }
}

/// An estimated inner product with the query.
#[derive(Debug, Clone, Copy)]
pub(super) struct Estimate {
    pub(super) score: f32,
    pub(super) standard_error: f32,
}

impl Estimate {
    /// The score plus `margin` standard errors.
    #[inline(always)]
    pub(super) fn upper_bound(&self, margin: f32) -> f32 {
        self.score + margin * self.standard_error + FLOAT_ERROR
    }
}

/// The terms of an estimate that are the same for all vectors of a posting list.
#[derive(Clone, Copy)]
pub(super) struct ListTerms {
    centroid_score: f32,
    /// The projection of the query onto the centroid, as a multiple of the centroid.
    centroid_weight: f32,
    /// The standard errors of the estimates, divided by the scale of the code.
    one_bit_error: f32,
    two_bit_error: f32,
}

/// Estimates the scores of one query.
pub(super) struct Estimator<'a> {
    codes: &'a Codes,
    tables: LookupTables,
    query_exact: [f32; 2],
    query_squared_norm: f32,
}

impl<'a> Estimator<'a> {
    pub(super) fn new(codes: &'a Codes, query: &Transformed) -> Self {
        Self {
            codes,
            tables: LookupTables::new(&query.rotated),
            query_exact: query.exact,
            query_squared_norm: dot(&query.rotated, &query.rotated),
        }
    }

    pub(super) fn list_terms(&self, centroid: CentroidScore) -> ListTerms {
        let centroid_weight = centroid.rotated_product / centroid.squared_norm.max(1e-12);
        let orthogonal_squared_norm = (self.query_squared_norm - centroid_weight * centroid.rotated_product).max(0.0);
        let table_variance = self.tables.rounding_error().powi(2);
        ListTerms {
            centroid_score: centroid.score,
            centroid_weight,
            one_bit_error: (ONE_BIT_ERROR.powi(2) * orthogonal_squared_norm + table_variance).sqrt(),
            // The two table sums have the weights 2 and 1, so their variances add up to 2² + 1² = 5 times that of one.
            two_bit_error: (TWO_BIT_ERROR.powi(2) * orthogonal_squared_norm + 5.0 * table_variance).sqrt(),
        }
    }

    /// The inner products of the query with the first bits of the codes in `block`. Also prefetches `next_block`.
    #[inline]
    pub(super) fn first_bit_products(&self, block: usize, next_block: usize) -> [f32; BLOCK_SIZE] {
        self.codes.first_bits.inner_products(&self.tables, block, next_block)
    }

    /// The inner products of the query with the second bits of the codes at `positions`.
    pub(super) fn second_bit_products(&self, positions: &[u32]) -> Vec<f32> {
        self.codes.second_bits.inner_products(&self.tables, positions)
    }

    /// Returns the 1-bit estimate plus `margin` standard errors for each code in `block`. The results are valid only
    /// for the codes that belong to `list`.
    #[inline]
    pub(super) fn one_bit_upper_bounds(
        &self,
        list: &ListTerms,
        block: usize,
        first_products: &[f32; BLOCK_SIZE],
        margin: f32,
    ) -> [f32; BLOCK_SIZE] {
        let factors = self.codes.first_bits.block_factors(block);
        let mut upper_bounds = [0.0; BLOCK_SIZE];
        for (lane, upper_bound) in upper_bounds.iter_mut().enumerate() {
            let estimate = self.one_bit_estimate(list, factors.get(lane), first_products[lane]);
            *upper_bound = estimate.upper_bound(margin);
        }
        upper_bounds
    }

    #[inline(always)]
    fn one_bit_estimate(&self, list: &ListTerms, factors: [f32; 4], first_product: f32) -> Estimate {
        let [scale, correction, exact @ ..] = factors;
        Estimate {
            score: self.exact_terms(list, correction, exact) + scale * first_product,
            standard_error: scale * list.one_bit_error,
        }
    }

    #[inline(always)]
    pub(super) fn two_bit_estimate(&self, list: &ListTerms, position: u32, products: [f32; 2]) -> Estimate {
        let [_, _, exact @ ..] = self.codes.first_bits.factors(position);
        let [scale, correction] = self.codes.second_bits.factors(position);
        Estimate {
            score: self.exact_terms(list, correction, exact) + scale * (2.0 * products[0] + products[1]),
            standard_error: scale * list.two_bit_error,
        }
    }

    #[inline(always)]
    fn exact_terms(&self, list: &ListTerms, centroid_correction: f32, exact: [f32; 2]) -> f32 {
        let exact_product = self.query_exact[0] * exact[0] + self.query_exact[1] * exact[1];
        list.centroid_score + list.centroid_weight * centroid_correction + exact_product
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::SmallRng;

    use super::*;
    use crate::ivf::centroids::Centroids;
    use crate::ivf::transform::Transform;
    use crate::tests::data::{clustered, random_directions};

    #[test]
    fn estimates_are_unbiased_and_have_the_stated_standard_error() {
        const COUNT: usize = 2_000;
        let rng = &mut SmallRng::seed_from_u64(1);
        for dimension in [100, 512, 768] {
            let vectors = clustered(rng, COUNT + 1, dimension, 1);
            let directions = random_directions(rng, 3, dimension);
            let transform = Transform::from_means(&directions[0], &directions[1]);
            let mean = crate::matrix::Matrix::from_rows(dimension, &vectors).mean_row();
            let centroids = Centroids::new(dimension, [transform.apply(&mean)].into_iter());
            let mut codes = Codes::zeroed(dimension, COUNT);
            let positions: Vec<u32> = (0..COUNT as u32).collect();
            for (position, vector) in positions.iter().zip(&vectors) {
                codes.encode(*position, transform.apply(vector), &centroids.get(0));
            }
            let decoded = transform.invert(codes.decode(0, centroids.get(0)));
            assert!((dot(&decoded, &vectors[0]) - 1.0).abs() < 0.05);

            for query in [&vectors[COUNT], &directions[2]] {
                let transformed = transform.apply(query);
                let estimator = Estimator::new(&codes, &transformed);
                let list = estimator.list_terms(centroids.score_all(&transformed)[0]);
                let blocks = 0..COUNT.div_ceil(BLOCK_SIZE);
                let first: Vec<f32> = blocks
                    .flat_map(|block| estimator.first_bit_products(block, 0))
                    .collect();
                let second = estimator.second_bit_products(&positions);
                let check = |estimate: &dyn Fn(usize) -> Estimate| {
                    let error = |i| (estimate(i).score - dot(query, &vectors[i])) / estimate(i).standard_error;
                    let errors: Vec<f32> = (0..COUNT).map(error).collect();
                    let bias = errors.iter().sum::<f32>() / COUNT as f32;
                    let deviation = (dot(&errors, &errors) / COUNT as f32).sqrt();
                    assert!(bias.abs() < 0.1 && (deviation - 1.0).abs() < 0.1, "{bias}, {deviation}");
                };
                check(&|i| estimator.one_bit_estimate(&list, codes.first_bits.factors(i as u32), first[i]));
                check(&|i| estimator.two_bit_estimate(&list, i as u32, [first[i], second[i]]));
            }
        }
    }
}
