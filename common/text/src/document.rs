//! Analyzes the value of an attribute for indexing. The result does not depend on the collection's settings.

use std::borrow::Cow;
use std::ops::Range;

use crate::bm25::FieldNorm;
use crate::normalize::{fold, lowercase};
use crate::spellings::MAX_SPLITS;
use crate::tokenizer::{self, Class, Token, concatenate};
use crate::vocabulary::{Vocabulary, reversed_key};

/// Higher term frequencies are rounded down to this one. BM25 has nearly saturated by then.
const MAX_FREQUENCY: usize = 16;
/// The minimum length of a word that can be found by its ending.
const MIN_COMPOUND_CHARS: usize = 9;
/// The characters that can hyphenate a word at the end of a line: the ASCII, Unicode, non-breaking, soft and Fraktur
/// hyphens, and the sign that some OCR programs write instead.
const HYPHENS: [char; 6] = ['-', '\u{2010}', '\u{2011}', '\u{ad}', '\u{2e17}', '¬'];

/// A range of bytes in one of a document's strings.
#[derive(Debug, Clone, Default)]
pub(crate) struct Location<'a> {
    pub(crate) source: &'a str,
    pub(crate) span: Range<usize>,
}

#[derive(Debug, Clone, Default)]
struct Occurrence<'a> {
    key: Cow<'a, str>,
    location: Location<'a>,
}

/// The analyzed strings of one attribute of one image.
#[derive(Debug, Default)]
pub struct Document<'a> {
    /// The tokens in order, with an empty one between two strings.
    tokens: Vec<Occurrence<'a>>,
    /// The tokens and the keys that are derived from them, sorted by key.
    keys: Vec<Occurrence<'a>>,
}

impl<'a> Document<'a> {
    /// Analyzes a string, or the strings of a list.
    pub fn new(texts: &'a [impl AsRef<str>]) -> Self {
        let mut document = Self::default();
        for text in texts {
            document.add_text(text.as_ref());
        }
        document.keys.sort_by(|a, b| a.key.cmp(&b.key));
        document
    }

    /// Iterates over the tokens in order. An empty token separates the strings of a list, so that no phrase spans two.
    pub fn tokens(&self) -> impl Iterator<Item = &str> {
        self.tokens.iter().map(|token| &*token.key)
    }

    /// Iterates over the distinct keys under which the document is indexed, with their frequencies. These are its
    /// tokens, and derived keys such as whole codes.
    pub fn keys(&self) -> impl Iterator<Item = (&str, u8)> {
        self.keys
            .chunk_by(|a, b| a.key == b.key)
            .map(|equal| (&*equal[0].key, equal.len().min(MAX_FREQUENCY) as u8))
    }

    /// Returns the number of tokens, as BM25 uses it.
    pub fn field_norm(&self) -> FieldNorm {
        FieldNorm::from_length(self.tokens().filter(|token| !token.is_empty()).count())
    }

    /// Returns the occurrences of `phrase` that count toward its frequency. A phrase of several tokens
    /// counts at most once.
    pub(crate) fn find(&self, phrase: &[String]) -> Vec<Location<'a>> {
        if let [key] = phrase {
            let equal = self.occurrences_from(key).iter().take_while(|next| next.key == *key);
            return equal.take(MAX_FREQUENCY).map(|next| next.location.clone()).collect();
        }

        self.tokens
            .windows(phrase.len().max(1))
            .filter(|window| window.iter().map(|token| &token.key).eq(phrase))
            .take(1)
            .map(|window| Location {
                source: window[0].location.source,
                span: window[0].location.span.start..window[window.len() - 1].location.span.end,
            })
            .collect()
    }

    /// Returns the occurrences whose keys are greater than or equal to `first`.
    fn occurrences_from(&self, first: &str) -> &[Occurrence<'a>] {
        &self.keys[self.keys.partition_point(|occurrence| &*occurrence.key < first)..]
    }

    fn add_text(&mut self, source: &'a str) {
        let occurrence = |key, span| Occurrence {
            key,
            location: Location { source, span },
        };
        if !self.tokens.is_empty() {
            self.tokens.push(Occurrence::default());
        }

        let tokens = tokenizer::split(source);
        for group in joined_groups(source, &tokens) {
            let span = group[0].span.start..group[group.len() - 1].span.end;
            self.keys.push(occurrence(concatenate(group).into(), span));
        }
        for token in tokens {
            if token.class == Class::Letters {
                for key in derived_keys(token.original, &token.text) {
                    self.keys.push(occurrence(key.into(), token.span.clone()));
                }
            }
            // This lets "USB 3" match "USB 3.0".
            if token.class == Class::Decimal
                && let Some((integer, _)) = token.text.split_once('.')
            {
                let key = integer.to_owned();
                self.keys.push(occurrence(key.into(), token.span.clone()));
            }
            self.keys.push(occurrence(token.text.clone(), token.span.clone()));
            self.tokens.push(occurrence(token.text, token.span));
        }
    }
}

impl Vocabulary for Document<'_> {
    fn keys_from(&self, first: &str) -> impl Iterator<Item = &str> {
        self.occurrences_from(first)
            .chunk_by(|a, b| a.key == b.key)
            .map(|equal| &*equal[0].key)
    }
}

/// Returns the groups of adjacent tokens that are also indexed as a whole.
fn joined_groups<'a>(source: &str, tokens: &'a [Token<'a>]) -> Vec<&'a [Token<'a>]> {
    let separator =
        |a: &Token, b: &Token, class| (a.class == class && b.class == class).then(|| &source[a.span.end..b.span.start]);
    let mut groups = Vec::new();

    // Bigrams, and codes such as "M8x10".
    for run in tokens.chunk_by(Token::touches).filter(|run| run.len() > 1) {
        let size = if run[0].class == Class::Unspaced { 2 } else { run.len() };
        groups.extend(run.windows(size));
    }

    // Words that are hyphenated at the end of a line.
    let is_line_break = |separator: &str| matches!(separator.strip_prefix(HYPHENS), Some("\n" | "\r\n"));
    let words = tokens.chunk_by(|a, b| separator(a, b, Class::Letters).is_some_and(is_line_break));
    groups.extend(words.filter(|word| word.len() > 1));

    // Numbers such as ISBNs, which have more separators than query expansion inserts into a term.
    let numbers = tokens.chunk_by(|a, b| matches!(separator(a, b, Class::Digits), Some("-" | "." | "," | " ")));
    groups.extend(numbers.filter(|number| number.len() > MAX_SPLITS + 1));
    groups
}

/// Returns the additional keys of a word: its camel case parts, its spelling with accents, which stemmers need, and
/// its reversal if it could be a compound.
fn derived_keys(original: &str, folded: &str) -> Vec<String> {
    let mut keys = camel_case_parts(original);
    if !original.is_ascii() {
        keys.push(lowercase(original));
    }
    if folded.chars().count() >= MIN_COMPOUND_CHARS {
        keys.push(reversed_key(folded));
    }
    keys.retain(|key| key != folded);
    keys
}

/// Splits a word such as "NewYork" or "NYCMarathon". Returns nothing if the word has only one part. Parts of one or two
/// letters are dropped, because random IDs are full of them.
fn camel_case_parts(word: &str) -> Vec<String> {
    let mut parts = Vec::new();
    let mut start = 0;
    for (offset, capital) in word.match_indices(char::is_uppercase).filter(|(offset, _)| *offset > 0) {
        let following_lowercase = word[offset + capital.len()..].chars().take_while(|c| c.is_lowercase());
        if word[..offset].ends_with(char::is_lowercase) || following_lowercase.count() > 1 {
            parts.push(fold(&word[start..offset]).into_owned());
            start = offset;
        }
    }
    if start > 0 {
        parts.push(fold(&word[start..]).into_owned());
    }
    parts.retain(|part| part.chars().count() > 2);
    parts
}
