//! Finds how one picture lies on another. All maps here take pixels of the first picture to pixels of the second.
//!
//! The features follow Lowe, "Distinctive image features from scale-invariant keypoints" (2004), cut down to what
//! thumbnails need.

mod consensus;
mod describe;
mod detect;
mod glance;
mod matching;

pub(crate) use consensus::Fit;
pub(crate) use describe::{Feature, features};
pub(crate) use glance::{MINIATURE, glance};

use crate::affine::Affine;
use crate::picture::Picture;

/// The turn, scale and shift, mirrored or not, on which most matched features agree.
pub(crate) fn by_features(first: &Picture, second: &Picture) -> Option<Fit> {
    let mirrored: Vec<Feature> = first.features().iter().map(Feature::mirrored).collect();
    let fit = |features| consensus::fit(&matching::matches(features, second.features()));
    let mirrored = fit(&mirrored).map(|fit| Fit {
        map: Affine::scaling([1.0, -1.0]).then(fit.map),
        ..fit
    });
    // The last of equals wins.
    [mirrored, fit(first.features())]
        .into_iter()
        .flatten()
        .max_by_key(|fit| fit.matches)
}
