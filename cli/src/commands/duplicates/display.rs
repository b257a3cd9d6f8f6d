//! Formats duplicate relations for display.
//!
//! A relation says how two duplicates differ.

use omma_client::proto::{BoundingBox, DuplicateKind, Relation};
use omma_terminal::json;
use serde::Serialize;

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
