//! Analyzes what a query searches for: the targets to embed, the keywords, the excluded words and the date.
//!
//! This step needs no shard node, so the keywords of all queries in a request are known before any target is embedded.

use omma_common::error::ApiError;
use omma_common::filter::{any_has_words, any_of};
use omma_common::limits::MAX_WORDS;
use omma_nodes::cluster_map::Collection;
use omma_proto::v1 as pb;
use omma_proto::v1::weighted_target::Target;
use omma_proto_internal::v1::KeywordQuery;
use omma_text::{parse_clauses, without_exclusions};
use omma_validate as validate;
use omma_validate::QueryTarget;

use super::keywords::{self, KeywordSource, Keywords};
use super::query_parser::{self, Negation};
use super::text_boosts;
use crate::router::GroupReader;

/// The validated and analyzed inputs of one query.
#[derive(Debug, Default)]
pub(crate) struct QueryInputs {
    /// The weighted images, texts and embeddings to search with. Dates and exclusions have been removed from the
    /// texts, so the list may be empty.
    pub(super) targets: Vec<QueryTarget>,
    pub(super) keywords: Option<Keywords>,
    /// The words and phrases that were written with a leading minus.
    pub(super) excluded_keywords: Option<KeywordQuery>,
    /// Restricts the search to the date in the query text.
    pub(super) date_filter: Option<pb::Filter>,
    /// The boosts that follow from a date or a negation in the query text.
    pub(super) text_boosts: Vec<pb::Boost>,
    pub(super) parsed_query: Option<pb::ParsedQuery>,
}

impl QueryInputs {
    /// Analyzes a query for a hybrid search. `path` is the query's location in the request.
    ///
    /// # Errors
    /// Fails if the targets, the keywords or the text weight are invalid.
    pub(crate) fn new(reader: GroupReader<'_>, path: &str, query: &pb::Query) -> Result<Self, ApiError> {
        let collection = reader.collection;
        let mut targets = validate::targets(path, query, &reader.context.coordinator.limits)?;
        let text_weight = validate::text_weight(&format!("{path}.text_weight"), query.text_weight)?;
        let (parsed_query, date_filter) = query_parser::parse_targets(&mut targets, query.parse_dates);
        let mut inputs = Self {
            targets,
            date_filter,
            parsed_query,
            ..Self::default()
        };

        inputs.extract_exclusions(collection, path, &query.keywords)?;
        if text_weight > 0.0 {
            inputs.match_date_as_text(collection);
        }

        if query.keywords.is_empty() {
            inputs.add_keywords_from_targets(collection, text_weight);
        } else if text_weight > 0.0 || inputs.targets.is_empty() {
            inputs.add_keywords(collection, query.keywords.clone(), KeywordSource::Explicit, text_weight);
        }
        Ok(inputs)
    }

    /// Validates the query of a subscription, which is purely semantic.
    ///
    /// # Errors
    /// Fails if a target is invalid, or excludes a word. Embedding that word would have the opposite effect.
    pub(super) fn semantic_only(reader: GroupReader<'_>, path: &str, query: &pb::Query) -> Result<Self, ApiError> {
        let targets = validate::targets(path, query, &reader.context.coordinator.limits)?;
        let has_exclusions = |text: &str| !find_exclusions(text).is_empty();
        if let Some(target) = targets
            .iter()
            .find(|target| positive_text(target).is_some_and(has_exclusions))
        {
            return Err(ApiError::invalid_field(
                target.path.clone(),
                "cannot exclude words in a subscription: use a filter such as not title has words '…'",
            ));
        }
        Ok(Self {
            targets,
            ..Self::default()
        })
    }

    /// Returns the keywords as they were analyzed, before any statistics are applied.
    pub(super) fn keyword_query(&self) -> Option<&KeywordQuery> {
        self.keywords.as_ref().map(|keywords| &keywords.query)
    }

    /// Collects the exclusions of the text targets and of `explicit_keywords`, and removes them from the targets.
    fn extract_exclusions(
        &mut self,
        collection: &Collection,
        path: &str,
        explicit_keywords: &str,
    ) -> Result<(), ApiError> {
        let texts = self.targets.iter().filter_map(positive_text).chain([explicit_keywords]);
        let exclusions: Vec<_> = texts.flat_map(find_exclusions).collect();
        if exclusions.is_empty() {
            return Ok(());
        }
        if exclusions.len() > MAX_WORDS {
            let problem = format!("excludes more than {MAX_WORDS} words or phrases: use a filter instead");
            return Err(ApiError::invalid_field(path, problem));
        }
        self.excluded_keywords = keywords::analyzer(collection).exclusions(&exclusions.join(" "));

        for target in &mut self.targets {
            if let Some(text) = positive_text(target) {
                target.input = Target::Text(without_exclusions(text));
            }
        }
        self.targets
            .retain(|target| positive_text(target).is_none_or(|text| !text.trim().is_empty()));
        Ok(())
    }

    /// Extends the date filter to images whose text contains the date. Scans have no capture time, and "2019" may mean
    /// IMG_2019.
    fn match_date_as_text(&mut self, collection: &Collection) {
        let (Some(parsed_query), Some(time_filter)) = (&self.parsed_query, &self.date_filter) else {
            return;
        };
        let attributes = keywords::searched_attributes(collection);
        let date = query_parser::date_keywords(&parsed_query.date);
        self.date_filter = Some(any_of([any_has_words(&attributes, &date), time_filter.clone()]));

        let other_words = without_exclusions(&parsed_query.text);
        if !other_words.trim().is_empty() {
            self.text_boosts
                .push(text_boosts::for_date(&attributes, &date, &other_words));
        }
    }

    /// Uses the words of the text targets as keywords.
    fn add_keywords_from_targets(&mut self, collection: &Collection, text_weight: f32) {
        let texts: Vec<_> = self.targets.iter().filter_map(positive_text).collect();
        if texts.is_empty() || text_weight == 0.0 {
            return;
        }

        let text = texts.join(" ");
        let source = KeywordSource::Targets {
            text_share: text_share(&self.targets),
        };
        self.add_keywords(collection, text, source, text_weight);
    }

    /// Uses the words of `text` as keywords. If it negates a word, the images with that word rank lower.
    fn add_keywords(&mut self, collection: &Collection, mut text: String, source: KeywordSource, text_weight: f32) {
        // Negations are only recognized in English. In Portuguese, for example, "no" means "in the".
        let languages = &collection.entry.languages;
        if (languages.is_empty() || languages.iter().any(|code| code == "en"))
            && let Some(negation) = Negation::find(&text)
        {
            let attributes = keywords::searched_attributes(collection);
            self.text_boosts.push(text_boosts::for_negation(&attributes, &negation));
            text = negation.keywords;
        }

        self.keywords = Keywords::new(collection, &text, source, text_weight);
    }
}

/// Returns the text of a target, unless its weight is negative. Negative examples are purely semantic.
pub(super) fn positive_text(target: &QueryTarget) -> Option<&str> {
    match &target.input {
        Target::Text(text) if target.weight > 0.0 => Some(text),
        _ => None,
    }
}

/// Returns the fraction of the positive weights that belongs to texts.
fn text_share(targets: &[QueryTarget]) -> f32 {
    let texts = targets.iter().filter(|target| positive_text(target).is_some());
    let text_weight: f32 = texts.map(|target| target.weight).sum();
    let total_weight: f32 = targets.iter().map(|target| target.weight.max(0.0)).sum();
    text_weight / total_weight
}

/// Returns the excluded words and phrases of `text`, with their minus signs and quotation marks.
fn find_exclusions(text: &str) -> Vec<&str> {
    let exclusions = parse_clauses(text).into_iter().filter(|clause| clause.is_excluded);
    exclusions.map(|clause| &text[clause.span]).collect()
}
