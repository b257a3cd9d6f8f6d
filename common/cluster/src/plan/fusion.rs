//! Fuses the scores of several retrievers into one.
//!
//! A retriever scores images by vector similarity, by keywords, or by whether they match a filter. A vector retriever
//! searches either whole images or *regions*, which are parts of images with their own embeddings.
//!
//! 1. A *signal* combines the retrievers of one vector field, such as one for whole images and one for regions, by
//!    taking their highest score. Its *baseline* is the typical score of an unrelated image.
//! 2. The *visual score* is the weighted sum of the signals. It is reduced if the image does not satisfy the *soft
//!    constraint*, a filter that demotes images instead of excluding them. The colors that a query names are one.
//! 3. A keyword match adds a bonus to the visual score.
//!
//! The result is the *unboosted* score, to which a shard group adds the query's boosts.

use omma_proto::v1::BoundingBox;
use omma_proto_internal::v1::{Fusion, Signal, SignalInput};

/// Scales the amount by which a region's score exceeds the baseline. Regions are discounted because one of them often
/// matches by chance, such as a patch of floor or sky. See docs/internals/algorithms.md#regions.
const REGION_FACTOR: f32 = 0.7;
/// Scales down the score of an image that does not satisfy the soft constraint. In tests with queries such as "red
/// dress", factors from 0.3 to 0.6 worked equally well. A higher factor favors a blue dress over a red shirt.
const DEMOTION_FACTOR: f32 = 0.6;
/// If an image matches a keyword, but its visual score is below the baseline, the shortfall is multiplied by this
/// factor. A low visual score then cannot cancel the keyword bonus, but still breaks ties.
const BELOW_BASELINE_FACTOR: f32 = 0.05;

/// The score of an image from one retriever, or after fusion.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Score {
    /// Higher is better.
    pub value: f32,
    /// The region that achieved the score, or `None` for the whole image.
    pub region: Option<BoundingBox>,
}

/// Returns the signal input for a retriever of whole images, whose scores are used unchanged.
pub fn whole_image_input(retriever: usize) -> SignalInput {
    SignalInput {
        retriever: retriever as u32,
        factor: 1.0,
    }
}

/// Returns the signal input for a retriever of regions, whose scores are discounted.
pub fn region_input(retriever: usize) -> SignalInput {
    SignalInput {
        retriever: retriever as u32,
        factor: REGION_FACTOR,
    }
}

/// Converts a retriever's `score` to its value in the signal. The conversion is monotonic.
pub fn to_signal_score(signal: &Signal, input: &SignalInput, score: f32) -> f32 {
    if input.factor == 1.0 {
        score
    } else {
        signal.baseline + input.factor * (score - signal.baseline)
    }
}

/// Returns the retriever score that is needed to reach `signal_score`. This is the inverse of [`to_signal_score`].
pub fn to_retriever_score(signal: &Signal, input: &SignalInput, signal_score: f32) -> f32 {
    if input.factor == 1.0 {
        signal_score
    } else {
        signal.baseline + (signal_score - signal.baseline) / input.factor
    }
}

/// Returns the highest score among a signal's inputs, or `None` if none has scored the image. `scores` is indexed by
/// retriever.
pub fn evaluate_signal(signal: &Signal, scores: &[Option<Score>]) -> Option<Score> {
    let input_score = |input: &SignalInput| {
        let score = (*scores.get(input.retriever as usize)?)?;
        Some(Score {
            value: to_signal_score(signal, input, score.value),
            ..score
        })
    };
    signal
        .inputs
        .iter()
        .filter_map(input_score)
        .reduce(|best, next| if next.value > best.value { next } else { best })
}

/// Returns the unboosted score of an image. Its region is taken from the first signal that has one.
pub fn fuse(fusion: &Fusion, scores: &[Option<Score>]) -> Score {
    let visual = score_without_bonus(fusion, scores);
    let keyword_score = fusion.bonus.and_then(|bonus| *scores.get(bonus.retriever as usize)?);
    let Some(keyword_score) = keyword_score else {
        return visual;
    };
    Score {
        value: add_keyword_bonus(fusion, visual.value, keyword_score.value),
        ..visual
    }
}

/// Combines the `visual` score of an image with its `keyword` score. The result increases with both.
pub fn add_keyword_bonus(fusion: &Fusion, visual: f32, keyword: f32) -> f32 {
    let baseline = baseline(fusion);
    // A score below the baseline is raised almost to the baseline. A higher score stays unchanged.
    let adjusted_visual = visual.max(baseline + BELOW_BASELINE_FACTOR * (visual - baseline));
    let bonus = fusion.bonus.unwrap_or_default().weight * keyword;
    adjusted_visual + bonus
}

/// Returns the visual score of an image, which excludes the keyword bonus.
pub fn score_without_bonus(fusion: &Fusion, scores: &[Option<Score>]) -> Score {
    let mut fused = Score {
        value: 0.0,
        region: None,
    };
    for signal in &fusion.signals {
        let score = evaluate_signal(signal, scores).unwrap_or(Score {
            value: signal.baseline,
            region: None,
        });
        fused = Score {
            value: fused.value + signal.weight * score.value,
            region: fused.region.or(score.region),
        };
    }

    // The soft constraint is a retriever that only scores the images that satisfy it.
    let is_demoted = fusion
        .soft_constraint
        .is_some_and(|retriever| scores.get(retriever as usize).is_none_or(Option::is_none));
    if is_demoted {
        fused.value = demote(fused.value);
    }
    fused
}

/// Lowers `score`, the weighted sum of the signals, for an image that fails the soft constraint. Preserves the order of
/// scores.
pub fn demote(score: f32) -> f32 {
    // For a positive score, this equals multiplying by the factor. Multiplying a negative score would raise it.
    score - (1.0 - DEMOTION_FACTOR) * score.abs()
}

/// Returns the weighted sum of the signals for a typical unrelated image.
pub fn baseline(fusion: &Fusion) -> f32 {
    let signals = fusion.signals.iter();
    signals.map(|signal| signal.weight * signal.baseline).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use omma_common::boxes;

    fn whole_score(value: f32) -> Option<Score> {
        Some(Score { value, region: None })
    }

    fn with_regions(weight: f32, baseline: f32) -> Signal {
        Signal {
            weight,
            baseline,
            inputs: vec![whole_image_input(0), region_input(1)],
        }
    }

    #[test]
    fn a_region_must_be_clearly_better_than_the_whole() {
        let signal = with_regions(1.0, 0.1);
        let bounds = Some(boxes::from_array([0.0, 0.0, 0.5, 0.5]));
        let fusion = Fusion {
            signals: vec![signal.clone()],
            ..Fusion::default()
        };
        let region = Some(Score {
            value: 0.6,
            region: bounds,
        });
        assert_eq!(Some(fuse(&fusion, &[whole_score(0.5), region])), whole_score(0.5));
        let fused = fuse(&fusion, &[whole_score(0.4), region]);
        assert!((fused.value - 0.45).abs() < 1e-6 && fused.region == bounds, "{fused:?}");
        assert!((to_retriever_score(&signal, &region_input(1), fused.value) - 0.6).abs() < 1e-6);
    }

    #[test]
    fn a_signal_without_a_score_counts_as_unrelated() {
        let other = Signal {
            weight: 0.25,
            baseline: 0.2,
            inputs: vec![whole_image_input(2)],
        };
        let fusion = Fusion {
            signals: vec![with_regions(0.75, 0.0), other],
            ..Fusion::default()
        };
        assert_eq!(fuse(&fusion, &[whole_score(1.0), None, None]).value, 0.8);
        assert_eq!(fuse(&fusion, &[None, None, whole_score(1.0)]).value, 0.25);
    }

    #[test]
    fn demoted_images_score_lower_even_if_scores_are_negative() {
        let fusion = Fusion {
            signals: vec![with_regions(1.0, 0.0)],
            soft_constraint: Some(2),
            bonus: None,
        };
        for score in [0.5, -0.5] {
            assert_eq!(
                fuse(&fusion, &[whole_score(score), None, whole_score(1.0)]).value,
                score
            );
            assert!(fuse(&fusion, &[whole_score(score), None, None]).value < score);
        }
    }
}
