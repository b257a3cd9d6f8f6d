//! Prints hits as a table.

use omma_client::proto::{BoundingBox, Hit, TextMatch};
use omma_common::boxes;
use omma_terminal::table::{Column, Table};

use super::image_cells::{file_cells, file_columns, format_attributes};
use super::moments;

/// Renders the hits, omitting the columns for which no hit has a value.
pub(super) fn hit_table(hits: &[Hit]) -> String {
    let mut columns = vec![
        Column::right("rank"),
        Column::right("score"),
        // Relevance is the score on a calibrated scale from 0 to 1. Only some models are calibrated.
        Column::right("relevance"),
        Column::left("id"),
        Column::left("best frame"),
        // In recommendations, a hit's seed is the liked image that led to the hit.
        Column::left("because of"),
        Column::left("box"),
    ];
    columns.extend(file_columns());
    columns.extend([Column::left("matched"), Column::left("attributes")]);

    let mut table = Table::new(&columns);
    for (index, hit) in hits.iter().enumerate() {
        let relevance = hit.relevance.map(|relevance| format!("{relevance:.2}"));
        let mut cells = vec![
            (index + 1).to_string(),
            format!("{:.4}", hit.score),
            relevance.unwrap_or_default(),
            hit.moment.as_ref().map_or_else(|| hit.id.clone(), moments::describe),
            hit.moment.as_ref().map(moments::best_frame).unwrap_or_default(),
            hit.seed_id.clone(),
            format_box(hit),
        ];
        cells.extend(file_cells(&hit.file_attributes));
        cells.extend([format_matches(hit), format_attributes(&moments::other_attributes(hit))]);
        table.add_row(cells);
    }
    table.without_empty_columns().render()
}

/// Lists the words that a keyword search matched in each attribute, such as "title: red car; caption: car".
fn format_matches(hit: &Hit) -> String {
    let format_match = |text_match: &TextMatch| format!("{}: {}", text_match.attribute, text_match.words.join(" "));
    hit.matches
        .iter()
        .map(format_match)
        .collect::<Vec<_>>()
        .join("; ")
        .replace(char::is_control, " ")
}

/// Formats a hit's bounding box in the syntax of `--box`. Coordinates are rounded down to stay inside the image.
///
/// The box marks the part of the image that matches the query. It is labeled "exactly" if the server located it by
/// aligning the two images (geometric verification), and "around" if it is only approximate.
fn format_box(hit: &Hit) -> String {
    let Some(region) = hit.r#box else { return String::new() };
    let coordinates = format_coordinates(region);
    format!("{} {coordinates}", if hit.verified { "exactly" } else { "around" })
}

/// Formats a detected object, as in "car (0.62) at 0.10,0.45,0.30,0.20".
pub(super) fn format_object(label: &str, score: f32, bounds: Option<BoundingBox>) -> String {
    format!(
        "{label} ({score:.2}) at {}",
        format_coordinates(bounds.unwrap_or_default())
    )
}

fn format_coordinates(region: BoundingBox) -> String {
    // Adding 0.01 keeps floating-point error from turning a value such as 0.29 into 0.28.
    boxes::to_array(region)
        .map(|value| format!("{:.2}", (value * 100.0 + 0.01).floor() / 100.0))
        .join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hit_without_relevance_keeps_its_columns() {
        let hits = [Some(0.5), None].map(|relevance| Hit {
            id: "a.jpg".to_owned(),
            relevance,
            ..Hit::default()
        });
        let table = hit_table(&hits);
        let id_positions: Vec<_> = table.lines().filter_map(|line| line.find("a.jpg")).collect();
        assert_eq!(id_positions[0], id_positions[1], "{table}");
    }
}
