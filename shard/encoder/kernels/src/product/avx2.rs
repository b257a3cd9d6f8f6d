//! The integer product for CPUs with AVX2, but without VNNI.
//!
//! `vpmaddubsw` multiplies 32 pairs of bytes, and leaves 16 sums of 16 bits. Libraries widen these to 32 bits at once,
//! with a second multiplication, which halves the throughput. This product first adds up eight such results in 16 bits.
//! Each sum is then the dot product of a strand of the token and a strand of the weights. It cannot overflow, because
//! the product of the two strands' lengths is limited (Cauchy-Schwarz).
//!
//! Widening multiplies by a factor of our choice, so each strand of weights gets a scale of its own at no cost.

use std::arch::x86_64::*;
use std::slice::ChunksMut;

use fearless_simd::prelude::*;
use fearless_simd::{Avx2, i8x32, i16x16, i32x8, kernel};

use super::{
    GROUP, MAX_TOKEN_STRAND_LENGTH, MIN_STEP, Product, ProductError, STRAND_ROUNDING_ERROR, ZERO_POINT, round,
};

/// The greatest Euclidean length of a strand of quantized weights.
const MAX_STRAND_LENGTH: f32 = i16::MAX as f32 / MAX_TOKEN_STRAND_LENGTH;
/// The limit of a weight, and of the sum of a pair of weights. Rounded, that sum is at most 128, so `vpmaddubsw` does not
/// saturate when it multiplies the pair by codes of up to 255.
const MAX_WEIGHT: f32 = 127.0;
/// The scale of a row's largest strand. A greater one would gain less than 1 % of precision.
const MAX_SCALE: usize = 64;

/// The inputs that one instruction multiplies for each output.
const QUAD: usize = 4;
/// The outputs in one register.
const VECTOR: usize = 8;
/// The registers of outputs that are computed together.
const VECTORS: usize = 2;
const PANEL: usize = VECTORS * VECTOR;
/// The most tokens that are computed together. Their sums take 12 of the 16 registers.
const TILE: usize = 6;

/// The weights of [`GROUP`] inputs and [`PANEL`] outputs, in the order of their use.
#[derive(Clone, Copy, Default)]
#[repr(C, align(64))]
struct Block {
    /// The initial value of each strand's sum, which cancels the tokens' [`ZERO_POINT`]. Both may wrap around.
    offsets: [[i16; 2 * VECTOR]; VECTORS],
    weights: [[[i8; QUAD * VECTOR]; VECTORS]; GROUP / QUAD],
    scales: [[i16; 2 * VECTOR]; VECTORS],
}

pub(super) struct Avx2Product {
    avx2: Avx2,
    /// For each panel of outputs, a block for each group of inputs.
    blocks: Vec<Block>,
    input_width: usize,
    output_width: usize,
}

impl Avx2Product {
    /// Rounds and packs `weights`. Also returns the size of each output's quantization step.
    pub(super) fn new(avx2: Avx2, weights: &[f32], input_width: usize) -> (Self, Vec<f32>) {
        let output_width = weights.len() / input_width;
        let groups = input_width / GROUP;
        assert!(input_width.is_multiple_of(GROUP) && output_width.is_multiple_of(PANEL));
        // The scaled sums of all strands must fit in 32 bits.
        let max_scale = MAX_SCALE.min((1 << 16) / (2 * groups)) as f32;

        let mut blocks = vec![Block::default(); output_width / PANEL * groups];
        let mut steps = Vec::with_capacity(output_width);
        for (output, row) in weights.chunks_exact(input_width).enumerate() {
            let row = row.as_chunks().0;
            let strand_steps: Vec<[f32; 2]> = row.iter().map(smallest_steps).collect();
            let step = strand_steps.as_flattened().iter().copied().fold(MIN_STEP, f32::max) / max_scale;
            steps.push(step);

            let panel = &mut blocks[output / PANEL * groups..];
            for ((block, group), strand_steps) in panel.iter_mut().zip(row).zip(strand_steps) {
                let scales = strand_steps.map(|strand_step| ((strand_step / step) as i16 + 1).min(max_scale as i16));
                block.set(output % PANEL, group, scales, step);
            }
        }

        let product = Self {
            avx2,
            blocks,
            input_width,
            output_width,
        };
        (product, steps)
    }
}

/// Returns the smallest quantization step that keeps each of the two strands of `group` within all limits.
fn smallest_steps(group: &[f32; GROUP]) -> [f32; 2] {
    let mut squares = [0.0; QUAD];
    let mut magnitudes = [0.0; QUAD];
    for &[a, b, c, d] in group.as_chunks().0 {
        for (lane, (weight, pair_sum)) in [a, b, c, d].into_iter().zip([a + b, a + b, c + d, c + d]).enumerate() {
            squares[lane] += weight * weight;
            magnitudes[lane] = weight.abs().max(pair_sum.abs()).max(magnitudes[lane]);
        }
    }
    [0, 2].map(|lane| {
        let length = (squares[lane] + squares[lane + 1]).sqrt();
        let magnitude = magnitudes[lane].max(magnitudes[lane + 1]);
        (length / (MAX_STRAND_LENGTH - STRAND_ROUNDING_ERROR)).max(magnitude / MAX_WEIGHT)
    })
}

impl Block {
    /// Stores the weights of one output. The quantization step of each strand is its scale times `step`.
    fn set(&mut self, output: usize, group: &[f32; GROUP], scales: [i16; 2], step: f32) {
        let vector = output / VECTOR;
        let lane = output % VECTOR;
        let [first, second] = scales.map(|scale| (f32::from(scale) * step).recip());

        let mut sums = [0; 2];
        for (weights, [a, b, c, d]) in self.weights.iter_mut().zip(group.as_chunks().0) {
            let codes = [a * first, b * first, c * second, d * second].map(round);
            weights[vector].as_chunks_mut().0[lane] = codes;
            let [a, b, c, d] = codes.map(i16::from);
            sums = [sums[0] + a + b, sums[1] + c + d];
        }
        self.offsets[vector].as_chunks_mut().0[lane] = sums.map(|sum| sum.wrapping_mul(-i16::from(ZERO_POINT)));
        self.scales[vector].as_chunks_mut().0[lane] = scales;
    }
}

impl Product for Avx2Product {
    fn multiply(&self, tokens: &[u8], sums: &mut [i32]) -> Result<(), ProductError> {
        let groups = self.input_width / GROUP;
        let tokens: Vec<&[[u8; GROUP]]> = tokens.as_chunks().0.chunks_exact(groups).collect();
        let panels = self.blocks.chunks_exact(groups);
        let next_panels = panels.clone().cycle().skip(1);

        for (index, (panel, next_panel)) in panels.zip(next_panels).enumerate() {
            let tiles = tokens.chunks(TILE).zip(sums.chunks_mut(TILE * self.output_width));
            for (tile_index, (tile, sums)) in tiles.enumerate() {
                let multiply_tile = match tile.len() {
                    1 | 2 => multiply_tile::<2>,
                    3 | 4 => multiply_tile::<4>,
                    _ => multiply_tile::<TILE>,
                };
                let sums = sums[index * PANEL..].chunks_mut(self.output_width);
                multiply_tile(self.avx2, tile, panel, Lookahead { next_panel, tile_index }, sums);
            }
        }
        Ok(())
    }
}

/// The weights to load into the cache while a tile is computed. Each of a panel's first tiles loads a part of the next
/// panel, which would otherwise wait for main memory.
#[derive(Clone, Copy)]
struct Lookahead<'a> {
    next_panel: &'a [Block],
    tile_index: usize,
}

kernel!(
    /// Multiplies up to `ROWS` tokens by one panel, and writes the results to the start of each row of `sums`.
    #[inline(always)]
    fn multiply_tile<const ROWS: usize>(
        avx2: Avx2,
        tile: &[&[[u8; GROUP]]],
        panel: &[Block],
        ahead: Lookahead<'_>,
        sums: ChunksMut<'_, i32>,
    ) {
        const CACHE_LINE: usize = 64;
        const PREFETCHES: usize = 2;
        // Repeat the last token to fill the tile.
        let mut tokens = [&tile[0][..panel.len()]; ROWS];
        for (row, token) in tokens.iter_mut().enumerate() {
            *token = &tile[row.min(tile.len() - 1)][..panel.len()];
        }
        let first_line = ahead.tile_index % (size_of::<Block>() / CACHE_LINE / PREFETCHES) * PREFETCHES;
        let mut totals = [[_mm256_setzero_si256(); VECTORS]; ROWS];

        for (group, (block, next_block)) in panel.iter().zip(ahead.next_panel).enumerate() {
            for line in first_line..first_line + PREFETCHES {
                _mm_prefetch::<_MM_HINT_T1>(
                    std::ptr::from_ref(next_block)
                        .cast::<i8>()
                        .wrapping_add(line * CACHE_LINE),
                );
            }

            let offsets = [0, 1].map(|vector| __m256i::from(i16x16::load_array_ref(avx2, &block.offsets[vector])));
            let mut strands = [offsets; ROWS];
            let groups = tokens.map(|token| &token[group]);
            // The compiler does not unroll a loop over these steps.
            add_step::<0, ROWS>(avx2, &groups, block, &mut strands);
            add_step::<1, ROWS>(avx2, &groups, block, &mut strands);
            add_step::<2, ROWS>(avx2, &groups, block, &mut strands);
            add_step::<3, ROWS>(avx2, &groups, block, &mut strands);
            add_step::<4, ROWS>(avx2, &groups, block, &mut strands);
            add_step::<5, ROWS>(avx2, &groups, block, &mut strands);
            add_step::<6, ROWS>(avx2, &groups, block, &mut strands);
            add_step::<7, ROWS>(avx2, &groups, block, &mut strands);

            let scales = [0, 1].map(|vector| __m256i::from(i16x16::load_array_ref(avx2, &block.scales[vector])));
            for (totals, strands) in totals.iter_mut().zip(strands) {
                for ((total, strand), scales) in totals.iter_mut().zip(strands).zip(scales) {
                    *total = _mm256_add_epi32(*total, _mm256_madd_epi16(strand, scales));
                }
            }
        }

        for (sums, [left, right]) in sums.zip(&totals) {
            i32x8::simd_from(avx2, *left).store_slice(&mut sums[..VECTOR]);
            i32x8::simd_from(avx2, *right).store_slice(&mut sums[VECTOR..PANEL]);
        }
    }
);

/// Adds the products of one quad of each token's group to the sums of its strands. This is assembly, because the compiler
/// would reorder the additions of intrinsics until their operands no longer fit in the registers.
#[inline]
#[target_feature(enable = "avx2")]
#[allow(unsafe_code)]
fn add_step<const STEP: usize, const ROWS: usize>(
    avx2: Avx2,
    groups: &[&[u8; GROUP]; ROWS],
    block: &Block,
    strands: &mut [[__m256i; VECTORS]; ROWS],
) {
    let [left_weights, right_weights] =
        [0, 1].map(|vector| __m256i::from(i8x32::load_array_ref(avx2, &block.weights[STEP][vector])));
    for ([left, right], group) in strands.iter_mut().zip(groups) {
        let quad = _mm256_set1_epi32(i32::from_le_bytes(group.as_chunks().0[STEP]));
        // SAFETY: these instructions belong to AVX2, and only use the registers that are declared.
        unsafe {
            std::arch::asm!(
                "vpmaddubsw {products}, {quad}, {left_weights}",
                "vpmaddubsw {quad}, {quad}, {right_weights}",
                "vpaddw {left}, {left}, {products}",
                "vpaddw {right}, {right}, {quad}",
                quad = inout(ymm_reg) quad => _,
                products = out(ymm_reg) _,
                left_weights = in(ymm_reg) left_weights,
                right_weights = in(ymm_reg) right_weights,
                left = inout(ymm_reg) *left,
                right = inout(ymm_reg) *right,
                options(nomem, nostack, preserves_flags),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use fearless_simd::Level;

    use super::*;
    use crate::test_data::{floats, rng};

    /// Returns the rounded weights of `output`, and their scales.
    fn unpack(product: &Avx2Product, output: usize) -> Vec<(i32, i32)> {
        let panel = &product.blocks[output / PANEL * (product.input_width / GROUP)..];
        let [vector, lane] = [output % PANEL / VECTOR, output % VECTOR];
        let weight = |input: usize| {
            let block = &panel[input / GROUP];
            let code = block.weights[input % GROUP / QUAD][vector][lane * QUAD + input % QUAD];
            (code.into(), block.scales[vector][2 * lane + input % QUAD / 2].into())
        };
        (0..product.input_width).map(weight).collect()
    }

    #[test]
    fn sums_are_exact_for_the_longest_tokens_that_are_parallel_to_the_weights() {
        let Some(avx2) = Level::new().as_avx2() else { return };
        let mut rng = rng();
        for (case, width) in [32, 96, 768, 32_768].into_iter().cycle().take(20).enumerate() {
            let outputs = PANEL * (1 + case % 3);
            let mut weights = floats(&mut rng, outputs * width, 1.0);
            // Dense rows reach the limit of a strand's length, and sparse ones that of a weight or a pair.
            for (index, weight) in weights.iter_mut().enumerate() {
                let is_kept = [true, index % 32 < 2, index % 32 == 5, false, true][index / width % 5];
                *weight = f32::from(is_kept) * if case % 3 == 0 { 1.0 } else { *weight };
            }
            let (product, steps) = Avx2Product::new(avx2, &weights, width);
            let rows: Vec<_> = (0..outputs).map(|output| unpack(&product, output)).collect();
            for (index, ((code, scale), weight)) in rows.iter().flatten().zip(&weights).enumerate() {
                assert!((*code as f32 - weight / (*scale as f32 * steps[index / width])).abs() < 0.501);
            }

            let stretch = MAX_TOKEN_STRAND_LENGTH / MAX_STRAND_LENGTH;
            let token = |(index, row): (usize, &Vec<(i32, i32)>)| -> Vec<i32> {
                let factor = if index % 2 == 0 { stretch } else { -stretch };
                let code = |(code, _): &(i32, i32)| ((*code as f32 * factor) as i32).clamp(-127, 127);
                row.iter().map(code).collect()
            };
            let tokens: Vec<_> = rows.iter().enumerate().skip(case % 7).map(token).collect();
            let codes: Vec<u8> = tokens.iter().flatten().map(|value| (value + 128) as u8).collect();
            let mut sums = vec![0; tokens.len() * outputs];
            product.multiply(&codes, &mut sums).unwrap();
            for (index, sum) in sums.into_iter().enumerate() {
                let terms = tokens[index / outputs].iter().zip(&rows[index % outputs]);
                let expected: i64 = terms
                    .map(|(value, (code, scale))| i64::from(value * code * scale))
                    .sum();
                assert_eq!(i64::from(sum), expected, "case {case}, sum {index}");
            }
        }
    }
}
