//! Matches features by brute-force comparison of their descriptors, with the ratio test (Lowe 2004, section 7.1).

use crate::affine::{Point, distance};
use crate::features::{Descriptor, Feature};

/// The maximum ratio between the distances to the nearest and the second-nearest descriptor. It is lenient because
/// RANSAC removes the remaining outliers.
const MAX_DISTANCE_RATIO: f32 = 0.88;
/// The minimum distance between two matches, in pixels. Closer ones would count the same evidence twice.
const MIN_SEPARATION: f32 = 2.0;

/// A pair of keypoints with similar descriptors.
pub(super) struct Match {
    /// The position in the first image.
    pub(super) source: Point,
    /// The position in the second image.
    pub(super) target: Point,
    /// The rotation and scale from the first keypoint to the second, as a complex number.
    pub(super) rotation_scale: Point,
}

/// A feature of the first image and its nearest neighbor in the second.
struct NearestNeighbor<'a> {
    query: &'a Feature,
    neighbor: &'a Feature,
    /// The distance to `neighbor`, divided by the distance to the second-nearest feature.
    distance_ratio: f32,
}

/// Divides the complex number `a + bi` by `c + di`.
pub(super) fn complex_divide([a, b]: Point, [c, d]: Point) -> Point {
    [a * c + b * d, b * c - a * d].map(|component| component / (c * c + d * d))
}

/// Returns the matches, starting with the most distinctive one. No position occurs in more than one match.
///
/// A feature is either a dark or a bright blob, and is only compared with features of the same kind. To allow that, all
/// dark features in `second` must precede all bright ones.
pub(super) fn match_features(first: &[Feature], second: &[Feature]) -> Vec<Match> {
    let (dark, bright) = second.split_at(second.partition_point(|feature| !feature.is_bright));
    let mut pairs: Vec<NearestNeighbor> = first
        .iter()
        .filter_map(|query| nearest_neighbor(query, if query.is_bright { bright } else { dark }))
        .collect();
    pairs.sort_by(|a, b| a.distance_ratio.total_cmp(&b.distance_ratio));

    let mut matches: Vec<Match> = Vec::new();
    for NearestNeighbor { query, neighbor, .. } in pairs {
        let is_too_close = |accepted: &Match| {
            let source_distance = distance(accepted.source, query.position);
            let target_distance = distance(accepted.target, neighbor.position);
            source_distance.min(target_distance) < MIN_SEPARATION
        };
        if !matches.iter().any(is_too_close) {
            matches.push(Match {
                source: query.position,
                target: neighbor.position,
                // `orientation` is a vector whose length is the keypoint's scale, so the quotient includes the scaling.
                rotation_scale: complex_divide(neighbor.orientation, query.orientation),
            });
        }
    }
    matches
}

/// Returns the candidate with the nearest descriptor, or `None` if it fails the ratio test.
fn nearest_neighbor<'a>(query: &'a Feature, candidates: &'a [Feature]) -> Option<NearestNeighbor<'a>> {
    let mut nearest = None;
    let mut nearest_distance = u32::MAX;
    let mut second_distance = u32::MAX;
    for candidate in candidates {
        let distance = l1_distance(&query.descriptor, &candidate.descriptor);
        if distance < nearest_distance {
            second_distance = nearest_distance;
            nearest_distance = distance;
            nearest = Some(candidate);
        } else if distance < second_distance {
            second_distance = distance;
        }
    }

    let distance_ratio = nearest_distance as f32 / second_distance as f32;
    (distance_ratio < MAX_DISTANCE_RATIO).then_some(NearestNeighbor {
        query,
        neighbor: nearest?,
        distance_ratio,
    })
}

/// Returns the sum of absolute differences between two descriptors.
///
/// This distance is used because every x86-64 and ARM processor has a SIMD instruction for it. The compiler only emits
/// that instruction if the loop works on chunks of 16 bytes and the function is not inlined. Other ways of writing the
/// function are four times slower.
#[inline(never)]
fn l1_distance(a: &Descriptor, b: &Descriptor) -> u32 {
    let mut sum = 0_u32;
    for (a, b) in a.as_chunks::<16>().0.iter().zip(b.as_chunks::<16>().0) {
        let mut chunk_sum = 0;
        for i in 0..16 {
            chunk_sum += u32::from(a[i].abs_diff(b[i]));
        }
        sum = sum.wrapping_add(chunk_sum);
    }
    sum
}
