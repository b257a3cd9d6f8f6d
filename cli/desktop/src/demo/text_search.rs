//! Demonstrates text search. A search returns the nearest images even if none fits the text, so the demo tries several
//! queries, and shows only those that have a match.

use omma_client::proto::{GetClusterStatusResponse, Hit};
use omma_client::{Omma, SearchOptions, query};
use omma_terminal::args::EncoderArgs;
use omma_terminal::exit::CliError;
use omma_terminal::output::Output;
use omma_terminal::table::{Column, Table};
use serde::Serialize;

use super::COLLECTION;
use super::samples::DemoImages;

const MAX_SHOWN_QUERIES: usize = 4;
/// The relevance that a match needs if the images are unknown. It is stricter than usual, because most queries then
/// have no correct result, and each of them is a chance for a false match.
const MIN_RELEVANCE_FOR_UNKNOWN_IMAGES: f32 = 0.7;

/// Words for which the built-in model finds a correct image among the default samples.
const SAMPLE_WORDS: &[&str] = &["vase", "statue", "earrings", "beach"];
/// Sentences that describe some of the default samples. The last one is Spanish for "a planet with rings".
const SAMPLE_SENTENCES: &[&str] = &[
    "a little boy in a red suit",
    "an astronaut standing on the moon",
    "sailing ships on a canal in Venice",
    "un planeta con anillos",
];

/// Objects that are common in personal photos. The built-in model is less reliable for scenes, such as "sunset".
const GENERIC_WORDS: &[&str] = &[
    "dog", "cat", "bird", "horse", "car", "bicycle", "boat", "train", "airplane", "bus", "flower", "pizza", "cake",
    "bridge", "building", "shoe",
];
/// Scenes that are common in personal photos.
const GENERIC_SENTENCES: &[&str] = &[
    "people sitting around a table",
    "a person smiling at the camera",
    "a child playing outdoors",
    "an animal looking into the camera",
    "a dog on the grass",
    "a bird on a branch",
    "a car on the road",
    "a street at night",
    "an old building",
    "a sunset by the sea",
    "trees by the water",
    "snow on the mountains",
    "a plate of food",
    "a close-up of a flower",
];

/// The kind of text that a model understands.
#[derive(Debug, Clone, Copy)]
pub(super) enum QueryKind {
    Words,
    Sentences,
}

impl QueryKind {
    /// Returns what the cluster's default model understands, or `None` if it only embeds images.
    pub(super) fn supported_by(status: &GetClusterStatusResponse, args: &EncoderArgs) -> Option<Self> {
        let encoder = status.nodes.first().and_then(|node| node.encoder.as_ref());
        if encoder.is_some_and(|encoder| !encoder.text_encoder.is_empty()) {
            return Some(Self::Sentences);
        }
        // The built-in model has a vocabulary instead of a text encoder.
        args.model.is_none().then_some(Self::Words)
    }

    fn queries(self, images: &DemoImages) -> &'static [&'static str] {
        match (self, images.has_example_queries) {
            (Self::Words, true) => SAMPLE_WORDS,
            (Self::Words, false) => GENERIC_WORDS,
            (Self::Sentences, true) => SAMPLE_SENTENCES,
            (Self::Sentences, false) => GENERIC_SENTENCES,
        }
    }

    fn heading(self) -> &'static str {
        match self {
            Self::Words => "Text search with the built-in model",
            Self::Sentences => "Text search in natural language",
        }
    }
}

/// A query and its best hit.
#[derive(Debug, Serialize)]
pub(super) struct TextResult {
    text: &'static str,
    hit: Hit,
}

/// Runs example queries, and prints and returns those with the best matches.
pub(super) async fn search_by_text(
    omma: &Omma,
    kind: QueryKind,
    images: &DemoImages,
    output: Output,
) -> Result<Vec<TextResult>, CliError> {
    let mut results = Vec::new();
    for &text in kind.queries(images) {
        let response = omma
            .search(COLLECTION, query::text(text, 1), &SearchOptions::default())
            .await?;
        if let Some(hit) = response.hits.into_iter().next() {
            results.push(TextResult { text, hit });
        }
    }

    let min_relevance = if images.has_example_queries {
        query::MIN_MATCH_RELEVANCE
    } else {
        MIN_RELEVANCE_FOR_UNKNOWN_IMAGES
    };
    let matches = select_matches(results, min_relevance);
    output.print_status(render(kind, &matches))?;
    Ok(matches)
}

/// Returns the most relevant results, best first. An uncalibrated model reports no relevance, so its hits count as
/// borderline matches.
fn select_matches(mut results: Vec<TextResult>, min_relevance: f32) -> Vec<TextResult> {
    let relevance = |result: &TextResult| result.hit.relevance.unwrap_or(query::MIN_MATCH_RELEVANCE);
    results.retain(|result| relevance(result) >= min_relevance);
    results.sort_by(|left, right| relevance(right).total_cmp(&relevance(left)));
    results.truncate(MAX_SHOWN_QUERIES);
    results
}

fn render(kind: QueryKind, matches: &[TextResult]) -> String {
    let heading = kind.heading();
    if matches.is_empty() {
        return format!("\n{heading}: none of the example queries has a clear match in these images.");
    }

    let mut table = Table::new(&[Column::left("  query"), Column::left("best match")]);
    for TextResult { text, hit } in matches {
        table.add_row([format!("  \"{text}\""), hit.id.clone()]);
    }
    format!("\n{heading}:\n{}", table.render())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select(relevances: &[Option<f32>], min_relevance: f32) -> Vec<Option<f32>> {
        let results = relevances.iter().map(|&relevance| TextResult {
            text: "dog",
            hit: Hit {
                relevance,
                ..Hit::default()
            },
        });
        let matches = select_matches(results.collect(), min_relevance);
        matches.iter().map(|result| result.hit.relevance).collect()
    }

    #[test]
    fn only_the_best_matches_are_shown() {
        let relevances = [0.6, 0.2, 0.9, 0.55, 0.8, 0.65].map(Some);
        assert_eq!(select(&relevances, 0.5), [0.9, 0.8, 0.65, 0.6].map(Some));
        assert_eq!(select(&relevances, 0.7), [0.9, 0.8].map(Some));
    }

    #[test]
    fn uncalibrated_hits_are_not_shown_for_unknown_images() {
        assert_eq!(select(&[None], query::MIN_MATCH_RELEVANCE).len(), 1);
        assert!(select(&[None], MIN_RELEVANCE_FOR_UNKNOWN_IMAGES).is_empty());
    }
}
