//! Geometric verification of two thumbnails: are they the same picture, is one a part of the other, or is it another shot?
//!
//! [`compare`] first finds how one picture lies on the other (`align`): by a glance at miniatures, and by local
//! features where that leaves doubt. Then it compares what lies on top of each other (`pixels`), and looks at what
//! sticks out (`frames`). People delete copies, so every doubt ends as [`Kind::AnotherShot`].
//!
//! [`locate()`] finds a picture inside another, even where it is too small there to have features: it correlates a
//! miniature at all places and sizes, fits the best few, and accepts one only if its gradients and colours agree.

#![forbid(unsafe_code)]

mod affine;
mod align;
mod frames;
mod judge;
mod least_squares;
mod likeness;
mod locate;
mod picture;
mod pixels;
mod plane;
#[cfg(test)]
mod tests;

use judge::Judgement;
pub use likeness::{Difference, Kind, Likeness};
pub use locate::locate;
pub use picture::Picture;

/// Matched features that are worth a look at the pixels; chance seldom gives as many.
const FEWEST_MATCHES: usize = 4;
/// Matched features that show one scene, however the pixels differ.
const MATCHES_OF_A_SCENE: usize = 9;

/// Tells how two pictures are related; `None` if they are not.
///
/// The answer depends on nothing but the pixels, and swapping the pictures gives the same answer the other way round.
pub fn compare(first: &Picture, second: &Picture) -> Option<Likeness> {
    if first.order(second).is_le() {
        compare_in_order(first, second)
    } else {
        compare_in_order(second, first).map(Likeness::swapped)
    }
}

fn compare_in_order(first: &Picture, second: &Picture) -> Option<Likeness> {
    if first.is_tiny() || second.is_tiny() || (first.is_blank() && second.is_blank()) {
        return judge::without_structure(first, second);
    }
    let at_a_glance = align::glance(first, second).and_then(|map| judge::as_it_lies(first, second, map));
    if at_a_glance.as_ref().is_some_and(|judgement| judgement.is_final) {
        return at_a_glance.map(|judgement| judgement.likeness);
    }
    let by_features = align::by_features(first, second)
        .filter(|fit| fit.matches >= FEWEST_MATCHES)
        .and_then(|fit| judge::after_refining(first, second, fit.map, fit.matches >= MATCHES_OF_A_SCENE));
    by_features.or(at_a_glance).map(|Judgement { likeness, .. }| likeness)
}
