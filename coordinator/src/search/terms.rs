//! Adds up the terms of a query, and works out what scores mean for their sum. Pure.
//!
//! Scores of texts vary much less than those of pictures, so in a plain sum the pictures would decide alone. Therefore
//! each term is divided by the span of its scale. An image then matches the sum if it matches the terms on average.

use omma_common::vector;
use omma_proto::internal::v1::{Calibration, ScoreScale};

/// A term of a query, with its embedding.
#[derive(Debug, Clone)]
pub(super) struct Term {
    /// Of unit length.
    pub(super) embedding: Vec<f32>,
    /// Not 0.
    pub(super) weight: f32,
    pub(super) is_text: bool,
}

/// The sum, of unit length, and its scale. Unless all terms are calibrated, it is a plain weighted sum without a scale.
/// `None` if the terms cancel each other out.
pub(super) fn sum(terms: &[Term], model: Calibration, dimension: usize) -> Option<(Vec<f32>, Option<ScoreScale>)> {
    let scale_of = |term: &Term| if term.is_text { model.texts } else { model.images };
    let scales: Option<Vec<ScoreScale>> = terms.iter().map(scale_of).collect();
    let share = if scales.is_some() { share_of_avoided(terms) } else { 1.0 };
    let weight = |term: &Term| {
        if term.weight < 0.0 {
            term.weight * share
        } else {
            term.weight
        }
    };
    let mut sum = vec![0.0; dimension];
    for (i, term) in terms.iter().enumerate() {
        let factor = weight(term) / scales.as_ref().map_or(1.0, |scales| span(scales[i]));
        sum.iter_mut()
            .zip(&term.embedding)
            .for_each(|(sum, value)| *sum += factor * value);
    }
    let length = dot(&sum, &sum).sqrt();
    vector::normalise(&mut sum, dimension).ok()?;
    let scale = scales.map(|scales| {
        let mut alike = 0.0;
        let mut weights = 0.0;
        for (term, scale) in terms.iter().zip(scales) {
            alike += weight(term) * (scale.unrelated / span(scale) + expected_level(term, terms, model));
            weights += weight(term).abs();
        }
        ScoreScale {
            unrelated: (alike - weights) / length,
            match_threshold: alike / length,
        }
    });
    // Tiny weights may round to no length.
    Some((sum, scale.filter(|scale| span(*scale).is_normal())))
}

/// The factor with which all avoided terms together weigh as much as the heaviest of them (their centroid: Rocchio
/// 1971). If they added up, being unlike them would soon count more than being like what is wanted.
fn share_of_avoided(terms: &[Term]) -> f32 {
    let avoided = terms.iter().map(|term| -term.weight).filter(|weight| *weight > 0.0);
    avoided.clone().fold(0.0, f32::max) / avoided.sum::<f32>().max(f32::MIN_POSITIVE)
}

/// How much an image that just matches the whole query resembles `term`: from 0 for unrelated to 1 for alike.
///
/// What is avoided often resembles what is wanted, as a boot resembles a shoe. Then good hits resemble it, too.
/// Allowing for none of that rejects most of them, and allowing for all of it accepts unrelated images; half is the
/// compromise.
fn expected_level(term: &Term, all: &[Term], model: Calibration) -> f32 {
    if term.weight > 0.0 {
        return 1.0;
    }
    let level = |wanted: &Term| {
        let scale = match (term.is_text, wanted.is_text) {
            (false, false) => model.images?,
            // Scores between two texts are not calibrated. People only name what they would get otherwise.
            (true, true) => return Some(1.0),
            _ => model.texts?,
        };
        Some((dot(&term.embedding, &wanted.embedding) - scale.unrelated) / span(scale))
    };
    all.iter()
        .filter(|other| other.weight > 0.0)
        .filter_map(level)
        .fold(0.0, f32::max)
        .min(1.0)
        / 2.0
}

fn span(scale: ScoreScale) -> f32 {
    scale.match_threshold - scale.unrelated
}

fn dot(a: &[f32], b: &[f32]) -> f32 {
    a.iter().zip(b).map(|(a, b)| a * b).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    const PICTURES: ScoreScale = ScoreScale {
        unrelated: 0.4,
        match_threshold: 0.7,
    };
    const TEXTS: ScoreScale = ScoreScale {
        unrelated: 0.0,
        match_threshold: 0.1,
    };
    const MODEL: Calibration = Calibration {
        images: Some(PICTURES),
        texts: Some(TEXTS),
    };

    fn picture(embedding: [f32; 2], weight: f32) -> Term {
        Term {
            embedding: embedding.into(),
            weight,
            is_text: false,
        }
    }

    fn text(embedding: [f32; 2], weight: f32) -> Term {
        Term {
            is_text: true,
            ..picture(embedding, weight)
        }
    }

    /// By how many spans the score of `image` is above the lowest that matches.
    fn margin(terms: &[Term], image: [f32; 2]) -> f32 {
        let (sum, scale) = sum(terms, MODEL, 2).unwrap();
        (dot(&sum, &image) - scale.unwrap().match_threshold) / span(scale.unwrap())
    }

    #[track_caller]
    fn assert_near(found: f32, expected: f32) {
        assert!((found - expected).abs() < 1e-4, "{found} is not {expected}");
    }

    #[test]
    fn a_text_counts_as_much_as_a_picture() {
        let both = [picture([1.0, 0.0], 1.0), text([0.0, 1.0], 1.0)];
        assert_near(margin(&both, [0.7, 0.1]), 0.0);
        assert_near(margin(&both, [0.4, 0.0]), -1.0);
        assert_near(margin(&both, [0.7, 0.0]), -0.5);
        assert_near(margin(&both, [0.4, 0.1]), -0.5);
    }

    #[test]
    fn only_the_ratio_of_weights_matters() {
        for weight in [0.01, 1.0, 100.0] {
            assert_near(margin(&[text([0.0, 1.0], weight)], [0.3, 0.15]), 0.5);
            assert_near(
                margin(&[picture([1.0, 0.0], weight), picture([1.0, 0.0], weight)], [0.55, 0.0]),
                -0.5,
            );
        }
    }

    #[test]
    fn what_is_avoided_lowers_only_images_that_resemble_it() {
        let without = [picture([1.0, 0.0], 1.0), text([0.0, 1.0], -0.5)];
        assert_near(margin(&without, [0.7, 0.0]), 0.0);
        assert!(margin(&without, [0.7, 0.1]) < -0.3);
        let only_avoided = [text([0.0, 1.0], -1.0)];
        assert!(margin(&only_avoided, [0.0, -0.01]) > 0.0 && margin(&only_avoided, [0.0, 0.1]) < -0.9);
    }

    #[test]
    fn hits_may_resemble_a_close_relative_that_is_avoided() {
        let terms = [picture([1.0, 0.0], 1.0), picture([0.8, 0.6], -0.5)];
        // The image is just alike to the first, and halfway between unrelated and alike to the second.
        assert_near(margin(&terms, [0.7, (0.55 - 0.7 * 0.8) / 0.6]), 0.0);
    }

    #[test]
    fn more_avoided_parts_do_not_outweigh_what_is_wanted() {
        let query = |avoided| [vec![text([0.0, 1.0], 1.0)], vec![picture([1.0, 0.0], -0.5); avoided]].concat();
        for avoided in 1..16 {
            assert_near(margin(&query(avoided), [0.2, 0.0]), margin(&query(1), [0.2, 0.0]));
            assert!(margin(&query(avoided), [0.2, 0.0]) < 0.0, "it is unlike both");
        }
    }

    #[test]
    fn hits_may_resemble_a_text_that_is_avoided() {
        assert_near(
            margin(&[text([1.0, 0.0], 1.0), text([0.0, 1.0], -0.5)], [0.1, 0.05]),
            0.0,
        );
    }

    #[test]
    fn without_a_calibration_of_every_part_the_sum_is_plain() {
        let terms = [picture([1.0, 0.0], 3.0), text([0.0, 1.0], 4.0)];
        assert_eq!(
            sum(&terms, Calibration { texts: None, ..MODEL }, 2),
            Some((vec![0.6, 0.8], None))
        );
    }

    #[test]
    fn parts_can_cancel_each_other_out() {
        assert_eq!(sum(&[text([0.6, 0.8], 1.0), text([0.6, 0.8], -1.0)], MODEL, 2), None);
        assert_eq!(sum(&[], MODEL, 2), None);
    }
}
