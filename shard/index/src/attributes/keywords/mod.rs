//! Keyword search in the attribute index. docs/internals/algorithms.md#keyword-search explains the design.
//!
//! The scores must equal those of [`omma_text::Scorer`], which scores a single record without an index.

mod accumulator;
mod forward;
mod scores;
mod sequence;
mod word_index;

#[cfg(test)]
mod tests;

use std::borrow::Cow;

use omma_proto::attributes::exact_float;
use omma_proto_internal::v1::{KeywordQuery, KeywordStatistics, KeywordTerm};
use omma_text::{Bm25, MatchKind, TermExpander, TermMatch, exception_term, fallback_term};
use roaring::{MultiOps, RoaringBitmap};

use self::forward::ForwardIndex;
pub use self::scores::KeywordScores;
pub(super) use self::word_index::{RequiredWord, WordIndex};
use super::column::Column;
use super::dictionary::{Rows, union_within};
use super::posting::all_rows;
use super::{AttributeIndex, Selection};

/// The rows in which a term matches in the same way. Their scores differ only by the lengths of their texts.
struct Postings<'a> {
    term_match: TermMatch<'a>,
    rows: RoaringBitmap,
    /// The forward index of the matching attribute.
    forward: &'a ForwardIndex,
}

/// The column of each of a query's attributes, or `None` if no record has the attribute.
type QueryColumns<'a> = [Option<Cow<'a, Column>>];

impl AttributeIndex {
    fn keyword_columns(&self, query: &KeywordQuery) -> Vec<Option<Cow<'_, Column>>> {
        let attributes = query.attributes.iter();
        attributes.map(|attribute| self.columns.get(&attribute.name)).collect()
    }

    /// Returns the BM25 statistics of `query` for the `eligible` records, or else for all live records. The index must
    /// not have changed since `eligible` was computed.
    pub fn keyword_statistics(&self, query: &KeywordQuery, eligible: Option<&Selection>) -> KeywordStatistics {
        let scope = eligible.map_or(&self.live_rows, |selection| &selection.rows);
        let mut statistics = KeywordStatistics {
            image_count: scope.len(),
            ..KeywordStatistics::default()
        };

        let columns = self.keyword_columns(query);
        for term in &query.terms {
            let frequency = self.rows_with_term(query, &columns, term, scope).len();
            // One match in any shard group rules out the fallback, so it need not be counted then.
            let fallback_frequency = match fallback_term(term) {
                Some(fallback) if frequency == 0 => self.rows_with_term(query, &columns, &fallback, scope).len(),
                _ => 0,
            };
            statistics.document_frequencies.push(frequency);
            statistics.fallback_frequencies.push(fallback_frequency);
        }

        // If most rows are in the scope, subtracting the others is faster.
        let row_count = self.keys.len();
        let excluded = (2 * scope.len() > row_count as u64).then(|| all_rows(row_count) - scope);
        let count_in_scope = |rows: Rows<'_>| match &excluded {
            Some(excluded) => rows.len() - rows.intersection_len(excluded),
            None => rows.intersection_len(scope),
        };
        for column in &columns {
            let words = column.as_ref().map(|column| &column.texts.words);
            let (texts, tokens) = words.map_or((0, 0), |words| words.count_texts_and_tokens(count_in_scope));
            statistics.text_counts.push(texts);
            statistics.token_counts.push(tokens);
        }
        statistics
    }

    /// Scores the `eligible` records, or else all live records, and returns those that match. The index must not have
    /// changed since `eligible` was computed.
    pub fn keyword_scores(&self, query: &KeywordQuery, eligible: Option<&Selection>) -> KeywordScores {
        let scope = eligible.map_or(&self.live_rows, |selection| &selection.rows);
        let columns = self.keyword_columns(query);
        let terms = query
            .terms
            .iter()
            .map(|term| self.postings(query, &columns, term, scope));
        KeywordScores::new(self, accumulator::score_rows(&Bm25::new(query), terms.collect()))
    }

    /// Returns the records in `scope`, or else among all, that match at least one term and none of that term's
    /// exceptions, regardless of their scores.
    pub fn select_any_term(&self, query: &KeywordQuery, scope: Option<&Selection>) -> Selection {
        let scope = self.scope_rows(scope);
        let columns = self.keyword_columns(query);
        let rows = query.terms.iter().map(|term| {
            let rows = self.rows_with_term(query, &columns, term, &scope);
            match exception_term(term) {
                Some(exception) => &rows - self.rows_with_term(query, &columns, &exception, &rows),
                None => rows,
            }
        });
        self.to_selection(rows.union())
    }

    /// Returns the records in `scope`, or else among all, that match every term, each in any attribute, regardless of
    /// their scores.
    pub fn select_all_terms(&self, query: &KeywordQuery, scope: Option<&Selection>) -> Selection {
        let columns = self.keyword_columns(query);
        // The rarest term comes first, so that the phrases of the others are verified in few rows.
        let mut terms: Vec<_> = query.terms.iter().collect();
        terms.sort_by_key(|term| term.document_frequency);

        let mut rows = self.scope_rows(scope);
        for term in terms {
            rows = Cow::Owned(self.rows_with_term(query, &columns, term, &rows));
        }
        self.to_selection(rows.into_owned())
    }

    /// Returns the matching records in `scope`, or else among all, for each term, regardless of their scores.
    pub fn select_each_term(&self, query: &KeywordQuery, scope: Option<&Selection>) -> Vec<Selection> {
        let scope = self.scope_rows(scope);
        let columns = self.keyword_columns(query);
        let rows = query
            .terms
            .iter()
            .map(|term| self.rows_with_term(query, &columns, term, &scope));
        rows.map(|rows| self.to_selection(rows)).collect()
    }

    fn rows_with_term(
        &self,
        query: &KeywordQuery,
        columns: &QueryColumns,
        term: &KeywordTerm,
        scope: &RoaringBitmap,
    ) -> RoaringBitmap {
        // Rows with higher frequencies are also listed under the frequency 1.
        self.postings(query, columns, term, scope)
            .into_iter()
            .filter(|postings| postings.term_match.frequency == 1)
            .map(|postings| postings.rows)
            .union()
    }

    /// Returns the matches of a term among the rows in `scope`. A row may be listed more than once, in which case its
    /// best match counts.
    fn postings<'a>(
        &self,
        query: &'a KeywordQuery,
        columns: &'a QueryColumns,
        term: &'a KeywordTerm,
        scope: &RoaringBitmap,
    ) -> Vec<Postings<'a>> {
        let expander = TermExpander::new(term, &query.languages);
        let mut postings = Vec::new();
        for (attribute, column) in query.attributes.iter().zip(columns) {
            let Some(column) = column else { continue };
            let mut matches = column.texts.words.find_matches(&expander, scope);
            if let Some(integer) = expander.integer() {
                let lists = exact_float(integer).and_then(|number| column.number_lists.posting(number));
                let rows = column.integers.rows_equal_to(integer, scope, self.keys.len()) | union_within(lists, scope);
                *matches.entry((MatchKind::Exact, 1)).or_default() |= rows;
            }

            matches.retain(|_, rows| !rows.is_empty());
            postings.extend(matches.into_iter().map(|((kind, frequency), rows)| Postings {
                term_match: TermMatch {
                    term,
                    attribute,
                    kind,
                    frequency,
                },
                rows,
                forward: &column.texts.words.forward,
            }));
        }
        postings
    }
}
