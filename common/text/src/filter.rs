//! The `has words` filter. Filters also select images for deletion, so it uses no stems, synonyms or typos.

use crate::document::Document;
use crate::spellings::remove_separators;
use crate::syntax::parse_clauses;
use crate::tokenizer::{self, Class, Token, concatenate, exact_phrase};
use crate::vocabulary::Phrase;

/// Returns the accepted spellings of each whitespace-separated word or quoted phrase in `words`. A text passes the
/// filter if it contains one spelling of each.
pub fn required_words(words: &str) -> Vec<Vec<Phrase>> {
    parse_clauses(words)
        .iter()
        .map(|clause| tokenizer::split(clause.text))
        .filter(|tokens| !tokens.is_empty())
        .map(|tokens| spellings(&tokens))
        .collect()
}

fn spellings(tokens: &[Token]) -> Vec<Phrase> {
    // Inside a UUID, letters and digits are not split apart.
    let runs = tokens.chunk_by(|a, b| a.touches(b) && a.class != Class::Unspaced);
    let mut spellings = vec![exact_phrase(tokens)];
    if runs.clone().count() > 1 {
        spellings.push(runs.map(concatenate).collect());
    }
    // A date such as 2019-07-03 is the same without its separators, but a decimal number is not.
    if tokens.len() > 2 && tokens.iter().all(|token| token.class == Class::Digits) {
        spellings.push(remove_separators(tokens));
    }
    spellings.dedup();
    spellings
}

/// Whether `texts` together contain all of the [`required_words`]. Returns `false` if there are none.
pub fn contains_all_words(texts: &[impl AsRef<str>], words: &str) -> bool {
    let document = Document::new(texts);
    let occurs = |phrase: &Phrase| !document.find(phrase).is_empty();
    let required = required_words(words);
    !required.is_empty() && required.iter().all(|spellings| spellings.iter().any(occurs))
}
