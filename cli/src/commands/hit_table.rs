//! Prints hits as a table.

use omma_client::proto::{Hit, TextMatch};
use omma_common::boxes;
use serde_json::json;

use crate::table::Table;

pub(super) fn hit_table(hits: &[Hit]) -> String {
    let mut columns = vec![">rank", ">score"];
    columns.extend(hits.iter().any(|hit| hit.relevance.is_some()).then_some(">relevance"));
    columns.push("id");
    let has_likes = hits.iter().any(|hit| !hit.seed_id.is_empty());
    columns.extend(has_likes.then_some("because of"));
    let has_boxes = hits.iter().any(|hit| hit.r#box.is_some());
    columns.extend(has_boxes.then_some("where"));
    let has_matches = hits.iter().any(|hit| !hit.matches.is_empty());
    columns.extend(has_matches.then_some("matched"));
    columns.extend(
        hits.iter()
            .any(|hit| !hit.attributes.is_empty())
            .then_some("attributes"),
    );
    let mut table = Table::new(&columns);
    for (i, hit) in hits.iter().enumerate() {
        let attributes = json!(hit.attributes).to_string();
        let mut cells = vec![(i + 1).to_string(), format!("{:.4}", hit.score)];
        cells.extend(hit.relevance.map(|relevance| format!("{relevance:.2}")));
        cells.extend(
            [
                Some(hit.id.clone()),
                has_likes.then(|| hit.seed_id.clone()),
                has_boxes.then(|| place(hit)),
                has_matches.then(|| matched(hit)),
                Some(attributes),
            ]
            .into_iter()
            .flatten(),
        );
        table.row(cells);
    }
    table.render()
}

fn matched(hit: &Hit) -> String {
    let shown = |one: &TextMatch| format!("{}: {}", one.attribute, one.words.join(" "));
    Vec::from_iter(hit.matches.iter().map(shown))
        .join("; ")
        .replace(char::is_control, " ")
}

/// The box of a hit, as `--box` takes it.
fn place(hit: &Hit) -> String {
    let Some(part) = hit.r#box else { return String::new() };
    let numbers = boxes::to_array(part)
        .map(|number| format!("{:.2}", (number * 100.0 + 0.01).floor() / 100.0))
        .join(",");
    format!("{} {numbers}", if hit.verified { "exactly" } else { "around" })
}
