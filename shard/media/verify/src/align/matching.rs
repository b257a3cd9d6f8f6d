//! Pairs features by their descriptors, with the ratio test of Lowe (2004, section 7.1).

use super::describe::Feature;
use crate::affine::{Point, distance};

/// The nearest descriptor must be this much nearer than the next. Lenient, since the geometry sorts out the rest.
const RATIO: f32 = 0.88;
/// Features nearer to each other than this, in pixels, are one piece of evidence.
const SAME_PLACE: f32 = 2.0;

/// A place of the first picture and one of the second that look alike.
pub(super) struct Match {
    pub(super) from: Point,
    pub(super) to: Point,
    /// The turn and scale between the two features, as a complex number.
    pub(super) turn: Point,
}

/// The quotient of two complex numbers.
pub(super) fn divide([a, b]: Point, [c, d]: Point) -> Point {
    [a * c + b * d, b * c - a * d].map(|part| part / (c * c + d * d))
}

/// The matches, the clearest first; no place is in two of them.
pub(super) fn matches(first: &[Feature], second: &[Feature]) -> Vec<Match> {
    let (dark, bright) = second.split_at(second.partition_point(|feature| !feature.is_bright));

    let mut pairs: Vec<(&Feature, _)> = first
        .iter()
        .filter_map(|ours| Some((ours, nearest(ours, if ours.is_bright { bright } else { dark })?)))
        .collect();
    pairs.sort_by(|(_, (_, a)), (_, (_, b))| a.total_cmp(b));
    let mut matches: Vec<Match> = Vec::new();
    for (ours, (theirs, _)) in pairs {
        let is_known = |old: &Match| distance(old.from, ours.place).min(distance(old.to, theirs.place)) < SAME_PLACE;
        if !matches.iter().any(is_known) {
            matches.push(Match {
                from: ours.place,
                to: theirs.place,
                turn: divide(theirs.axis, ours.axis),
            });
        }
    }
    matches
}

/// The nearest of `others` and its ratio to the next, if it passes the test.
fn nearest<'a>(feature: &Feature, others: &'a [Feature]) -> Option<(&'a Feature, f32)> {
    let (mut best, mut least, mut next) = (None, u32::MAX, u32::MAX);
    for other in others {
        let apart = apart(&feature.descriptor, &other.descriptor);
        if apart < least {
            (best, least, next) = (Some(other), apart, least);
        } else if apart < next {
            next = apart;
        }
    }
    let ratio = least as f32 / next as f32;
    best.filter(|_| ratio < RATIO).map(|best| (best, ratio))
}

/// The sum of absolute differences, for which every x86-64 and ARM processor has an instruction, unlike for counting
/// bits. The compiler uses it only for this form, in pieces of 16 and not inlined; others take four times as long.
#[inline(never)]
fn apart(ours: &[u8; 128], theirs: &[u8; 128]) -> u32 {
    let mut sum = 0_u32;
    for (ours, theirs) in ours.as_chunks::<16>().0.iter().zip(theirs.as_chunks::<16>().0) {
        let mut part = 0;
        for i in 0..16 {
            part += u32::from(ours[i].abs_diff(theirs[i]));
        }
        sum = sum.wrapping_add(part);
    }
    sum
}
