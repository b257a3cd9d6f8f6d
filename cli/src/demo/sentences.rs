//! Searches by sentences, for a model with a text tower.

use omma_client::{Omma, SearchOptions, query};
use omma_sync::PictureFile;
use serde_json::json;

use super::searching::{K, Searched, hits_table, tiles};
use crate::commands::search::where_time_went;
use crate::exit::CliError;
use crate::output::Output;
use crate::sheet::{Query, Row};

/// A sentence, and the title of its row: its language and meaning.
pub(super) type Sentence = (&'static str, &'static str);

/// Descriptions of some of the sample pictures.
pub(super) const OF_SAMPLES: &[Sentence] = &[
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

/// Scenes that many folders of photos have.
pub(super) const OF_EVERYDAY: &[Sentence] = &[
    ("people sitting around a table", "in English"),
    ("an animal looking into the camera", "in English"),
    ("a street at night", "in English"),
    ("ein Sonnenuntergang am Meer", "in German: a sunset by the sea"),
    ("un plato de comida", "in Spanish: a plate of food"),
    ("山上的雪", "in Chinese: snow on the mountains"),
];

/// Searches with each sentence, and prints the hits.
pub(super) async fn search_sentences(
    omma: &Omma,
    collection: &str,
    sentences: &[Sentence],
    stored: &[PictureFile],
    output: Output,
) -> Result<Searched, CliError> {
    let mut searched = Searched::default();
    for &(text, title) in sentences {
        let answer = omma
            .search(collection, query::text(text, K), &SearchOptions::default())
            .await?;
        let timings = answer.timings.as_ref().map(where_time_went).unwrap_or_default();
        let fits = answer
            .hits
            .first()
            .and_then(|best| best.relevance)
            .is_none_or(|relevance| relevance >= 0.5);
        let title = &format!(
            "{title}{}",
            if fits {
                ""
            } else {
                ". Nothing fits well; these are the nearest"
            }
        );
        output.say(format!("\n\"{text}\", {title}\n{}  {timings}", hits_table(&answer)))?;
        searched.json.push(json!({ "text": text, "response": answer }));
        searched.rows.push(Row {
            title: title.into(),
            note: timings,
            query: Query::Text(text.into()),
            hits: tiles(&answer, None, stored).await,
        });
    }
    Ok(searched)
}
