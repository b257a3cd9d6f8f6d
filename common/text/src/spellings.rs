//! Finds other spellings of a word or a code: with more or fewer separators, leading zeros, or the Arabic article.

use crate::tokenizer::{Class, Token, concatenate};
use crate::vocabulary::{Phrase, Vocabulary};

/// The maximum number of separators that are inserted into a term.
pub(crate) const MAX_SPLITS: usize = 2;
/// A term with more characters is not split. This limits a term to fewer than 300 spellings.
const MAX_SPLIT_CHARS: usize = 24;
/// A term with fewer characters is not split.
const MIN_SPLIT_CHARS: usize = 4;
/// In a number with at least this many digits, all separators are optional. In a shorter number, only a thousands
/// separator is optional, so that "1/5" does not match "15".
const MIN_REGROUPED_DIGITS: usize = 6;
/// The widths to which numbers are padded with zeros.
const PADDED_WIDTHS: std::ops::RangeInclusive<usize> = 3..=14;
/// The Arabic article, alone and after the prefixes for "and", "with" and "for".
const ARABIC_ARTICLES: [&str; 4] = ["ال", "وال", "بال", "لل"];

pub(crate) fn is_number(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether a separator before the last `trailing_digits` of a number is optional.
fn is_optional_separator(total_digits: usize, trailing_digits: usize) -> bool {
    total_digits >= MIN_REGROUPED_DIGITS || trailing_digits == 3
}

/// Joins adjacent words, and adjacent numbers unless that changes their meaning: "KX-TG 1/5" gives "kxtg", "1" and "5".
pub(crate) fn remove_separators(tokens: &[Token]) -> Phrase {
    let mut phrase = Vec::new();
    for run in tokens.chunk_by(|a, b| a.class == b.class) {
        let length = run.iter().map(|token| token.text.len()).sum();
        let groups = run.chunk_by(|_, next| match next.class {
            Class::Letters | Class::Hexadecimal => true,
            Class::Digits => is_optional_separator(length, next.text.len()),
            Class::Decimal | Class::Unspaced => false,
        });
        phrase.extend(groups.map(concatenate));
    }
    phrase
}

/// Returns the ways to split `phrase` into indexed tokens, by inserting up to [`MAX_SPLITS`] separators.
pub(crate) fn insert_separators(phrase: &[String], vocabulary: &impl Vocabulary) -> Vec<Phrase> {
    let length = phrase.iter().map(|token| token.chars().count()).sum();
    let is_splittable = (MIN_SPLIT_CHARS..=MAX_SPLIT_CHARS).contains(&length);
    let max_splits = if is_splittable { MAX_SPLITS } else { 0 };

    let mut spellings = vec![Phrase::new()];
    for (position, token) in phrase.iter().enumerate() {
        let mut extended = Vec::new();
        for head in &spellings {
            let used_splits = head.len() - position;
            for pieces in split_token(token, 0, max_splits - used_splits, vocabulary) {
                extended.push([head.clone(), pieces].concat());
            }
        }
        spellings = extended;
    }
    spellings
}

/// Returns the ways to split `token[start..]` into keys of the vocabulary.
fn split_token(token: &str, start: usize, max_splits: usize, vocabulary: &impl Vocabulary) -> Vec<Phrase> {
    let mut spellings = Vec::new();
    if vocabulary.contains(&token[start..]) {
        spellings.push(vec![token[start..].to_owned()]);
    }
    if max_splits == 0 {
        return spellings;
    }

    for end in start + 1..token.len() {
        if can_split_at(token, end) && vocabulary.contains(&token[start..end]) {
            for mut pieces in split_token(token, end, max_splits - 1, vocabulary) {
                pieces.insert(0, token[start..end].to_owned());
                spellings.push(pieces);
            }
        }
    }
    spellings
}

fn can_split_at(token: &str, offset: usize) -> bool {
    // 12.5 is not "1 2.5".
    if token.contains('.') {
        return false;
    }
    if is_number(token) {
        return is_optional_separator(token.len(), token.len() - offset);
    }
    // "Along" is not "a long", and "stop" is not part of "women's top".
    !matches!(token.get(..offset), None | Some("a" | "s"))
}

/// Returns `token` with and without the prefixes that do not change its meaning.
pub(crate) fn with_optional_prefixes(token: &str) -> Vec<String> {
    if is_number(token) {
        let digits = token.trim_start_matches('0');
        let widths = PADDED_WIDTHS.filter(|width| *width > digits.len()).chain([1]);
        return widths.map(|width| format!("{digits:0>width$}")).collect();
    }

    let without_article = ARABIC_ARTICLES.iter().find_map(|article| token.strip_prefix(article));
    let noun = without_article.unwrap_or(token);
    let is_arabic = noun.starts_with(|c| ('\u{621}'..='\u{64a}').contains(&c));
    if !is_arabic || noun.chars().count() < 3 {
        return Vec::new();
    }
    let prefixes = ARABIC_ARTICLES.into_iter().chain([""]);
    prefixes.map(|prefix| format!("{prefix}{noun}")).collect()
}
