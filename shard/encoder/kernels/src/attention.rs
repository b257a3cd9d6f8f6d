//! Multi-head attention (Vaswani et al. 2017), in 32-bit floats.

use std::f32::consts::LOG2_E;

use fearless_simd::prelude::*;
use fearless_simd::{Level, dispatch, f32x16};

use crate::math::{LANES, exp2, load};

/// The queries that are computed together. With two vectors for each, their sums take 12 registers.
const TILE: usize = 6;

/// The attention of one sequence of tokens to itself.
#[derive(Debug, Clone, Copy)]
pub struct Attention<'a> {
    /// For each token, its query, its key and its value, each of `width` channels.
    pub projections: &'a [f32],
    /// The number of channels of all heads together.
    pub width: usize,
    /// The number of heads, which must divide `width`.
    pub heads: usize,
    /// Whether a token only attends to itself and earlier ones.
    pub is_causal: bool,
    /// How many equal tokens each token stands for. `None` means one.
    pub counts: Option<&'a [f32]>,
}

impl Attention<'_> {
    /// Fills `output` with the results of consecutive tokens, beginning with `first_token`.
    pub fn compute(&self, first_token: usize, output: &mut [f32]) {
        dispatch!(Level::new(), simd => self.compute_with(simd, first_token, output));
    }

    #[inline(always)]
    fn compute_with<S: Simd>(&self, simd: S, first_token: usize, output: &mut [f32]) {
        let tokens: Vec<&[f32]> = self.projections.chunks_exact(3 * self.width).collect();
        let head_width = self.width / self.heads;
        let band = 2 * S::f32s::LEN;
        let padded_tokens = tokens.len().next_multiple_of(band.max(LANES));
        let padded_head_width = head_width.next_multiple_of(band);

        // A token that stands for several gets their total weight. Padding gets none.
        let mut biases = vec![f32::NEG_INFINITY; padded_tokens];
        for (token, bias) in biases[..tokens.len()].iter_mut().enumerate() {
            *bias = self.counts.map_or(0.0, |counts| counts[token].log2());
        }

        let mut keys = vec![0.0; padded_tokens * head_width];
        let mut values = vec![0.0; padded_head_width * tokens.len()];
        let mut weights = vec![0.0; TILE * padded_tokens];
        let mut means = vec![0.0; TILE * padded_head_width];
        for start in (0..self.width).step_by(head_width) {
            let part = |token: usize, part: usize| &tokens[token][part * self.width + start..][..head_width];
            for token in 0..tokens.len() {
                let key_band = &mut keys[token / band * band * head_width..];
                for (channel, key) in key_band.chunks_exact_mut(band).zip(part(token, 1)) {
                    channel[token % band] = *key;
                }
                let mut rows = values.chunks_exact_mut(tokens.len() * band);
                let whole_bands = part(token, 2).chunks_exact(band);
                let rest = whole_bands.remainder();
                for (value, rows) in whole_bands.zip(&mut rows) {
                    rows[token * band..][..band].copy_from_slice(value);
                }
                if let Some(rows) = rows.next() {
                    rows[token * band..][..rest.len()].copy_from_slice(rest);
                }
            }

            for (index, output) in output.chunks_mut(TILE * self.width).enumerate() {
                let first = first_token + index * TILE;
                // Repeat the last token to fill the tile.
                let queries = std::array::from_fn(|row| part((first + row).min(tokens.len() - 1), 0));
                multiply(simd, queries, &keys, &mut weights);

                let mut totals = [0.0; TILE];
                for (row, logits) in weights.chunks_exact_mut(padded_tokens).enumerate() {
                    if self.is_causal {
                        logits[(first + row + 1).min(padded_tokens)..].fill(f32::NEG_INFINITY);
                    }
                    totals[row] = exponentiate(simd, logits, LOG2_E / (head_width as f32).sqrt(), &biases);
                }

                let rows = std::array::from_fn(|row| &weights[row * padded_tokens..][..tokens.len()]);
                multiply(simd, rows, &values, &mut means);
                let results = means.chunks_exact(padded_head_width).zip(totals);
                for (output, (sums, total)) in output.chunks_exact_mut(self.width).zip(results) {
                    let inverse = total.recip();
                    for (output, sum) in output[start..][..head_width].iter_mut().zip(sums) {
                        *output = sum * inverse;
                    }
                }
            }
        }
    }
}

/// Multiplies `rows` by a matrix that is stored in `bands` of columns, each two vectors wide and row-major.
///
/// Inlined into its caller, the loop would no longer have all registers to itself.
#[inline(never)]
fn multiply<S: Simd>(simd: S, rows: [&[f32]; TILE], bands: &[f32], output: &mut [f32]) {
    simd.vectorize(
        #[inline(always)]
        || multiply_inline(simd, rows, bands, output),
    );
}

#[inline(always)]
fn multiply_inline<S: Simd>(simd: S, rows: [&[f32]; TILE], bands: &[f32], output: &mut [f32]) {
    let lanes = S::f32s::LEN;
    let output_width = output.len() / TILE;
    let [a, b, c, d, e, f] = rows;

    for (index, band) in bands.chunks_exact(2 * lanes * a.len()).enumerate() {
        let mut sums = [[S::f32s::splat(simd, 0.0); 2]; TILE];
        let columns = a.iter().zip(b).zip(c).zip(d).zip(e).zip(f);
        for ((((((a, b), c), d), e), f), factors) in columns.zip(band.chunks_exact(2 * lanes)) {
            let left = S::f32s::from_slice(simd, &factors[..lanes]);
            let right = S::f32s::from_slice(simd, &factors[lanes..]);
            for (sums, value) in sums.iter_mut().zip([*a, *b, *c, *d, *e, *f]) {
                *sums = [left.mul_add(value, sums[0]), right.mul_add(value, sums[1])];
            }
        }
        for (row, [left, right]) in sums.iter().enumerate() {
            let output = &mut output[row * output_width + index * 2 * lanes..][..2 * lanes];
            left.store_slice(&mut output[..lanes]);
            right.store_slice(&mut output[lanes..]);
        }
    }
}

/// Replaces each logit with a number proportional to 2 to the power of `logit * scale + bias`, and returns their sum.
#[inline(always)]
fn exponentiate<S: Simd>(simd: S, logits: &mut [f32], scale: f32, biases: &[f32]) -> f32 {
    let blocks = logits.as_chunks_mut().0;
    let mut maxima = f32x16::splat(simd, f32::NEG_INFINITY);
    for (block, biases) in blocks.iter_mut().zip(biases.as_chunks().0) {
        let scaled = load(simd, block).mul_add(scale, load(simd, biases));
        maxima = maxima.max(scaled);
        scaled.store_array(block);
    }

    let maximum = maxima.reduce_max();
    let mut sums = f32x16::splat(simd, 0.0);
    for block in blocks {
        let powers = exp2(simd, load(simd, block) - maximum);
        sums += powers;
        powers.store_array(block);
    }
    sums.reduce_sum()
}

#[cfg(test)]
mod tests {
    use rand::RngExt;

    use super::*;
    use crate::test_data::{floats, rng};

    /// The textbook formula for one token.
    fn reference(attention: &Attention<'_>, token: usize) -> Vec<f32> {
        let head_width = attention.width / attention.heads;
        let parts: Vec<_> = attention.projections.chunks(head_width).collect();
        let part = |token: usize, part: usize, head: usize| parts[(3 * token + part) * attention.heads + head];
        let tokens = parts.len() / (3 * attention.heads);
        let visible = if attention.is_causal { token + 1 } else { tokens };
        let head = |head| {
            let weight = |other: usize| {
                let products = part(token, 0, head).iter().zip(part(other, 1, head));
                let logit = products.map(|(a, b)| f64::from(a * b)).sum::<f64>() / (head_width as f64).sqrt();
                logit.exp() * attention.counts.map_or(1.0, |counts| f64::from(counts[other]))
            };
            let weights: Vec<_> = (0..visible).map(weight).collect();
            (0..head_width).map(move |channel| {
                let terms = (0..visible).map(|other| weights[other] * f64::from(part(other, 2, head)[channel]));
                (terms.sum::<f64>() / weights.iter().sum::<f64>()) as f32
            })
        };
        (0..attention.heads).flat_map(head).collect()
    }

    #[test]
    fn any_shape_matches_the_formula_however_its_tokens_are_split() {
        let mut rng = rng();
        for case in 0..60 {
            let [tokens, heads, head_width] = [70, 4, 73].map(|limit| rng.random_range(1..limit));
            let width = heads * head_width;
            let counts: Vec<f32> = (0..tokens).map(|_| rng.random_range(1..40) as f32).collect();
            let attention = Attention {
                projections: &floats(&mut rng, 3 * width * tokens, 3.0),
                width,
                heads,
                is_causal: case % 2 == 0,
                counts: (case % 3 == 0).then_some(&counts),
            };

            let mut whole = vec![0.0; tokens * width];
            attention.compute(0, &mut whole);
            let expected = (0..tokens).flat_map(|token| reference(&attention, token));
            for (actual, expected) in whole.iter().zip(expected) {
                assert!((actual - expected).abs() < 2e-4, "case {case}: {actual} {expected}");
            }

            let first = rng.random_range(0..tokens);
            let mut part = vec![0.0; rng.random_range(1..=tokens - first) * width];
            attention.compute(first, &mut part);
            assert_eq!(part, whole[first * width..][..part.len()], "case {case}");
        }
    }
}
