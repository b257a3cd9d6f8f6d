//! Geometric verification of two thumbnails: are they the same image, is one a part of the other, or are they
//! different shots of the same scene? Of Omma's crates, it may only use `omma-media`, which has its result types.
//!
//! [`compare`] works in three steps:
//!
//! 1. It estimates the transform between the images (module `align`), first by correlating heavily downscaled
//!    versions and, if that is inconclusive, with SIFT-like features and RANSAC.
//! 2. It compares the pixels in the area where the aligned images overlap (module `pixels`).
//! 3. It examines what each image shows outside the overlap (module `framing`).
//!
//! Users delete duplicates, so a false positive loses data. Uncertain pairs are classified as [`Kind::SimilarShot`].
//!
//! [`locate()`] finds an image inside another one, even if it is too small there to have keypoints. It uses
//! multi-scale template matching, refines the best candidates, and accepts one only if gradients and colors agree.
//!
//! Throughout this crate, intensities are in gray levels from 0 to 255.
//!
//! # Example
//!
//! ```
//! use omma_media::compare::{Difference, Kind};
//! use omma_verify::{Thumbnail, compare};
//!
//! /// Renders an asymmetric gray pattern of 128 x 96 pixels.
//! fn render(mirrored: bool) -> Option<Thumbnail> {
//!     let mut rgb = Vec::new();
//!     for row in 0..96 {
//!         for column in 0..128 {
//!             let x = if mirrored { 127 - column } else { column } as f32;
//!             let y = row as f32;
//!             let level = 128.0 + 50.0 * (x * x / 400.0).sin() + 50.0 * (y * y / 300.0).cos();
//!             rgb.extend([level as u8; 3]);
//!         }
//!     }
//!     Thumbnail::from_rgb(128, 96, &rgb)
//! }
//!
//! let original = render(false).ok_or("invalid size")?;
//! let mirrored = render(true).ok_or("invalid size")?;
//!
//! let verification = compare(&original, &mirrored).ok_or("unrelated images")?;
//! assert_eq!(verification.kind, Kind::SameImage);
//! assert_eq!(verification.differences, [Difference::Mirrored]);
//! # Ok::<(), &str>(())
//! ```

#![forbid(unsafe_code)]

mod affine;
mod align;
mod classify;
mod features;
mod framing;
mod least_squares;
mod locate;
mod pixels;
mod plane;
mod pyramid;
mod statistics;
#[cfg(test)]
mod tests;
mod thumbnail;

pub use locate::locate;
use omma_media::compare::{Kind, Verification};
pub use thumbnail::Thumbnail;

use crate::affine::Affine;

/// Determines how two images are related. Returns `None` if they are unrelated.
///
/// The result depends only on the pixels. It is also symmetric: swapping the arguments gives the same result, with
/// the roles of the two images exchanged.
pub fn compare(first: &Thumbnail, second: &Thumbnail) -> Option<Verification> {
    // The algorithm itself is not exactly symmetric, so it always gets a pair in the same order.
    if first.cmp_pixels(second).is_le() {
        compare_ordered(first, second)
    } else {
        compare_ordered(second, first).map(swapped)
    }
}

fn compare_ordered(first: &Thumbnail, second: &Thumbnail) -> Option<Verification> {
    if first.is_tiny() || second.is_tiny() || (first.is_blank() && second.is_blank()) {
        return classify::without_alignment(first, second);
    }

    // Try the cheap alignment of the downscaled images first. An inconclusive result is kept as a fallback, in case the
    // alignment by keypoint features gives no result.
    let global_result = align::align_globally(first, second)
        .and_then(|transform| classify::with_global_alignment(first, second, transform));
    let fallback = match global_result {
        Some(result) if result.is_conclusive => return Some(result.verification),
        Some(result) => Some(result.verification),
        None => None,
    };

    align::align_by_features(first, second)
        .and_then(|estimate| classify::with_feature_alignment(first, second, estimate))
        .or(fallback)
}

/// Returns the result for the same two images in the opposite order.
fn swapped(verification: Verification) -> Verification {
    let kind = match verification.kind {
        Kind::FirstIsPart => Kind::SecondIsPart,
        Kind::SecondIsPart => Kind::FirstIsPart,
        kind => kind,
    };
    Verification {
        kind,
        is_edited: [verification.is_edited[1], verification.is_edited[0]],
        transform: Affine(verification.transform).inverse().0,
        ..verification
    }
}
