//! Analyzes what a query searches for: the targets to embed, the keywords, the excluded words, the date and the
//! negations.
//!
//! This step needs no shard node, so the keywords of all queries in a request are known before any target is embedded.

use omma_common::error::ApiError;
use omma_common::filter::{any_has_words, any_of};
use omma_common::limits::{MAX_TARGETS, MAX_WORDS};
use omma_nodes::cluster_map::Collection;
use omma_proto::v1 as pb;
use omma_proto::v1::weighted_target::Target;
use omma_proto_internal::v1::{KeywordQuery, KeywordTerm};
use omma_query::{Date, NegatedWord, Negations, Role, negations, positive_text};
use omma_text::{parse_clauses, without_exclusions};
use omma_validate as validate;
use omma_validate::QueryTarget;

use super::keywords::{self, KeywordSource, Keywords};
use super::text_boosts;
use crate::router::GroupReader;

/// The validated and analyzed inputs of one query.
#[derive(Debug, Default)]
pub(crate) struct QueryInputs {
    /// The weighted images, texts and embeddings to search with. Dates, negations and exclusions have been removed
    /// from the texts, so the list may be empty.
    pub(super) targets: Vec<QueryTarget>,
    pub(super) keywords: Option<Keywords>,
    /// The words and phrases that were written with a leading minus, or negated.
    pub(super) excluded_keywords: Option<KeywordQuery>,
    /// Restricts the search to the date in the query text.
    pub(super) date_filter: Option<pb::Filter>,
    /// The boosts that follow from a date or a negation in the query text.
    pub(super) text_boosts: Vec<pb::Boost>,
    pub(super) parsed_query: Option<pb::ParsedQuery>,
    /// The query says only what it does not want, as in "without people".
    pub(super) has_only_negations: bool,
}

/// The text for keyword search, before it is analyzed.
struct KeywordText {
    text: String,
    source: KeywordSource,
    /// The negations that were cut out of the text.
    negations: Vec<Negations>,
}

impl QueryInputs {
    /// Analyzes a query for a hybrid search. `path` is the query's location in the request.
    ///
    /// # Errors
    /// Fails if the targets, the keywords or the text weight are invalid.
    pub(crate) fn new(reader: GroupReader<'_>, path: &str, query: &pb::Query) -> Result<Self, ApiError> {
        validate::text_attributes(&format!("{path}.text_attributes"), &query.text_attributes)?;
        let collection = &*keywords::with_attributes_of(query, reader.collection);
        let mut targets = validate::targets(path, query, &reader.context.coordinator.limits)?;
        let text_weight = validate::text_weight(&format!("{path}.text_weight"), query.text_weight)?;
        let date = query
            .parse_dates
            .then(|| omma_query::extract_date(&mut targets))
            .flatten();
        let mut inputs = Self {
            targets,
            ..Self::default()
        };

        let uses_keywords = text_weight > 0.0 || query.require_all_words;
        let text_negations = inputs.extract_negations(collection, path, query)?;
        inputs.report_parsed_text(date.as_ref());
        inputs.extract_exclusions(collection, path, &query.keywords)?;
        if let Some(date) = date {
            inputs.add_date(collection, date, text_weight);
        }

        if query.keywords.is_empty() && uses_keywords {
            let keywords = inputs.keywords_from_targets(text_negations);
            inputs.add_keywords(collection, path, query, keywords, text_weight)?;
        } else if !query.keywords.is_empty() && (uses_keywords || inputs.targets.is_empty()) {
            let keywords = inputs.explicit_keywords(collection, query);
            inputs.add_keywords(collection, path, query, keywords, text_weight)?;
        }
        Ok(inputs)
    }

    /// Returns the keywords as they were analyzed, before any statistics are applied.
    pub(super) fn keyword_query(&self) -> Option<&KeywordQuery> {
        self.keywords.as_ref().map(|keywords| &keywords.query)
    }

    /// Reports the negations of the text targets. If the query opts in, also applies them to the targets, and returns
    /// them.
    fn extract_negations(
        &mut self,
        collection: &Collection,
        path: &str,
        query: &pb::Query,
    ) -> Result<Vec<Negations>, ApiError> {
        if !recognizes_negations(collection) {
            return Ok(Vec::new());
        }
        if !query.parse_negations {
            for negations in negations::find_in_targets(&self.targets) {
                self.report_phrases(&negations);
            }
            return Ok(Vec::new());
        }

        let applied = negations::apply_to_targets(&mut self.targets);
        if self.targets.len() > MAX_TARGETS {
            let problem = format!("has more than {MAX_TARGETS} targets and negated phrases: shorten the text");
            return Err(ApiError::invalid_field(path, problem));
        }
        for negations in &applied {
            self.report_removal(negations);
        }
        Ok(applied)
    }

    fn report_phrases(&mut self, negations: &Negations) {
        let parsed_query = self.parsed_query.get_or_insert_default();
        for phrase in &negations.phrases {
            append_to_list(&mut parsed_query.negated, &phrase.text);
        }
    }

    fn report_removal(&mut self, negations: &Negations) {
        self.report_phrases(negations);
        let parsed_query = self.parsed_query.get_or_insert_default();
        append_to_list(&mut parsed_query.negation, &negations.removed);
    }

    /// Reports the date, and the text that remains if the query has a date or a negation.
    fn report_parsed_text(&mut self, date: Option<&Date>) {
        if let Some(date) = date {
            let parsed_query = self.parsed_query.get_or_insert_default();
            parsed_query.date.clone_from(&date.words);
            parsed_query.filter.clone_from(&date.expression);
        }
        if let Some(parsed_query) = &mut self.parsed_query {
            parsed_query.text = join_positive_texts(&self.targets);
        }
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
        check_exclusion_count(path, exclusions.len())?;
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

    /// Restricts the search to a date. With keyword search, images whose text contains the date pass too. Scans have no
    /// capture time, and "2019" may mean IMG_2019.
    fn add_date(&mut self, collection: &Collection, date: Date, text_weight: f32) {
        if text_weight == 0.0 || date.is_negated {
            self.date_filter = Some(date.filter);
            return;
        }
        let attributes = keywords::searched_attributes(collection);
        let date_words = omma_query::date_keywords(&date.words);
        self.date_filter = Some(any_of([any_has_words(&attributes, &date_words), date.filter]));

        let other_words = join_positive_texts(&self.targets);
        if !other_words.is_empty() {
            self.text_boosts
                .push(text_boosts::for_date(&attributes, &date_words, &other_words));
        }
    }

    fn keywords_from_targets(&self, negations: Vec<Negations>) -> KeywordText {
        KeywordText {
            text: join_positive_texts(&self.targets),
            source: KeywordSource::Targets {
                text_share: text_share(&self.targets),
            },
            negations,
        }
    }

    /// Returns `Query.keywords`, and reports the negations that were cut out of it.
    fn explicit_keywords(&mut self, collection: &Collection, query: &pb::Query) -> KeywordText {
        let role = if self.targets.is_empty() {
            Role::WholeQuery
        } else {
            Role::Refinement
        };
        let mut keywords = KeywordText {
            text: query.keywords.clone(),
            source: KeywordSource::Explicit,
            negations: Vec::new(),
        };
        if query.parse_negations
            && recognizes_negations(collection)
            && let Some(negations) = Negations::find(&query.keywords, role)
        {
            self.report_removal(&negations);
            keywords.text.clone_from(&negations.rest);
            keywords.negations.push(negations);
        }
        keywords
    }

    /// Analyzes the keywords, and excludes the phrases that they negate.
    fn add_keywords(
        &mut self,
        collection: &Collection,
        path: &str,
        query: &pb::Query,
        mut keywords: KeywordText,
        text_weight: f32,
    ) -> Result<(), ApiError> {
        if !query.parse_negations
            && recognizes_negations(collection)
            && let Some(negation) = NegatedWord::find(&keywords.text)
        {
            let attributes = keywords::searched_attributes(collection);
            self.text_boosts.push(text_boosts::for_negation(&attributes, &negation));
            keywords.text = negation.keywords;
        }

        let analyzer = keywords::analyzer(collection);
        if query.require_all_words && analyzer.has_too_many_words(&keywords.text) {
            let problem = format!("cannot require more than {MAX_WORDS} words: shorten the text");
            return Err(ApiError::invalid_field(format!("{path}.require_all_words"), problem));
        }
        let mut keyword_query = analyzer.keywords(&keywords.text);

        let phrases = keywords.negations.iter().flat_map(|negations| &negations.phrases);
        let excluded_terms: Vec<_> = phrases
            .filter_map(|phrase| negations::excluded_term(&analyzer, phrase))
            .collect();
        let earlier_count = self.excluded_keywords.as_ref().map_or(0, |query| query.terms.len());
        check_exclusion_count(path, earlier_count + excluded_terms.len())?;

        let has_subject = keyword_query.is_some() || self.targets.iter().any(|target| target.weight > 0.0);
        self.has_only_negations = !has_subject && !excluded_terms.is_empty();
        // Beside an image, a text such as "no hood" is no reason to rank an unrelated image first.
        if keyword_query.is_some() || self.has_only_negations {
            let statements = excluded_terms.iter().filter_map(negations::statement_term);
            let statements = statements.map(|term| KeywordTerm {
                is_optional: has_subject,
                ..term
            });
            keyword_query = analyzer.add_terms(keyword_query, statements);
        }

        self.excluded_keywords = analyzer.add_terms(self.excluded_keywords.take(), excluded_terms);
        self.keywords = keyword_query.map(|query| Keywords::new(query, keywords.source, text_weight));
        Ok(())
    }
}

/// Whether a collection is searched in English. In Portuguese, for example, "no" means "in the".
fn recognizes_negations(collection: &Collection) -> bool {
    let languages = &collection.entry.languages;
    languages.is_empty() || languages.iter().any(|code| code == "en")
}

fn check_exclusion_count(path: &str, count: usize) -> Result<(), ApiError> {
    if count > MAX_WORDS {
        let problem = format!("excludes more than {MAX_WORDS} words or phrases: use a filter instead");
        return Err(ApiError::invalid_field(path, problem));
    }
    Ok(())
}

fn append_to_list(list: &mut String, item: &str) {
    if !list.is_empty() {
        list.push_str(", ");
    }
    list.push_str(item);
}

fn join_positive_texts(targets: &[QueryTarget]) -> String {
    targets.iter().filter_map(positive_text).collect::<Vec<_>>().join(" ")
}

/// Returns the fraction of the positive weights that belongs to texts, or 1 if no weight is positive.
fn text_share(targets: &[QueryTarget]) -> f32 {
    let texts = targets.iter().filter(|target| positive_text(target).is_some());
    let text_weight: f32 = texts.map(|target| target.weight).sum();
    let total_weight: f32 = targets.iter().map(|target| target.weight.max(0.0)).sum();
    if total_weight > 0.0 {
        text_weight / total_weight
    } else {
        1.0
    }
}

/// Returns the excluded words and phrases of `text`, with their minus signs and quotation marks.
pub(super) fn find_exclusions(text: &str) -> Vec<&str> {
    let exclusions = parse_clauses(text).into_iter().filter(|clause| clause.is_excluded);
    exclusions.map(|clause| &text[clause.span]).collect()
}
