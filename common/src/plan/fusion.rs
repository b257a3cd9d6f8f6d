//! Makes one score of those of several retrievers: the weighted sum of signals, each the highest of its inputs, less for an
//! image that a boost does not find, and more for one whose texts match.

use omma_proto::internal::v1::{Fusion, Signal, SignalInput};
use omma_proto::v1::BoundingBox;

/// Among an image's many regions, one is often alike by chance: a piece of floor, of cloth, of sky. So only this share counts
/// of what a region scores above unrelated images. docs/guides/region-search.md has the measurement.
const REGION_SHARE: f32 = 0.7;
/// Factor for the scores of images that the boost does not find. Measured with names and colors of clothes: 0.3 to 0.6 are
/// equally good. With higher values, more of the wanted things in other colors come before other things in this color.
const UNBOOSTED_FACTOR: f32 = 0.6;
/// An image whose texts match counts as hardly worse than unrelated, whatever it shows. This share of the rest keeps the order.
const SHARE_BELOW_BASELINE: f32 = 0.05;

/// What one retriever says of an image.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Score {
    /// Higher is better.
    pub value: f32,
    /// The part of the image that has it; `None`: all of it.
    pub place: Option<BoundingBox>,
}

/// The input of a retriever whose scores count as they are.
pub fn whole(retriever: usize) -> SignalInput {
    SignalInput {
        retriever: retriever as u32,
        share: 1.0,
    }
}

/// The input of a retriever of regions.
pub fn of_regions(retriever: usize) -> SignalInput {
    SignalInput {
        retriever: retriever as u32,
        share: REGION_SHARE,
    }
}

/// What the `score` of an input counts in its signal. It keeps the order of scores.
pub fn counted(signal: &Signal, input: &SignalInput, score: f32) -> f32 {
    if input.share == 1.0 {
        score
    } else {
        signal.baseline + input.share * (score - signal.baseline)
    }
}

/// The inverse of [`counted`].
pub fn needed(signal: &Signal, input: &SignalInput, counted: f32) -> f32 {
    if input.share == 1.0 {
        counted
    } else {
        signal.baseline + (counted - signal.baseline) / input.share
    }
}

/// The score of an image by one signal; `None` if no input has scored it. `scores` are by the positions of the retrievers.
pub fn of_signal(signal: &Signal, scores: &[Option<Score>]) -> Option<Score> {
    let of = |input: &SignalInput| {
        let own = (*scores.get(input.retriever as usize)?)?;
        Some(Score {
            value: counted(signal, input, own.value),
            ..own
        })
    };
    signal
        .inputs
        .iter()
        .filter_map(of)
        .reduce(|best, next| if next.value > best.value { next } else { best })
}

/// The score of an image. Its place is that of the first signal that has one.
pub fn fuse(fusion: &Fusion, scores: &[Option<Score>]) -> Score {
    let seen = without_bonus(fusion, scores);
    let matched = fusion.bonus.and_then(|bonus| *scores.get(bonus.retriever as usize)?);
    matched.map_or(seen, |matched| Score {
        value: with_bonus(fusion, seen.value, matched.value),
        ..seen
    })
}

/// The score of an image that has `seen` without the bonus, and whose texts have the score `matched`. It grows with both.
pub fn with_bonus(fusion: &Fusion, seen: f32, matched: f32) -> f32 {
    let baseline: f32 = fusion
        .signals
        .iter()
        .map(|signal| signal.weight * signal.baseline)
        .sum();
    seen.max(baseline + SHARE_BELOW_BASELINE * (seen - baseline)) + fusion.bonus.unwrap_or_default().weight * matched
}

/// The score of an image by what it shows.
pub fn without_bonus(fusion: &Fusion, scores: &[Option<Score>]) -> Score {
    let mut fused = Score {
        value: 0.0,
        place: None,
    };
    for signal in &fusion.signals {
        let own = of_signal(signal, scores).unwrap_or(Score {
            value: signal.baseline,
            place: None,
        });
        fused = Score {
            value: fused.value + signal.weight * own.value,
            place: fused.place.or(own.place),
        };
    }
    if fusion
        .boost
        .is_some_and(|boost| scores.get(boost as usize).is_none_or(Option::is_none))
    {
        fused.value -= (1.0 - UNBOOSTED_FACTOR) * fused.value.abs();
    }
    fused
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::boxes;

    fn plain(value: f32) -> Option<Score> {
        Some(Score { value, place: None })
    }

    fn with_regions(weight: f32, baseline: f32) -> Signal {
        Signal {
            weight,
            baseline,
            inputs: vec![whole(0), of_regions(1)],
        }
    }

    #[test]
    fn a_region_must_be_clearly_better_than_the_whole() {
        let signal = with_regions(1.0, 0.1);
        let place = Some(boxes::from_array([0.0, 0.0, 0.5, 0.5]));
        let fusion = Fusion {
            signals: vec![signal.clone()],
            ..Fusion::default()
        };
        let region = Some(Score { value: 0.6, place });
        assert_eq!(Some(fuse(&fusion, &[plain(0.5), region])), plain(0.5));
        let fused = fuse(&fusion, &[plain(0.4), region]);
        assert!((fused.value - 0.45).abs() < 1e-6 && fused.place == place, "{fused:?}");
        assert!((needed(&signal, &of_regions(1), fused.value) - 0.6).abs() < 1e-6);
    }

    #[test]
    fn a_signal_without_a_score_counts_as_unrelated() {
        let other = Signal {
            weight: 0.25,
            baseline: 0.2,
            inputs: vec![whole(2)],
        };
        let fusion = Fusion {
            signals: vec![with_regions(0.75, 0.0), other],
            ..Fusion::default()
        };
        assert_eq!(fuse(&fusion, &[plain(1.0), None, None]).value, 0.8);
        assert_eq!(fuse(&fusion, &[None, None, plain(1.0)]).value, 0.25);
    }

    #[test]
    fn a_boost_lowers_the_others_also_below_zero() {
        let fusion = Fusion {
            signals: vec![with_regions(1.0, 0.0)],
            boost: Some(2),
            bonus: None,
        };
        for score in [0.5, -0.5] {
            assert_eq!(fuse(&fusion, &[plain(score), None, plain(1.0)]).value, score);
            assert!(fuse(&fusion, &[plain(score), None, None]).value < score);
        }
    }
}
