//! Adds keyword search to a plan: the words of the query are matched against file names, attributes and OCR text.

use omma_common::limits::MAX_WORDS;
use omma_common::plan;
use omma_common::words::{self, DEFAULT_ATTRIBUTES, tokenize_query};
use omma_proto::internal::v1::{Bonus, GroupHit, ScoreScale, Word, Words};
use omma_proto::v1::TextMatch;
use omma_proto::v1::weighted_target::Target;

use super::{Plan, query_parser};
use crate::cluster_map::Collection;
use crate::validate::QueryTarget;

/// The score bonus for a perfect keyword match, as a multiple of the model's score span. The span is the match
/// threshold minus the typical score of unrelated images. With this bonus, a perfect keyword match outranks all
/// semantic hits, whereas a weak keyword match ranks among them.
const PERFECT_MATCH_BONUS: f32 = 3.0;
/// The span to assume for an uncalibrated model.
const DEFAULT_SPAN: f32 = 0.1;
/// The span for a query that consists only of color words, such as "red". Such a query has no embedding, and its score
/// only says whether an image has these colors.
const COLOR_SPAN: f32 = 0.5;

/// The keywords of a query, and their weight in the hybrid score.
pub(super) struct KeywordQuery {
    words: Words,
    weight: f32,
}

impl KeywordQuery {
    /// Extracts the keywords from the texts among `targets`, the weighted images and texts that make up the query.
    /// Returns `None` if there are no keywords, or if `weight` is 0.
    ///
    /// `common_words` are the words that the text encoder considers everyday vocabulary.
    pub(super) fn new(
        collection: &Collection,
        targets: &[QueryTarget],
        common_words: &[String],
        weight: f32,
    ) -> Option<Self> {
        let mut words = Vec::<Word>::new();
        let mut text_weight = 0.0;
        let mut total_weight = 0.0;
        for target in targets.iter().filter(|target| target.weight > 0.0) {
            total_weight += target.weight;
            let Target::Text(text) = &target.input else { continue };
            text_weight += target.weight;
            for (part, is_quoted) in query_parser::quoted_parts(text) {
                for text in tokenize_query(part) {
                    if words.len() < MAX_WORDS && words.iter().all(|word| word.text != text) {
                        words.push(Word {
                            is_common: common_words.contains(&text),
                            text,
                            is_quoted,
                            ..Word::default()
                        });
                    }
                }
            }
        }
        // Let adjacent words also match their concatenation, as in the file name "newyork.jpg".
        words::add_compounds(&mut words);

        let attributes = searched_attributes(collection);
        // If the query also has an image, the text only refines it, so keyword matches should count for less. Scale
        // their weight by the square of the text's share of the query.
        let weight = weight * f32::powi(text_weight / total_weight, 2);
        (weight > 0.0 && !words.is_empty()).then_some(Self {
            words: Words { words, attributes },
            weight,
        })
    }

    /// Adds the keyword retriever to a semantic search plan.
    pub(super) fn add_to(self, plan: &mut Plan) {
        let has_vector_retriever = plan.vector_signals().next().is_some();
        let span = if has_vector_retriever {
            plan.scale
                .map_or(DEFAULT_SPAN, |scale| scale.match_threshold - scale.unrelated_score)
        } else {
            COLOR_SPAN
        };
        let bonus = Bonus {
            retriever: plan.query.retrievers.len() as u32,
            weight: self.weight * PERFECT_MATCH_BONUS * span,
        };
        plan.query.fusion.get_or_insert_default().bonus = Some(bonus);
        plan.query.retrievers.push(plan::keyword_retriever(self.words));
    }

    /// Returns a plan for keyword search only.
    pub(super) fn into_plan(self) -> Plan {
        // Keyword scores range from 0 to 1. Choose the threshold so that a perfect score is `PERFECT_MATCH_BONUS` times
        // the span, as it is in hybrid search.
        let scale = Some(ScoreScale {
            unrelated_score: 0.0,
            match_threshold: 1.0 / PERFECT_MATCH_BONUS,
        });
        Plan {
            query: plan::single_retriever_query(plan::keyword_retriever(self.words), Plan::UNSET_LIMIT),
            scale,
            ..Plan::default()
        }
    }
}

/// Returns the attributes that keyword search covers in a collection.
pub(super) fn searched_attributes(collection: &Collection) -> Vec<String> {
    let ocr_fields = collection
        .schema()
        .user_fields()
        .filter(|field| field.is_ocr_text())
        .map(|field| field.name.clone());
    let mut attributes = Vec::from(DEFAULT_ATTRIBUTES.map(str::to_owned));
    for name in collection.entry.text_attributes.iter().cloned().chain(ocr_fields) {
        if !attributes.contains(&name) {
            attributes.push(name);
        }
    }
    attributes
}

/// Returns the keywords of a plan, if it has any.
pub(super) fn from_plan(plan: &Plan) -> Option<&Words> {
    plan::find_keyword_retriever(&plan.query).map(|(_, words)| words)
}

/// Returns the words of the query that the model does not know, and that no hit matches as a keyword either.
pub(super) fn unmatched_unknown_words(plan: &Plan, hits: &[GroupHit]) -> Vec<String> {
    if plan.unknown_words.is_empty() {
        return Vec::new();
    }

    let mut hit_words = std::collections::BTreeSet::new();
    let matches = hits.iter().flat_map(|hit| &hit.matches);
    for text in matches.flat_map(|TextMatch { words, .. }| words) {
        words::tokenize_document(text, |word| {
            hit_words.insert(word.to_owned());
        });
    }

    let keywords = from_plan(plan).map_or(&[][..], |keywords| &keywords.words);
    let occurs_in_hits = |keyword: &Word| hit_words.iter().any(|word| words::match_word(keyword, word).is_some());
    let is_matched = |text: String| {
        keywords
            .iter()
            .any(|keyword| keyword.text == text && occurs_in_hits(keyword))
    };
    plan.unknown_words
        .iter()
        .filter(|word| !tokenize_query(word).into_iter().all(is_matched))
        .cloned()
        .collect()
}
