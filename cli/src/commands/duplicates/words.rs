//! Relations and reasons in words.

use omma_client::proto::{BoundingBox, DuplicateKind, Relation};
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
    if differences.is_empty() { kind } else { format!("{kind} ({})", differences.join(", ")) }
}

/// The cells of CSV: the kind, whether the image is the whole, the box, and the differences.
pub(super) fn cells(relation: Option<&Relation>) -> [String; 4] {
    let Some(relation) = relation else { return Default::default() };
    let numbers = |BoundingBox { left, top, width, height }| format!("{left:.3} {top:.3} {width:.3} {height:.3}");
    [
        json::name(relation.kind()),
        relation.r#box.map(|_| relation.is_whole.to_string()).unwrap_or_default(),
        relation.r#box.map(numbers).unwrap_or_default(),
        relation.differences().map(json::name).collect::<Vec<_>>().join(" "),
    ]
}
