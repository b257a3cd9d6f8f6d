//! Estimates the transform between two images. Every transform here maps pixels of the first image to pixels of the
//! second.
//!
//! [`align_globally`] is cheap, but requires that neither image is cropped. [`align_by_features`] also handles crops
//! and arbitrary rotations. Its features are SIFT, simplified for thumbnails: Lowe, "Distinctive image features from
//! scale-invariant keypoints" (2004).

mod global;
mod matching;
mod ransac;

pub(crate) use global::align_globally;
pub(crate) use ransac::TransformEstimate;

use crate::affine::Affine;
use crate::features::Feature;
use crate::thumbnail::Thumbnail;

/// Returns the similarity transform, with or without a reflection, that has the most inliers among the feature matches.
pub(crate) fn align_by_features(first: &Thumbnail, second: &Thumbnail) -> Option<TransformEstimate> {
    let estimate_from = |features: &[Feature]| {
        let matches = matching::match_features(features, second.features());
        ransac::estimate_similarity(&matches)
    };

    // SIFT is not invariant to reflection, so the features are matched a second time, flipped.
    let flipped_features: Vec<Feature> = first.features().iter().map(Feature::flipped_vertically).collect();
    let mirrored = estimate_from(&flipped_features).map(|estimate| TransformEstimate {
        transform: Affine::scaling([1.0, -1.0]).then(estimate.transform),
        ..estimate
    });
    let unmirrored = estimate_from(first.features());

    // `max_by_key` returns the last maximum, so a tie goes to the unmirrored estimate.
    [mirrored, unmirrored]
        .into_iter()
        .flatten()
        .max_by_key(|estimate| estimate.inlier_count)
}
