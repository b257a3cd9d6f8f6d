//! Formats duplicate relations and verdicts for display.
//!
//! A relation says how two duplicates differ. A verdict says whether an image should be kept, is redundant, or needs
//! review. The kept copy is the duplicate that is preferred over the image.

use omma_client::proto::{BoundingBox, DuplicateImage, DuplicateKind, KeepReason, Relation, ReviewReason};
use omma_common::ids::video_of;
use serde::Serialize;

use crate::json;

/// Returns a readable name for an enum value, such as "same image".
pub(super) fn enum_label(value: impl Serialize) -> String {
    json::enum_name(value).replace('_', " ")
}

/// Describes how an image relates to another one, such as "same image (mirrored, grayscale)".
pub(super) fn format_relation(relation: &Relation) -> String {
    let area_percent = relation
        .r#box
        .map(|region| (region.width * region.height * 100.0).round());
    let kind = match (relation.kind(), area_percent) {
        // One image is a crop of the other. `is_whole` is set if this image is the uncropped one. In both messages,
        // "it" is the other image, and the percentage is the crop's share of the uncropped image.
        (DuplicateKind::PartOf, Some(area_percent)) if relation.is_whole => {
            format!("contains it, on {area_percent} % of its area")
        }
        (DuplicateKind::PartOf, Some(area_percent)) => format!("part of it, {area_percent} %"),
        (kind, _) => enum_label(kind),
    };

    let differences: Vec<_> = relation.differences().map(enum_label).collect();
    if differences.is_empty() {
        kind
    } else {
        format!("{kind} ({})", differences.join(", "))
    }
}

/// Explains why an image is redundant or needs review. The text is printed next to the image's ID, so "it" refers to
/// `image`. Returns an empty string if there is nothing to explain.
pub(crate) fn explain_verdict(image: &DuplicateImage) -> String {
    // `reason` says why the kept copy is preferred. For example, `NotCropped` means that `image` is the cropped one.
    let explanation = match (image.review_reason(), image.reason()) {
        (ReviewReason::ExtraData, KeepReason::NotUpscaled) => "it has more pixels, but seems to be upscaled",
        (ReviewReason::ExtraData, _) if image.extras == ["pixels"] => "it has more pixels, and may have more detail",
        (ReviewReason::ExtraData, _) => {
            // `extras` names the data that only this image has. The attribute `taken` is the capture date.
            let labels: Vec<&str> = image
                .extras
                .iter()
                .map(|name| match name.as_str() {
                    "taken" => "date",
                    "pages" if video_of(&image.id).is_some() => "other frames",
                    other => other,
                })
                .collect();
            return format!("the kept copy lacks its {}", labels.join(", ").replace('_', " "));
        }
        (ReviewReason::Edited, KeepReason::NotDamaged) => "it is damaged",
        (ReviewReason::Edited, KeepReason::NotCropped) => "it is cropped",
        (ReviewReason::Edited, KeepReason::NotEdited) => "it is edited",
        (ReviewReason::Edited, _) => "one of the two is edited",
        (ReviewReason::Ambiguous, KeepReason::MorePixels) => "it is smaller, but may be the original",
        (ReviewReason::Ambiguous, _) => "either may be the original",
        (ReviewReason::FineDetail, _) => "small print or detail may differ",
        (ReviewReason::SameFile, _) => "it is a link, or has another name",
        (ReviewReason::LastCopy, _) => "there is no other intact copy",
        (ReviewReason::UnknownLocation, _) => "its location may differ, which `omma duplicates clean` checks",
        (_, KeepReason::Unspecified | KeepReason::NotCropped | KeepReason::NotEdited) => "",
        (_, KeepReason::Decided) => "another copy was chosen",
        (_, KeepReason::MorePixels) => "the kept copy has more pixels",
        // The copies are equally good, and the tie was broken by ID.
        (_, KeepReason::FirstId) => "the kept copy is equivalent",
        (_, KeepReason::NotUpscaled) => "it is upscaled",
        (_, KeepReason::NotDamaged) => "it is damaged",
        (_, KeepReason::NotMissing) => "its file is missing",
        (_, KeepReason::MoreMetadata) => "the kept copy has more metadata",
    };
    explanation.to_owned()
}

/// Returns the values of the CSV columns `kind`, `is_whole`, `box` and `differences`. `is_whole` and `box` are empty
/// unless one image is a crop of the other.
pub(super) fn relation_csv_cells(relation: Option<&Relation>) -> [String; 4] {
    let Some(relation) = relation else {
        return Default::default();
    };
    let format_box = |region: BoundingBox| {
        format!(
            "{:.3} {:.3} {:.3} {:.3}",
            region.left, region.top, region.width, region.height
        )
    };
    [
        json::enum_name(relation.kind()),
        relation
            .r#box
            .map(|_| relation.is_whole.to_string())
            .unwrap_or_default(),
        relation.r#box.map(format_box).unwrap_or_default(),
        relation
            .differences()
            .map(json::enum_name)
            .collect::<Vec<_>>()
            .join(" "),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_attribute_taken_is_shown_as_date() {
        let image = DuplicateImage {
            review_reason: ReviewReason::ExtraData as i32,
            extras: vec!["taken".to_owned(), "taken_by".to_owned()],
            ..DuplicateImage::default()
        };
        assert_eq!(explain_verdict(&image), "the kept copy lacks its date, taken by");
    }

    #[test]
    fn the_pages_of_a_video_are_shown_as_frames() {
        for (id, label) in [("clip.mp4#t=1.0", "other frames"), ("scan.pdf", "pages")] {
            let image = DuplicateImage {
                id: id.to_owned(),
                review_reason: ReviewReason::ExtraData as i32,
                extras: vec!["pages".to_owned()],
                ..DuplicateImage::default()
            };
            assert_eq!(explain_verdict(&image), format!("the kept copy lacks its {label}"));
        }
    }
}
