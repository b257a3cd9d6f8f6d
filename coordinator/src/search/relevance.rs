//! Converts between scores, whose range depends on the model and the query, and relevance, which ranges from 0 to 1.
//!
//! Relevance is a logistic function of the score (Platt scaling), so it keeps the order of hits. Its parameters come
//! from the model's [`ScoreScale`]: the typical score of unrelated images, and the threshold from which an image counts
//! as a match.

use omma_proto_internal::v1::ScoreScale;

/// The difference in logits between an unrelated image and the match threshold. It gives unrelated images a relevance
/// of 0.05.
const STEEPNESS: f32 = 3.0;

/// Returns the relevance of a score. The match threshold has a relevance of 0.5.
pub(crate) fn relevance(scale: ScoreScale, score: f32) -> f32 {
    let logit = STEEPNESS * (score - scale.match_threshold) / (scale.match_threshold - scale.unrelated_score);
    1.0 / (1.0 + (-logit).exp())
}

/// Returns the score that has this relevance. The score is negative infinity for a relevance of 0, and infinity for 1.
pub(super) fn score_for_relevance(scale: ScoreScale, relevance: f32) -> f32 {
    let logit = (relevance / (1.0 - relevance)).ln();
    scale.match_threshold + logit / STEEPNESS * (scale.match_threshold - scale.unrelated_score)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn relevance_means_the_same_on_every_scale(
            unrelated in -0.5f32..0.5, span in 0.01f32..0.5, expected in 0.01f32..0.99,
        ) {
            let scale = ScoreScale { unrelated_score: unrelated, match_threshold: unrelated + span };
            prop_assert_eq!(relevance(scale, scale.match_threshold), 0.5);
            prop_assert_eq!(score_for_relevance(scale, 0.5), scale.match_threshold);
            prop_assert!((relevance(scale, unrelated) - 0.05).abs() < 0.005);
            prop_assert!((relevance(scale, score_for_relevance(scale, expected)) - expected).abs() < 1e-4);
            prop_assert!(score_for_relevance(scale, 0.0) < -1.0 && score_for_relevance(scale, 1.0) > 1.0);
            prop_assert!(relevance(scale, -1.0) >= 0.0 && relevance(scale, 1.0) <= 1.0);
        }
    }
}
