//! Decides from which score on an image *matches* a text query. Relevance is 0.5 at that score, so totals, facets,
//! sorting, "good matches" and subscriptions all follow from this one decision.
//!
//! A model's calibration separates related images from unrelated ones. That is too lenient for "red jacket", because a
//! blue jacket and red shorts are related. The threshold therefore rises to a fraction of what the query's best hit
//! scores, if there is evidence that an image can satisfy only a part of the query:
//!
//! - The collection's text describes its images, so that a missing word means something.
//! - The query names a color and an object.
//!
//! Otherwise a lower score only means that the object is smaller, and the calibration stands.
//!
//! A word that no text has, such as "summer" in "summer dress", would leave every keyword match too weak to tell
//! dresses from shorts. If the model recognizes what the query asks for, such a word is left to the model.
//!
//! The best hit is that of the whole collection. If it depended on the filter, a click on a facet's value would
//! change the threshold, and return another number of hits than the facet has shown.

use std::time::Instant;

use omma_common::attribute_keys::ID_ATTRIBUTE;
use omma_common::error::ApiError;
use omma_nodes::scatter::coverage::check_coverage;
use omma_proto::v1::SearchStep;
use omma_proto_internal::v1::retriever::Kind;
use omma_proto_internal::v1::{
    GroupHit, GroupQuery, KeywordQuery, KeywordStatistics, Retriever, ScoreScale, SearchGroupRequest,
};
use omma_text::{Bm25, FOLDER, FULL_MATCH_SCORE};

use super::Plan;
use super::options::planning_context;
use crate::metrics::PARTIAL_SEARCHES;
use crate::router::GroupReader;

/// The number of images that look most like the query, and whose text is examined.
const SAMPLE_SIZE: usize = 10;
/// A match has at least this fraction of the best hit's score.
const MATCH_FRACTION: f32 = 0.87;
/// Replaces [`MATCH_FRACTION`] if a part of the query is judged by looks alone, as "trousers" is in "blue trousers".
const STRICT_MATCH_FRACTION: f32 = 0.92;
/// A higher visual score does not raise the threshold further. The best of a million images scores far above a typical
/// match, and the threshold must not grow with the collection.
const MAX_VISUAL_SCORE: f32 = 1.65;
/// Replaces [`MAX_VISUAL_SCORE`] if all texts are short. A word in a title names the image, whereas a description also
/// mentions what goes with it, so that only there the model has to confirm the word. A description with a lower weight
/// needs that confirmation anyway, so the limit falls toward this one by as much as its words add less.
const MAX_VISUAL_SCORE_BESIDE_NAMES: f32 = 0.85;
/// Texts with more tokens on average are descriptions.
const MAX_NAME_TOKENS: f32 = 20.0;
/// The fraction of the sample that must have a word of the query.
const MIN_DESCRIBED_FRACTION: f32 = 0.4;
/// An attribute can describe a collection if this fraction of the images have text in it.
const MIN_COVERAGE: f64 = 0.95;

/// What suggests that related images may satisfy only a part of a query.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    /// See [`complete_attributes`].
    pub(super) complete_attributes: Vec<String>,
    pub(super) names_colored_object: bool,
}

/// What the keyword statistics say about the words of a query.
#[derive(Debug, Clone, Copy)]
struct Words {
    /// The number of images that have the most frequent word.
    max_frequency: u64,
    has_absent_word: bool,
    /// How much less a full match adds in a description than in the best attribute, on the scale of [`Parts`]. Infinite
    /// if there is no description.
    description_handicap: f32,
}

/// The outcome for one query.
#[derive(Debug, Clone, Copy)]
struct Verdict {
    /// The lowest score of a match, on the scale of [`Parts`].
    threshold: f32,
    /// Whether the threshold includes the keyword bonus, without the words that no image has.
    needs_words: bool,
}

/// The parts of a hit's score, on a scale that is 0 for an unrelated image and 1 at the calibrated threshold.
#[derive(Debug, Clone, Copy)]
struct Parts {
    visual: f32,
    /// The keyword bonus, or 0 if no word of the query is in a complete attribute.
    text: f32,
}

/// Returns the searched attributes that nearly all images have, or nothing if no image has a word of the query. Paths
/// are left out: every image has one, but few are named after what they show.
pub(super) fn complete_attributes(query: &KeywordQuery, statistics: &KeywordStatistics) -> Vec<String> {
    if query.terms.iter().all(|term| term.document_frequency == 0) {
        return Vec::new();
    }
    let attributes = query.attributes.iter().zip(&statistics.text_counts);
    attributes
        .filter(|(_, count)| **count as f64 >= MIN_COVERAGE * statistics.image_count as f64)
        .map(|(attribute, _)| attribute.name.clone())
        .filter(|name| name != ID_ATTRIBUTE && name != FOLDER)
        .collect()
}

/// Moves the scale of `plan` to the threshold of its query. The span stays, because it is the unit of boosts.
///
/// # Errors
/// Fails if a shard group fails, unless the request allows partial results and some group has responded.
pub(super) async fn adapt(
    reader: GroupReader<'_>,
    plan: &mut Plan,
    evidence: &Evidence,
    allow_partial: bool,
) -> Result<(), ApiError> {
    let bonus = plan.query.fusion.as_ref().and_then(|fusion| fusion.bonus);
    plan.has_complete_text = bonus.is_some() && !evidence.complete_attributes.is_empty();
    let has_evidence = evidence.names_colored_object || plan.has_complete_text;
    let Some(scale) = plan.scale.filter(|_| has_evidence) else {
        return Ok(());
    };

    let started = Instant::now();
    let mut retrievers = plan.query.retrievers.clone();
    let span = scale.match_threshold - scale.unrelated_score;
    let bonus_weight = bonus.map_or(0.0, |bonus| bonus.weight);
    let words = excuse_absent_words(&mut retrievers, &evidence.complete_attributes, bonus_weight / span);
    let sample_query = GroupQuery {
        retrievers: retrievers.clone(),
        fusion: plan.query.fusion.clone(),
        // Unlike the filter, these are part of the text, which a click on a facet leaves as it is.
        required_keywords: plan.query.required_keywords.clone(),
        excluded_keywords: plan.query.excluded_keywords.clone(),
        ..GroupQuery::default()
    };
    let hits = fetch_sample(reader, sample_query, allow_partial).await?;
    let max_bonus = bonus_weight * FULL_MATCH_SCORE;
    let to_parts = |hit: &GroupHit| {
        let mut attributes = hit.matches.iter().map(|text_match| &text_match.attribute);
        let is_described = attributes.any(|name| evidence.complete_attributes.contains(name));
        let explanation = hit.explanation.as_ref()?;
        Some(Parts {
            visual: (explanation.semantic - scale.unrelated_score) / span,
            text: if is_described {
                explanation.keywords.min(max_bonus) / span
            } else {
                0.0
            },
        })
    };
    let mut sample: Vec<Parts> = hits.iter().filter_map(to_parts).collect();

    let verdict = judge(&mut sample, words, evidence.names_colored_object);
    if verdict.needs_words {
        plan.query.retrievers = retrievers;
    }
    let shift = (verdict.threshold - 1.0) * span;
    plan.scale = Some(ScoreScale {
        unrelated_score: scale.unrelated_score + shift,
        match_threshold: scale.match_threshold + shift,
    });
    plan.steps.push(SearchStep {
        name: "match_threshold".to_owned(),
        duration: started.elapsed().try_into().ok(),
        counters: [("hits".to_owned(), sample.len() as u64)].into(),
    });
    Ok(())
}

/// Lets an image be a full keyword match without the words that no image has. `bonus_scale` converts a keyword
/// score to the scale of [`Parts`].
fn excuse_absent_words(retrievers: &mut [Retriever], complete_attributes: &[String], bonus_scale: f32) -> Words {
    let mut words = Words {
        max_frequency: 0,
        has_absent_word: false,
        description_handicap: f32::INFINITY,
    };
    for retriever in retrievers {
        let Some(Kind::Keywords(query)) = &mut retriever.kind else {
            continue;
        };
        words.description_handicap = query
            .attributes
            .iter()
            .filter(|attribute| complete_attributes.contains(&attribute.name))
            .filter(|attribute| attribute.average_length > MAX_NAME_TOKENS)
            .map(|description| bonus_scale * (FULL_MATCH_SCORE - Bm25::full_match_in(query, description)))
            .fold(f32::INFINITY, f32::min);
        let expected_terms = query.terms.iter().filter(|term| !term.is_optional);
        words.max_frequency = expected_terms.map(|term| term.document_frequency).max().unwrap_or(0);
        for term in &mut query.terms {
            if !term.is_optional && term.document_frequency == 0 && words.max_frequency > 0 {
                term.is_optional = true;
                words.has_absent_word = true;
            }
        }
    }
    words
}

/// Returns each group's best hit of `query`, and the images that look most like the query.
async fn fetch_sample(
    reader: GroupReader<'_>,
    mut query: GroupQuery,
    allow_partial: bool,
) -> Result<Vec<GroupHit>, ApiError> {
    query.limit = 1;
    // The explanation has the parts of each score.
    query.explain = true;
    for retriever in &mut query.retrievers {
        if matches!(retriever.kind, Some(Kind::Knn(_))) {
            retriever.extra_hits = SAMPLE_SIZE as u32;
        }
    }
    let request = SearchGroupRequest {
        queries: vec![query],
        ..SearchGroupRequest::default()
    };

    let context = planning_context(reader.context, allow_partial);
    let reader = GroupReader {
        context: &context,
        ..reader
    };
    let results = reader.scatter(&request, allow_partial).await?;
    let group_count = results.len();
    let mut hits = Vec::new();
    let mut failures = Vec::new();
    for (group, result) in results {
        match result {
            Ok(response) => {
                let results = response.hits.into_iter();
                hits.extend(results.flat_map(|result| result.hits.into_iter().chain(result.extra_hits)));
            }
            Err(error) => failures.push((group, error)),
        }
    }
    // If the search continues, its retrieval reports and counts the groups whose hits are missing.
    check_coverage(group_count, &failures, allow_partial).inspect_err(|_| PARTIAL_SEARCHES.inc())?;
    Ok(hits)
}

fn judge(sample: &mut [Parts], words: Words, names_colored_object: bool) -> Verdict {
    sample.sort_by(|a, b| b.visual.total_cmp(&a.visual).then(b.text.total_cmp(&a.text)));
    // Without this, "red elephant" would match all that is red.
    let is_recognized = sample.first().is_some_and(|closest| closest.visual >= 1.0);
    let needs_words = is_described(sample, words) && (is_recognized || !words.has_absent_word);

    let fraction = match (needs_words, names_colored_object) {
        (true, _) if words.has_absent_word => STRICT_MATCH_FRACTION,
        (false, false) => 0.0,
        _ => MATCH_FRACTION,
    };
    let max_visual = if needs_words && !words.has_absent_word {
        MAX_VISUAL_SCORE_BESIDE_NAMES.max(MAX_VISUAL_SCORE - words.description_handicap)
    } else {
        MAX_VISUAL_SCORE
    };
    let score = |parts: &Parts| parts.visual.min(max_visual) + if needs_words { parts.text } else { 0.0 };
    let thresholds = sample.iter().map(|parts| fraction * score(parts));
    Verdict {
        threshold: thresholds.fold(1.0, f32::max),
        needs_words,
    }
}

/// Whether the images that look most like the query have its words. `sample` begins with these images. A location such
/// as "Miami Beach" has the word "beach" too, but most beaches then lack it.
fn is_described(sample: &[Parts], words: Words) -> bool {
    let count_described = |length: usize| sample[..length].iter().filter(|parts| parts.text > 0.0).count();
    let length = sample.len().min(SAMPLE_SIZE);
    // A shop with three hats cannot fill the sample with hats, so they only have to come first.
    let rare_length = words.max_frequency.min(length as u64) as usize;
    count_described(length) as f32 >= MIN_DESCRIBED_FRACTION * length.max(1) as f32
        || 2 * count_described(rare_length) > rare_length
}

#[cfg(test)]
mod tests {
    use omma_text::QueryAnalyzer;

    use super::*;

    const ALL_WORDS: f32 = 2.4;
    const ONE_WORD: f32 = 0.6;

    /// Judges the given numbers of hits with each visual score and keyword bonus. No other image has a word.
    fn verdict_for(groups: &[(usize, f32, f32)], has_absent_word: bool, names_colored_object: bool) -> Verdict {
        let repeat = |&(count, visual, text): &(usize, f32, f32)| vec![Parts { visual, text }; count];
        let mut sample: Vec<_> = groups.iter().flat_map(repeat).collect();
        let words = Words {
            max_frequency: sample.iter().filter(|parts| parts.text > 0.0).count() as u64,
            has_absent_word,
            description_handicap: 0.0,
        };
        judge(&mut sample, words, names_colored_object)
    }

    fn threshold_for(groups: &[(usize, f32, f32)], names_colored_object: bool) -> f32 {
        verdict_for(groups, false, names_colored_object).threshold
    }

    #[test]
    fn a_category_of_any_size_excludes_what_only_resembles_it() {
        for count in 1..=12 {
            let threshold = threshold_for(&[(count, 1.5, ALL_WORDS), (20, 1.3, 0.0)], false);
            assert!((1.5..1.1 + ALL_WORDS).contains(&threshold), "{count}: {threshold}");
        }
    }

    #[test]
    fn a_word_in_a_title_needs_less_confirmation_than_one_in_a_description() {
        // Returns the visual scores that a full match needs in the title, and in a text of the given weight and length.
        let needed_visual_scores = |weight: f32, average_length| {
            let attributes = ["title^3".to_owned(), format!("text^{weight}")];
            let analyzer = QueryAnalyzer::new(&[], &[], omma_text::searched_attributes(&attributes, &[]));
            let mut query = analyzer.keywords("jacket").unwrap();
            query.terms[0].document_frequency = 16;
            let position = query.attributes.iter().position(|text| text.name == "text").unwrap();
            query.attributes[position].average_length = average_length;
            let bonus_scale = ALL_WORDS / FULL_MATCH_SCORE;
            let bonus_in_text = bonus_scale * Bm25::full_match_in(&query, &query.attributes[position]);

            let retriever = Retriever {
                kind: Some(Kind::Keywords(query)),
                ..Retriever::default()
            };
            let words = excuse_absent_words(&mut [retriever], &["title".into(), "text".into()], bonus_scale);
            let mut sample = [1.9, 1.0, 0.9].map(|visual| Parts {
                visual,
                text: ALL_WORDS,
            });
            let threshold = judge(&mut sample, words, false).threshold;
            (threshold - ALL_WORDS, threshold - bonus_in_text)
        };

        let (beside_names, _) = needed_visual_scores(3.0, 5.0);
        assert!((0.2..0.5).contains(&beside_names));
        for weight in [0.1, 0.5, 1.0, 2.0, 3.0, 10.0] {
            let (in_title, in_description) = needed_visual_scores(weight, 60.0);
            assert!(in_description > 1.0, "{weight}: {in_description}");
            assert!(weight > 1.0 || in_title < 0.9, "{weight}: {in_title}");
            assert!(weight > 0.5 || in_title == beside_names, "{weight}: {in_title}");
        }
    }

    #[test]
    fn a_word_that_no_image_has_is_excused_only_if_the_model_recognizes_the_query() {
        let summer_dress = verdict_for(&[(8, 1.4, ALL_WORDS), (20, 1.3, 0.0)], true, false);
        assert!(summer_dress.needs_words && summer_dress.threshold > 1.0 + ALL_WORDS);
        let red_elephant = verdict_for(&[(20, 0.8, ALL_WORDS)], true, true);
        assert!(!red_elephant.needs_words && red_elephant.threshold == 1.0);
    }

    #[test]
    fn in_a_catalog_a_match_has_all_words_even_if_one_is_invisible() {
        for (count, visual) in [(4, 1.5), (1, 1.2)] {
            let threshold = threshold_for(&[(count, visual, ALL_WORDS), (16, 1.3, ONE_WORD)], false);
            assert!((1.6 + ONE_WORD..1.1 + ALL_WORDS).contains(&threshold), "{threshold}");
        }
    }

    #[test]
    fn a_word_that_most_matching_images_lack_excludes_none_of_them() {
        let rare_synonym = [
            (1, 1.5, ALL_WORDS),
            (4, 1.45, 0.0),
            (1, 1.42, ALL_WORDS),
            (14, 1.4, 0.0),
        ];
        let word_in_another_sense = [(10, 0.6, ALL_WORDS), (10, 1.4, 0.0)];
        for groups in [&rare_synonym[..], &word_in_another_sense, &[]] {
            assert_eq!(threshold_for(groups, false), 1.0, "{groups:?}");
        }
    }

    #[test]
    fn a_colored_object_must_be_close_to_the_best_but_not_to_an_outstanding_one() {
        let for_best = |visual| threshold_for(&[(20, visual, 0.0)], true);
        assert_eq!(for_best(0.9), 1.0);
        assert!(for_best(1.3) > 1.0 && for_best(1.6) > for_best(1.3));
        assert_eq!(for_best(3.0), for_best(MAX_VISUAL_SCORE));
    }

    #[test]
    fn neither_paths_nor_occasional_captions_describe_a_collection() {
        let analyzer = QueryAnalyzer::new(&[], &[], omma_text::searched_attributes(&[], &[]));
        let mut query = analyzer.keywords("dog").unwrap();
        let counts = query.attributes.iter().map(|attribute| match attribute.name.as_str() {
            "caption" => 80,
            "title" | FOLDER | ID_ATTRIBUTE => 100,
            _ => 0,
        });
        let statistics = KeywordStatistics {
            image_count: 100,
            text_counts: counts.collect(),
            ..KeywordStatistics::default()
        };
        assert!(complete_attributes(&query, &statistics).is_empty());
        query.terms[0].document_frequency = 3;
        assert_eq!(complete_attributes(&query, &statistics), ["title"]);
    }
}
