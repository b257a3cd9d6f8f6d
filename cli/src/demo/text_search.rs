//! Demonstrates semantic search, for models that have a text encoder.

use omma_client::{Omma, SearchOptions, query};
use omma_sync::SourceFile;
use serde_json::json;

use super::image_search::{SearchResults, TOP_K, build_hit_tiles, hits_table};
use crate::commands::search::format_timings;
use crate::exit::CliError;
use crate::output::Output;
use crate::sheet::{Query, Row};

/// The text of a query, and a title that gives its language and translation.
pub(super) type TextQuery = (&'static str, &'static str);

/// Queries that describe some of the default sample images.
pub(super) const SAMPLE_QUERIES: &[TextQuery] = &[
    ("a little boy in a red suit", "in English"),
    ("an astronaut walking on the moon", "in English"),
    ("sailing ships on a canal in Venice", "in English"),
    (
        "Polarlicht, aus dem Weltall gesehen",
        "in German: polar lights, seen from space",
    ),
    ("un planeta con anillos", "in Spanish: a planet with rings"),
    ("一对金耳环", "in Chinese: a pair of gold earrings"),
];

/// Queries for scenes that are common in personal photo collections.
pub(super) const GENERIC_QUERIES: &[TextQuery] = &[
    ("people sitting around a table", "in English"),
    ("an animal looking into the camera", "in English"),
    ("a street at night", "in English"),
    ("ein Sonnenuntergang am Meer", "in German: a sunset by the sea"),
    ("un plato de comida", "in Spanish: a plate of food"),
    ("山上的雪", "in Chinese: snow on the mountains"),
];

/// Runs each text query, and prints the hits.
pub(super) async fn search_by_text(
    omma: &Omma,
    collection: &str,
    queries: &[TextQuery],
    stored_files: &[SourceFile],
    output: Output,
) -> Result<SearchResults, CliError> {
    let mut results = SearchResults::default();
    for &(text, title) in queries {
        let response = omma
            .search(collection, query::text(text, TOP_K), &SearchOptions::default())
            .await?;
        let timings = response.timings.as_ref().map(format_timings).unwrap_or_default();
        // A search returns the nearest images even if none fits the text. The top hit's relevance, from 0 to 1, shows
        // whether it is a real match. If the server reports no relevance, assume that it is.
        let has_match = response
            .hits
            .first()
            .and_then(|best| best.relevance)
            .is_none_or(|relevance| relevance >= query::MIN_MATCH_RELEVANCE);
        let title = &format!(
            "{title}{}",
            if has_match {
                ""
            } else {
                ". No good match; showing the nearest images"
            }
        );
        output.print_status(format!("\n\"{text}\", {title}\n{}  {timings}", hits_table(&response)))?;
        results.json.push(json!({ "text": text, "response": response }));
        // Add a row to the contact sheet, which shows each query next to the images of its hits.
        let highlighted_id = None;
        results.rows.push(Row {
            title: title.into(),
            note: timings,
            query: Query::Text(text.into()),
            hits: build_hit_tiles(&response, highlighted_id, stored_files).await,
        });
    }
    Ok(results)
}
