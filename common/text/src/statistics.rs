//! Combines the BM25 statistics of the shard groups, and adds them to a query.

use omma_proto_internal::v1::{KeywordQuery, KeywordStatistics, KeywordTerm, TermExpansion};

/// A term that no image has weighs at least as much as a term in this fraction of the images.
const ABSENT_TERM_FRACTION: f64 = 0.01;
/// Scales the IDF of an everyday word that no image has, if all matching terms are names or codes. In "Felix on the
/// beach", semantic search covers "beach", so a photo with only the keyword "Felix" should still match strongly.
const ABSENT_COMMON_WORD_FACTOR: f32 = 0.5;

/// Adds the statistics of one shard group to `total`.
pub fn merge_statistics(total: &mut KeywordStatistics, part: &KeywordStatistics) {
    total.image_count = total.image_count.saturating_add(part.image_count);
    add_counts(&mut total.document_frequencies, &part.document_frequencies);
    add_counts(&mut total.fallback_frequencies, &part.fallback_frequencies);
    add_counts(&mut total.text_counts, &part.text_counts);
    add_counts(&mut total.token_counts, &part.token_counts);
}

fn add_counts(totals: &mut Vec<u64>, counts: &[u64]) {
    totals.resize(totals.len().max(counts.len()), 0);
    for (total, count) in totals.iter_mut().zip(counts) {
        *total = total.saturating_add(*count);
    }
}

/// Returns the term to search for if no image matches `term`. It also matches parts of words, and typos. Returns `None`
/// if the term must match exactly.
pub fn fallback_term(term: &KeywordTerm) -> Option<KeywordTerm> {
    (term.expansion() != TermExpansion::Unspecified).then(|| KeywordTerm {
        expansion: TermExpansion::Typos.into(),
        ..term.clone()
    })
}

/// Sets the IDFs and average lengths of a query, and replaces terms without matches by their [`fallback_term`]s.
///
/// `common_words` are the query's everyday words. They are spelled correctly, so they have no fallback: "horse" must
/// not match "house". Missing statistics count as 0.
pub fn apply_statistics(query: &mut KeywordQuery, statistics: &KeywordStatistics, common_words: &[String]) {
    let count = |counts: &[u64], position: usize| counts.get(position).copied().unwrap_or(0);
    for (position, attribute) in query.attributes.iter_mut().enumerate() {
        let text_count = count(&statistics.text_counts, position).max(1);
        attribute.average_length = count(&statistics.token_counts, position) as f32 / text_count as f32;
    }

    let image_count = statistics.image_count as f64;
    for (position, term) in query.terms.iter_mut().enumerate() {
        term.is_common = common_words.contains(&term.text);
        term.document_frequency = count(&statistics.document_frequencies, position);
        let fallback_frequency = count(&statistics.fallback_frequencies, position);
        let needs_fallback = term.document_frequency == 0 && fallback_frequency > 0 && !term.is_common;
        if needs_fallback && let Some(fallback) = fallback_term(term) {
            *term = fallback;
            term.document_frequency = fallback_frequency;
        }
        term.idf = idf(term.document_frequency as f64, image_count);
    }

    weigh_absent_terms(&mut query.terms, image_count);
}

/// Sets the IDFs of the terms that no image has. Such a term does not affect the order of matches, but makes all of
/// them partial. With the highest possible IDF, it would outweigh the rest of the query.
fn weigh_absent_terms(terms: &mut [KeywordTerm], image_count: f64) {
    let absent_idf = mean_idf(terms).max(idf(ABSENT_TERM_FRACTION * image_count, image_count));
    let only_names_match = !terms.iter().any(|term| term.is_common && term.document_frequency > 0);
    for term in terms.iter_mut().filter(|term| term.document_frequency == 0) {
        term.idf = absent_idf;
        if term.is_common && only_names_match {
            term.idf *= ABSENT_COMMON_WORD_FACTOR;
        }
    }
}

/// Returns the inverse document frequency as Lucene defines it, which is always positive.
fn idf(document_frequency: f64, image_count: f64) -> f32 {
    let other_images = (image_count - document_frequency).max(0.0);
    ((other_images + 0.5) / (document_frequency + 0.5)).ln_1p() as f32
}

/// Returns the mean IDF of the terms that some image has, or 0 if there are none.
fn mean_idf(terms: &[KeywordTerm]) -> f32 {
    let present = terms.iter().filter(|term| term.document_frequency > 0);
    let total: f32 = present.clone().map(|term| term.idf).sum();
    total / present.count().max(1) as f32
}
