//! The scoring formula.
//!
//! Each term is scored in its best attribute with BM25+ (Lv and Zhai, "Lower-bounding term frequency normalization",
//! 2011). As in BM25F, the attribute's weight multiplies the term frequency. The sum over all terms is divided by the
//! score of a *full match*, which has every term once in a text of average length, and is then mapped to 0..1.
//!
//! Term scores are quantized to integer *impacts*, so that their sum does not depend on the order of addition.

use omma_common::attribute_keys::ID_ATTRIBUTE;
use omma_proto_internal::v1::{KeywordAttribute, KeywordQuery, KeywordTerm};

use crate::expansion::MatchKind;
use crate::settings::FOLDER;

/// The `KeywordQuery.min_score` for keywords that accompany a semantic text query. Lower scores would hardly change the
/// ranking, and ignoring them lets the index skip the images that have only frequent terms.
pub const HYBRID_MIN_SCORE: f32 = 0.03;

/// Controls how quickly repetitions of a term stop adding to the score.
const K1: f32 = 1.2;
/// The strength of length normalization.
const B: f32 = 0.75;
/// The lower bound of BM25+. It keeps a page that contains all terms a good match, however long the page is.
const DELTA: f32 = 2.0;
/// The total impact of a full match.
const FULL_MATCH_IMPACT: f32 = (1 << 22) as f32;
/// The score of a full match. The range above it is for short texts and repeated terms.
pub const FULL_MATCH_SCORE: f32 = 0.8;
/// Scales the score of an everyday word in a path or a long text, where it says little about what the image shows.
const INCIDENTAL_FACTOR: f32 = 0.65;
/// A text with more tokens is long.
const LONG_TEXT_TOKENS: u32 = 48;

/// The number of tokens in a text, compressed into one byte. It is exact up to 128, and saturates at about 4,000.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FieldNorm(pub u8);

impl FieldNorm {
    /// The norm of a single word or number.
    pub const ONE_TOKEN: Self = Self(1);
    const MAX_EXACT: usize = 128;
    const STEP: usize = 32;

    pub(crate) fn from_length(length: usize) -> Self {
        let code = length.min(Self::MAX_EXACT) + length.saturating_sub(Self::MAX_EXACT) / Self::STEP;
        Self(u8::try_from(code).unwrap_or(u8::MAX))
    }

    /// Returns the number of tokens, rounded down.
    pub fn length(self) -> u32 {
        let code = usize::from(self.0);
        (code.min(Self::MAX_EXACT) + code.saturating_sub(Self::MAX_EXACT) * Self::STEP) as u32
    }
}

/// A match of a term in an attribute.
#[derive(Debug, Clone, Copy)]
pub struct TermMatch<'a> {
    /// The term that matches.
    pub term: &'a KeywordTerm,
    /// The attribute in which it matches.
    pub attribute: &'a KeywordAttribute,
    /// How closely it matches.
    pub kind: MatchKind,
    /// The number of occurrences, at least 1.
    pub frequency: u8,
}

impl TermMatch<'_> {
    /// Returns the BM25 score for a text of the given length. A longer text never scores higher.
    pub(crate) fn score(&self, norm: FieldNorm) -> f32 {
        let relative_length = if self.attribute.average_length > 0.0 {
            norm.length() as f32 / self.attribute.average_length
        } else {
            1.0
        };
        let frequency = f32::from(self.frequency) / (1.0 - B + B * relative_length);

        let mut factor = match self.kind {
            MatchKind::Exact => 1.0,
            MatchKind::Variant => 0.9,
            MatchKind::Prefix | MatchKind::Suffix => 0.8,
            MatchKind::Typo => 0.7,
        };
        let is_path = matches!(self.attribute.name.as_str(), ID_ATTRIBUTE | FOLDER);
        if self.term.is_common && (is_path || norm.length() > LONG_TEXT_TOKENS) {
            factor *= INCIDENTAL_FACTOR;
        }
        factor * self.term.weight * self.term.idf * saturate(frequency, self.attribute.weight)
    }
}

/// Returns the term frequency component of the score. It is 1 if both arguments are 1.
fn saturate(frequency: f32, attribute_weight: f32) -> f32 {
    let weighted = frequency * attribute_weight;
    // The lower bound shrinks with the weight, so that an attribute's influence ends as its weight approaches 0.
    let lower_bound = DELTA * attribute_weight.min(1.0).sqrt();
    (weighted * (K1 + 1.0) / (weighted + K1) + lower_bound) / (1.0 + DELTA)
}

/// Converts a `fraction` of a full match to a score from 0 to 1.
///
/// The curve is a sigmoid, so that weak matches add almost nothing to a hybrid score: a quarter of a full match scores
/// 0.015, and half of one scores 0.2.
#[inline]
fn to_score(fraction: f32) -> f32 {
    let squared = fraction * fraction;
    1.0 / (1.0 + (1.0 / FULL_MATCH_SCORE - 1.0) / (squared * squared))
}

fn max_weight(query: &KeywordQuery) -> f32 {
    let weights = query.attributes.iter().map(|attribute| attribute.weight);
    weights.fold(0.0, f32::max)
}

/// Converts the matches of one query to scores.
#[derive(Debug, Clone, Copy)]
pub struct Bm25 {
    /// The BM25 score of a full match in the attribute with the highest weight.
    full_match: f32,
    min_score: f32,
}

impl Bm25 {
    /// Prepares the normalization, which depends only on the query and never on the hits.
    pub fn new(query: &KeywordQuery) -> Self {
        let expected_terms = query.terms.iter().filter(|term| !term.is_optional);
        let total_idf: f32 = expected_terms.map(|term| term.weight * term.idf).sum();
        Self {
            full_match: total_idf * saturate(1.0, max_weight(query)),
            min_score: query.min_score,
        }
    }

    /// Returns the impact of a match in a text of the given length. It is at least 1.
    pub fn impact(&self, term_match: &TermMatch, norm: FieldNorm) -> u32 {
        let mut fraction = term_match.score(norm) / self.full_match;
        if term_match.term.is_optional {
            // A rare phrase of frequent words must not outweigh the words.
            fraction = fraction.min(term_match.term.weight);
        }
        ((fraction * FULL_MATCH_IMPACT) as u32).max(1)
    }

    /// Returns the score of a text of average length that has every term once, if it is in `attribute`.
    pub fn full_match_in(query: &KeywordQuery, attribute: &KeywordAttribute) -> f32 {
        to_score(saturate(1.0, attribute.weight) / saturate(1.0, max_weight(query)))
    }

    /// Converts the sum of each term's best impact to a score from 0 to 1. Returns `None` if the image does not match.
    #[inline]
    pub fn score(&self, total_impact: u32) -> Option<f32> {
        let score = to_score(total_impact as f32 / FULL_MATCH_IMPACT);
        (total_impact > 0 && score >= self.min_score).then_some(score)
    }
}
