//! Prints hits as a table.

use omma_client::proto::{Hit, TextMatch};
use omma_common::boxes;
use serde_json::json;

use crate::table::{Column, Table};

/// Renders the hits, omitting the columns for which no hit has a value.
pub(super) fn hit_table(hits: &[Hit]) -> String {
    // Relevance is the score on a calibrated scale from 0 to 1. Only some models are calibrated.
    let has_relevance = hits.iter().any(|hit| hit.relevance.is_some());
    // In recommendations, a hit's seed is the liked image that led to the hit.
    let has_seeds = hits.iter().any(|hit| !hit.seed_id.is_empty());
    let has_boxes = hits.iter().any(|hit| hit.r#box.is_some());
    let has_keyword_matches = hits.iter().any(|hit| !hit.matches.is_empty());
    let has_attributes = hits.iter().any(|hit| !hit.attributes.is_empty());

    let columns: Vec<_> = [
        (Column::right("rank"), true),
        (Column::right("score"), true),
        (Column::right("relevance"), has_relevance),
        (Column::left("id"), true),
        (Column::left("because of"), has_seeds),
        (Column::left("box"), has_boxes),
        (Column::left("matched"), has_keyword_matches),
        (Column::left("attributes"), has_attributes),
    ]
    .into_iter()
    .filter(|(_, is_visible)| *is_visible)
    .map(|(column, _)| column)
    .collect();

    let mut table = Table::new(&columns);
    for (index, hit) in hits.iter().enumerate() {
        let mut cells = vec![(index + 1).to_string(), format!("{:.4}", hit.score)];
        if has_relevance {
            let relevance = hit.relevance.map(|relevance| format!("{relevance:.2}"));
            cells.push(relevance.unwrap_or_default());
        }
        cells.push(hit.id.clone());
        if has_seeds {
            cells.push(hit.seed_id.clone());
        }
        if has_boxes {
            cells.push(format_box(hit));
        }
        if has_keyword_matches {
            cells.push(format_matches(hit));
        }
        // If the table has no attributes column, `add_row` drops this surplus cell.
        cells.push(json!(hit.attributes).to_string());
        table.add_row(cells);
    }
    table.render()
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
    // Adding 0.01 keeps floating-point error from turning a value such as 0.29 into 0.28.
    let coordinates = boxes::to_array(region)
        .map(|value| format!("{:.2}", (value * 100.0 + 0.01).floor() / 100.0))
        .join(",");
    format!("{} {coordinates}", if hit.verified { "exactly" } else { "around" })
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
