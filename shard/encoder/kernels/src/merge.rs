//! Merges tokens that have become equal.
//!
//! SigLIP pads every text to the same length, and attends to the padding. After the first layer, many padding tokens
//! are near copies of one another. One token that counts several times in the attention then gives nearly the same result
//! for less work (proportional attention, Bolya et al. 2023).

use fearless_simd::prelude::*;
use fearless_simd::{Level, dispatch};

use crate::math::{center, dot};

/// Merging at this correlation adds far less error than the quantization has. At 0.98, it would add about as much again.
const MIN_CORRELATION: f32 = 0.99;

/// The tokens that remain after [`merge_equal_tokens`].
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Merged {
    /// The mean of each group of tokens, in the order of the groups' first members.
    pub tokens: Vec<f32>,
    /// How many of the original tokens each one stands for.
    pub counts: Vec<f32>,
}

/// Groups each token with the most similar first member of an earlier group, if the two are nearly equal. The last
/// token stays by itself, because the embedding is taken from it.
pub fn merge_equal_tokens(tokens: &[f32], width: usize) -> Merged {
    let groups = dispatch!(Level::new(), simd => assign_groups(simd, tokens, width));

    let mut merged = Merged::default();
    for (token, group) in tokens.chunks_exact(width).zip(groups) {
        if group == merged.counts.len() {
            merged.tokens.extend_from_slice(token);
            merged.counts.push(1.0);
            continue;
        }
        merged.counts[group] += 1.0;
        let weight = merged.counts[group].recip();
        for (mean, value) in merged.tokens[group * width..].iter_mut().zip(token) {
            *mean += weight * (value - *mean);
        }
    }
    merged
}

/// Returns the group of each token. Groups are numbered in the order of their first members.
#[inline(always)]
fn assign_groups<S: Simd>(simd: S, tokens: &[f32], width: usize) -> Vec<usize> {
    let mut first_members: Vec<Vec<f32>> = Vec::new();
    let mut groups = Vec::new();
    for token in tokens[..tokens.len().saturating_sub(width)].chunks_exact(width) {
        let mut direction = token.to_vec();
        center(simd, &mut direction);
        let inverse_length = dot(simd, &direction, &direction).sqrt().recip();
        for value in &mut direction {
            *value *= inverse_length;
        }

        let mut best_group = first_members.len();
        let mut best_correlation = MIN_CORRELATION;
        for (group, first_member) in first_members.iter().enumerate() {
            let correlation = dot(simd, first_member, &direction);
            if correlation >= best_correlation {
                best_group = group;
                best_correlation = correlation;
            }
        }
        if best_group == first_members.len() {
            first_members.push(direction);
        }
        groups.push(best_group);
    }
    groups.push(first_members.len());
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_data::{floats, rng};

    #[test]
    fn near_copies_are_averaged_but_the_last_token_stays() {
        let mut rng = rng();
        let [a, b] = [0; 2].map(|_| floats(&mut rng, 40, 1.0));
        let shifted = |by: f32| a.iter().map(|value| value + by).collect::<Vec<_>>();
        let tokens = [a.clone(), b.clone(), shifted(0.03), shifted(0.06), a.clone()].concat();

        let merged = merge_equal_tokens(&tokens, 40);
        assert_eq!(merged.counts, [3.0, 1.0, 1.0]);
        let expected = [shifted(0.03), b, a].concat();
        assert_eq!(merged.tokens.len(), expected.len());
        assert!(merged.tokens.iter().zip(expected).all(|(a, b)| (a - b).abs() < 1e-6));
    }

    #[test]
    fn different_and_constant_tokens_are_kept() {
        let tokens = [vec![0.0; 80], floats(&mut rng(), 400, 1.0)].concat();
        let merged = merge_equal_tokens(&tokens, 40);
        assert_eq!(merged.tokens, tokens);
        assert_eq!(merged.counts, [1.0; 12]);
    }
}
