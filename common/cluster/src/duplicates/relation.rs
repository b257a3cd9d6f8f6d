//! Classifies and reverses the geometric relations between two images.
//!
//! A [`Relation`] is the result of aligning and comparing two images. It has the kind of duplicate, the visible
//! differences, and the affine transform from the first image to the other one. Coordinates range from 0 to 1. A
//! *similar shot* is a separate photo of the same scene, rather than a copy.

use omma_proto::v1::{Difference, DuplicateKind, Relation};

/// Returns the relation between two identical files.
pub fn identical() -> Relation {
    Relation {
        kind: DuplicateKind::Identical.into(),
        transform: vec![1.0, 0.0, 0.0, 1.0, 0.0, 0.0],
        ..Relation::default()
    }
}

/// Whether this kind of duplicate is a copy or a crop, as opposed to a similar shot.
pub fn is_copy(kind: DuplicateKind) -> bool {
    matches!(
        kind,
        DuplicateKind::Identical | DuplicateKind::SameImage | DuplicateKind::PartOf
    )
}

/// Whether two images differ only in size and compression.
pub fn is_unedited_copy(relation: &Relation) -> bool {
    // The transform is estimated from thumbnails, so it is only this precise, as a fraction of the image size.
    const TOLERANCE: f32 = 0.015;
    let is_aligned = relation
        .transform
        .iter()
        .zip(identical().transform)
        .all(|(actual, identity)| (actual - identity).abs() <= TOLERANCE);
    let differs_only_in_sharpness = relation
        .differences()
        .all(|difference| difference == Difference::Sharpness);
    matches!(relation.kind(), DuplicateKind::Identical | DuplicateKind::SameImage)
        && is_aligned
        && differs_only_in_sharpness
        && !(relation.is_edited || relation.other_is_edited)
}

/// Whether two images may be in the same duplicate group. Similar shots must show about the same view, as in a burst.
/// This excludes, for example, two products that only share a logo.
pub fn can_share_group(relation: &Relation) -> bool {
    const AREA_RATIOS: std::ops::RangeInclusive<f32> = 0.5..=2.0;
    // How far the transform may move the image's center, as a fraction of the image size.
    const MAX_CENTER_SHIFT: f32 = 0.25;

    // The transform maps (x, y) to (ax + cy + e, bx + dy + f). The image's center is (0.5, 0.5).
    let &[a, b, c, d, e, f] = &relation.transform[..] else {
        return false;
    };
    let center_shift = ((a + c) / 2.0 + e - 0.5).hypot((b + d) / 2.0 + f - 0.5);
    let area_ratio = a * d - b * c;
    let is_same_view = AREA_RATIOS.contains(&area_ratio) && center_shift < MAX_CENTER_SHIFT;
    is_copy(relation.kind()) || (relation.kind() == DuplicateKind::SimilarShot && is_same_view)
}

/// Returns the relation with the two images swapped.
pub fn reversed(relation: &Relation) -> Relation {
    // For a crop, `is_whole` says whether the first image is the uncropped one.
    let is_whole = relation.kind() == DuplicateKind::PartOf && !relation.is_whole;
    let transform = relation.transform[..]
        .try_into()
        .ok()
        .and_then(invert_transform)
        .map(Vec::from)
        .unwrap_or_default();
    let is_edited = relation.other_is_edited;
    let other_is_edited = relation.is_edited;
    Relation {
        is_whole,
        transform,
        is_edited,
        other_is_edited,
        ..relation.clone()
    }
}

/// Inverts a [`Relation::transform`]. Returns `None` if it is singular.
pub fn invert_transform([a, b, c, d, e, f]: [f32; 6]) -> Option<[f32; 6]> {
    let determinant = a * d - b * c;
    let inverse = [d, -b, -c, a, c * f - d * e, b * e - a * f].map(|x| x / determinant);
    inverse.iter().all(|x| x.is_finite()).then_some(inverse)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_relation_of_a_rotated_crop_can_be_reversed() {
        let kind = DuplicateKind::PartOf.into();
        let transform = vec![0.0, 0.5, -0.25, 0.0, 0.75, 0.125];
        let part = Relation {
            kind,
            transform,
            ..Relation::default()
        };
        let whole = reversed(&part);
        assert_eq!(
            (whole.is_whole, &whole.transform[..]),
            (true, &[0.0, -4.0, 2.0, 0.0, -0.25, 3.0][..])
        );
        assert_eq!(reversed(&whole), part);
        assert!(
            can_share_group(&part)
                && !can_share_group(&Relation {
                    kind: DuplicateKind::SimilarShot.into(),
                    ..part
                })
        );
        assert!(can_share_group(&Relation {
            kind: DuplicateKind::SimilarShot.into(),
            ..identical()
        }));
        assert_eq!(invert_transform([1.0, 2.0, 2.0, 4.0, 0.0, 0.0]), None);
    }
}
