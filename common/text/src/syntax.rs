//! The query syntax: `word`, `"a phrase"`, `-word` and `-"a phrase"`. Every string is a valid query.

use std::ops::Range;

use crate::tokenizer::{Class, classify};

const QUOTES: [char; 6] = ['"', '“', '”', '„', '«', '»'];

/// A whitespace-separated word of a query, or a quoted phrase.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Clause<'a> {
    /// The text without its quotation marks and minus sign.
    pub text: &'a str,
    /// The text is in quotation marks.
    pub is_quoted: bool,
    /// The clause begins with a minus sign, and is not a negative number.
    pub is_excluded: bool,
    /// The clause's bytes in the query, including its quotation marks and minus sign.
    pub span: Range<usize>,
}

/// Splits a query into clauses. A quotation mark is ordinary punctuation if it is never closed, or if it directly
/// follows a word, as in `27" monitor`.
pub fn parse_clauses(text: &str) -> Vec<Clause<'_>> {
    let mut clauses = Vec::new();
    let mut offset = 0;
    while let Some(whitespace_bytes) = text[offset..].find(|c: char| !c.is_whitespace()) {
        let clause = parse_clause(text, offset + whitespace_bytes);
        offset = clause.span.end;
        clauses.push(clause);
    }
    clauses
}

fn parse_clause(query: &str, start: usize) -> Clause<'_> {
    let rest = &query[start..];
    let follows_whitespace = query[..start].chars().next_back().is_none_or(char::is_whitespace);
    let after_minus = rest.strip_prefix('-').filter(|_| follows_whitespace);

    if let Some((text, remainder)) = split_quoted(after_minus.unwrap_or(rest)) {
        return Clause {
            text,
            is_quoted: true,
            is_excluded: after_minus.is_some(),
            span: start..query.len() - remainder.len(),
        };
    }

    let word = &rest[..word_length(rest)];
    let is_excluded = after_minus.is_some() && is_excludable(&word[1..]);
    Clause {
        text: &word[usize::from(is_excluded)..],
        is_quoted: false,
        is_excluded,
        span: start..start + word.len(),
    }
}

/// If `text` begins with a quoted phrase, returns the phrase and the text after it.
fn split_quoted(text: &str) -> Option<(&str, &str)> {
    text.strip_prefix(QUOTES)?.split_once(QUOTES)
}

/// Returns the number of bytes before the next whitespace or quoted phrase.
fn word_length(text: &str) -> usize {
    for (previous, (offset, c)) in text.chars().zip(text.char_indices().skip(1)) {
        let can_open_quote = matches!(classify(previous), None | Some(Class::Unspaced));
        if c.is_whitespace() || (can_open_quote && split_quoted(&text[offset..]).is_some()) {
            return offset;
        }
    }
    text.len()
}

/// Whether a minus sign before `word` excludes it. It does in "-red" and "-4k", but not in "-5" or "-20°C".
fn is_excludable(word: &str) -> bool {
    word.trim_start_matches(char::is_numeric)
        .starts_with(char::is_alphabetic)
}

/// Removes the excluded words and phrases from a query, and the whitespace before them.
pub fn without_exclusions(text: &str) -> String {
    let mut remainder = String::new();
    let mut offset = 0;
    for clause in parse_clauses(text) {
        if !clause.is_excluded {
            remainder.push_str(&text[offset..clause.span.end]);
        }
        offset = clause.span.end;
    }
    remainder.trim_start().to_owned()
}
