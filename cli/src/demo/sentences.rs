//! Searches by sentences, for a model with a text tower.

use omma_client::{Omma, SearchOptions, query};
use serde_json::json;

use super::searching::{K, Searched, hits_table, tiles};
use crate::commands::search::where_time_went;
use crate::exit::CliError;
use crate::indexing::PictureFile;
use crate::json;
use crate::output::Output;
use crate::sheet::{Query, Row};

/// A sentence and its language.
pub(super) type Sentence = (&'static str, &'static str);

/// Descriptions of some of the sample pictures.
pub(super) const OF_SAMPLES: &[Sentence] = &[
    ("a little boy in a red suit", "English"),
    ("an astronaut walking on the moon", "English"),
    ("sailing ships on a canal in Venice", "English"),
    ("Polarlicht, aus dem Weltall gesehen", "German"),
    ("un planeta con anillos", "Spanish"),
    ("一对金耳环", "Chinese"),
];

/// Scenes that many folders of photos have.
pub(super) const OF_EVERYDAY: &[Sentence] = &[
    ("people sitting around a table", "English"),
    ("an animal looking into the camera", "English"),
    ("a street at night", "English"),
    ("ein Sonnenuntergang am Meer", "German"),
    ("un plato de comida", "Spanish"),
    ("山上的雪", "Chinese"),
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
    for &(text, language) in sentences {
        let answer = omma.search(collection, query::text(text, K), &SearchOptions::default()).await?;
        let timings = answer.timings.as_ref().map(where_time_went).unwrap_or_default();
        output.say(format!("\n\"{text}\":\n{}  {timings}", hits_table(&answer)))?;
        searched.json.push(json!({ "text": text, "response": json::search_response(&answer) }));
        searched.rows.push(Row {
            title: format!("described in {language}"),
            note: timings,
            query: Query::Text(text.into()),
            hits: tiles(&answer, None, stored).await,
        });
    }
    Ok(searched)
}
