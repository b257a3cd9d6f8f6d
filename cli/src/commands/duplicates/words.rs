//! Relations and reasons in words.

use omma_client::proto::{BoundingBox, DuplicateImage, DuplicateKind, KeepReason, Relation, ReviewReason};
use serde::Serialize;

use crate::json;

/// The name of an enum's value, such as "same picture".
pub(super) fn plain(value: impl Serialize) -> String {
    json::name(value).replace('_', " ")
}

/// What an image is to another picture, such as "same picture (mirrored, grey)".
pub(super) fn describe(relation: &Relation) -> String {
    let share = relation.r#box.map(|part| (part.width * part.height * 100.0).round());
    let kind = match (relation.kind(), share) {
        (DuplicateKind::PartOf, Some(share)) if relation.is_whole => format!("contains it, on {share} % of its area"),
        (DuplicateKind::PartOf, Some(share)) => format!("part of it, {share} %"),
        (kind, _) => plain(kind),
    };
    let differences: Vec<_> = relation.differences().map(plain).collect();
    if differences.is_empty() {
        kind
    } else {
        format!("{kind} ({})", differences.join(", "))
    }
}

/// Why an image is spare, or needs a look.
pub(super) fn why(image: &DuplicateImage) -> String {
    let words = match (image.review_reason(), image.reason()) {
        (ReviewReason::ExtraData, KeepReason::NotUpscaled) => "it has more pixels, but seems to be enlarged",
        (ReviewReason::ExtraData, _) if image.extras == ["pixels"] => "it has more pixels, which may be real",
        (ReviewReason::ExtraData, _) => {
            return format!(
                "the kept one lacks its {}",
                image.extras.join(", ").replace('_', " ").replace("taken", "date")
            );
        }
        (ReviewReason::Edited, KeepReason::NotDamaged) => "it is damaged",
        (ReviewReason::Edited, KeepReason::NotCropped) => "it is cropped",
        (ReviewReason::Edited, KeepReason::NotEdited) => "it is edited",
        (ReviewReason::Edited, _) => "one of the two is edited",
        (ReviewReason::Ambiguous, _) => "either may be the original",
        (ReviewReason::FineDetail, _) => "small print or detail may differ",
        (ReviewReason::SameFile, _) => "it is a link, or has another name",
        (ReviewReason::LastCopy, _) => "no sound copy is left to stay for it",
        (_, KeepReason::Unspecified | KeepReason::NotCropped | KeepReason::NotEdited) => "",
        (_, KeepReason::Decided) => "another one was chosen",
        (_, KeepReason::MorePixels) => "the kept one has more pixels",
        (_, KeepReason::FirstId) => "the kept one is as good",
        (_, KeepReason::NotUpscaled) => "it is enlarged",
        (_, KeepReason::NotDamaged) => "it is damaged",
        (_, KeepReason::NotMissing) => "its file is missing",
        (_, KeepReason::MoreMetadata) => "the kept one is better described",
    };
    words.to_owned()
}

/// The cells of CSV: the kind, whether the image is the whole, the box, and the differences.
pub(super) fn cells(relation: Option<&Relation>) -> [String; 4] {
    let Some(relation) = relation else {
        return Default::default();
    };
    let numbers = |BoundingBox {
                       left,
                       top,
                       width,
                       height,
                   }| format!("{left:.3} {top:.3} {width:.3} {height:.3}");
    [
        json::name(relation.kind()),
        relation
            .r#box
            .map(|_| relation.is_whole.to_string())
            .unwrap_or_default(),
        relation.r#box.map(numbers).unwrap_or_default(),
        relation.differences().map(json::name).collect::<Vec<_>>().join(" "),
    ]
}
