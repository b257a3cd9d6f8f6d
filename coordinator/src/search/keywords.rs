//! Adds keyword search to a plan: the words of the query are matched against file names, attributes and OCR text.

use std::borrow::Cow;
use std::collections::BTreeSet;

use omma_cluster::plan;
use omma_cluster::schema::FieldView;
use omma_nodes::cluster_map::Collection;
use omma_proto::v1::Query;
use omma_proto_internal::v1::{Bonus, GroupHit, KeywordAttribute, KeywordQuery, KeywordStatistics, ScoreScale};
use omma_text::{HYBRID_MIN_SCORE, QueryAnalyzer, Scorer, tokenize};

use super::Plan;

/// The bonus for a keyword score of 1, as a multiple of the [`score_span`]. With this bonus, a full keyword match
/// outranks the semantic hits, whereas a partial match ranks among them.
const MAX_BONUS: f32 = 3.0;
/// The span to assume for an uncalibrated model.
const DEFAULT_SPAN: f32 = 0.1;
/// The span for a query that consists only of color words, such as "red". Such a query has no embedding, and its score
/// only says whether an image has these colors.
const COLOR_SPAN: f32 = 0.5;
/// The scale of a search by keywords alone. A keyword match has the same relevance as it has in a hybrid search, if the
/// image is visually unrelated.
const KEYWORD_SCALE: ScoreScale = ScoreScale {
    unrelated_score: 0.0,
    match_threshold: 1.0 / MAX_BONUS,
};

/// Where the keywords of a query come from.
#[derive(Debug, Clone, Copy)]
pub(super) enum KeywordSource {
    /// The client has set `Query.keywords`.
    Explicit,
    /// The keywords are the words of the text targets, which have this fraction of the targets' positive weights.
    Targets { text_share: f32 },
}

/// The keywords of a query, and their weight in the hybrid score.
#[derive(Debug, Clone)]
pub(super) struct Keywords {
    pub(super) query: KeywordQuery,
    source: KeywordSource,
    weight: f32,
}

impl Keywords {
    pub(super) fn new(query: KeywordQuery, source: KeywordSource, weight: f32) -> Self {
        Self { query, source, weight }
    }

    /// Returns the keywords with their final weights. `common_words` are the words of the query that the text encoder
    /// considers everyday vocabulary.
    pub(super) fn with_statistics(mut self, statistics: &KeywordStatistics, common_words: &[String]) -> Self {
        if let KeywordSource::Targets { text_share } = self.source {
            self.weight *= text_target_factor(&self.query, text_share, common_words);
        }
        omma_text::apply_statistics(&mut self.query, statistics, common_words);
        self
    }

    /// Adds the keyword retriever to a semantic search plan.
    pub(super) fn add_to(mut self, plan: &mut Plan) {
        // Keywords without a weight are only there to be required.
        if self.weight == 0.0 {
            return;
        }
        // A few words of a description occur in unrelated file names by chance. Explicit keywords always count.
        if matches!(self.source, KeywordSource::Targets { .. }) {
            self.query.min_score = HYBRID_MIN_SCORE;
        }

        let bonus = Bonus {
            retriever: plan.query.retrievers.len() as u32,
            weight: self.weight * MAX_BONUS * score_span(plan),
        };
        plan.query.fusion.get_or_insert_default().bonus = Some(bonus);
        plan.query.retrievers.push(plan::keyword_retriever(self.query));
    }

    /// Returns a plan for keyword search only.
    pub(super) fn into_plan(self) -> Plan {
        Plan {
            query: plan::single_retriever_query(plan::keyword_retriever(self.query), Plan::UNSET_LIMIT),
            scale: Some(KEYWORD_SCALE),
            ..Plan::default()
        }
    }
}

/// Returns the factor for the keyword bonus of a text that has `text_share` of a query's weight.
///
/// In a query with an image, everyday words such as "blue" only refine the search, so their matches count for little. A
/// name or a code identifies what the user wants, and counts fully unless the text has less weight than the image.
fn text_target_factor(query: &KeywordQuery, text_share: f32, common_words: &[String]) -> f32 {
    let required_terms = query.terms.iter().filter(|term| !term.is_optional);
    let mut tokens = required_terms.flat_map(|term| tokenize(&term.text));
    if tokens.all(|token| common_words.contains(&token)) {
        text_share.powi(2)
    } else {
        (2.0 * text_share).min(1.0)
    }
}

/// Returns the unit of keyword bonuses and boosts: the match threshold minus the typical score of unrelated images.
pub(super) fn score_span(plan: &Plan) -> f32 {
    let is_keyword_only = plan::find_keyword_retriever(&plan.query).is_some_and(|(position, _)| position == 0);
    if !is_keyword_only && plan.vector_signals().next().is_none() {
        return COLOR_SPAN;
    }
    plan.scale
        .map_or(DEFAULT_SPAN, |scale| scale.match_threshold - scale.unrelated_score)
}

/// Returns `collection` with the text attributes that apply to `query`.
pub(super) fn with_attributes_of<'a>(query: &Query, collection: &'a Collection) -> Cow<'a, Collection> {
    let mut entries = query.text_attributes.clone();
    // A subscription sees an image while it is written, before any job has run.
    if query.as_subscription {
        let fields = collection.schema().user_fields().filter(|field| field.is_background());
        entries.extend(
            fields
                .flat_map(FieldView::attribute_names)
                .map(|name| format!("{name}^0")),
        );
    }

    let mut collection = Cow::Borrowed(collection);
    if !entries.is_empty() {
        collection.to_mut().entry.text_attributes.append(&mut entries);
    }
    collection
}

/// Returns an analyzer with the languages, synonyms and text attributes of a collection.
pub(super) fn analyzer(collection: &Collection) -> QueryAnalyzer {
    let entry = &collection.entry;
    QueryAnalyzer::new(&entry.languages, &entry.synonyms, weighted_attributes(collection))
}

/// Returns the names of the attributes that keyword search covers in a collection.
pub(super) fn searched_attributes(collection: &Collection) -> Vec<String> {
    let attributes = weighted_attributes(collection);
    attributes.into_iter().map(|attribute| attribute.name).collect()
}

fn weighted_attributes(collection: &Collection) -> Vec<KeywordAttribute> {
    let ocr_fields: Vec<_> = collection
        .schema()
        .user_fields()
        .filter(|field| field.is_ocr_text())
        .map(|field| field.name.clone())
        .collect();
    omma_text::searched_attributes(&collection.entry.text_attributes, &ocr_fields)
}

/// Returns the keywords of a plan, if it has any.
pub(super) fn from_plan(plan: &Plan) -> Option<&KeywordQuery> {
    plan::find_keyword_retriever(&plan.query).map(|(_, keywords)| keywords)
}

/// Returns the words of the query that the model does not know, and that no hit matches as a keyword either.
pub(super) fn unmatched_unknown_words(plan: &Plan, hits: &[GroupHit]) -> Vec<String> {
    let mut unknown_words = plan.unknown_words.clone();
    // A model that understands the rest of the query need not know the "give" in "give me dogs".
    if plan.vector_signals().next().is_some() {
        unknown_words.retain(|word| !omma_text::are_fillers(&[word]));
    }
    if !unknown_words.is_empty()
        && let Some(query) = from_plan(plan)
    {
        let matched_tokens = matched_tokens(query, hits);
        unknown_words.retain(|word| !tokenize(word).iter().all(|token| matched_tokens.contains(token)));
    }
    unknown_words
}

/// Returns the tokens of the query terms that match at least one hit.
fn matched_tokens(query: &KeywordQuery, hits: &[GroupHit]) -> BTreeSet<String> {
    let matches = hits.iter().flat_map(|hit| &hit.matches);
    let matched_texts: BTreeSet<_> = matches.map(|text_match| text_match.words.join(" ")).collect();

    let scorer = Scorer::new(query);
    let terms: BTreeSet<_> = matched_texts
        .iter()
        .flat_map(|text| scorer.matching_terms(text))
        .collect();
    terms.into_iter().flat_map(tokenize).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beside_an_image_a_code_counts_more_than_an_everyday_word() {
        let factor = |text: &str, text_share| {
            let query = QueryAnalyzer::default().keywords(text).unwrap();
            text_target_factor(&query, text_share, &["blue".to_owned()])
        };
        assert_eq!([factor("in blue", 1.0), factor("in blue", 0.5)], [1.0, 0.25]);
        assert_eq!([factor("CX-2020-L", 0.5), factor("CX-2020-L", 0.25)], [1.0, 0.5]);
    }
}
