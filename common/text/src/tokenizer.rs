//! Splits text into tokens, in the same way for documents and queries.
//!
//! Text is segmented into grapheme clusters (Unicode Standard Annex #29). A token is a run of letters, a run of digits,
//! a decimal number, or one cluster of a script without spaces. The annex's word boundaries are too coarse for file
//! names and product codes: they keep `IMG_0417` and `beach.jpg` in one piece.

use std::borrow::Cow;
use std::ops::Range;

use icu_properties::CodePointMapData;
use icu_properties::props::{GraphemeClusterBreak, Script};
use unicode_segmentation::UnicodeSegmentation;

use crate::normalize::{fold, truncate};
use crate::vocabulary::Phrase;

/// The minimum number of hexadecimal digits that are taken for a hash.
const MIN_HASH_DIGITS: usize = 16;
const UUID_PATTERN: &[u8] = b"00000000-0000-0000-0000-000000000000";
/// The maximum numbers of digits before and after a decimal separator. Longer groups may be thousands or years.
const MAX_INTEGER_DIGITS: usize = 3;
const MAX_DECIMAL_PLACES: usize = 2;
/// Separates the numerator from the denominator in the normalized form of a character such as "½".
const FRACTION_SLASH: char = '\u{2044}';
const SOFT_HYPHEN: &str = "\u{ad}";
/// Separates the parts of a Persian word.
const ZERO_WIDTH_NON_JOINER: char = '\u{200c}';

/// The kind of characters in a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    Letters,
    Digits,
    /// A number such as 0.5 or 0,5, normalized to a decimal point.
    Decimal,
    /// A script without spaces between words. Korean is included because it attaches particles to words.
    Unspaced,
    /// A hash, or a group of a UUID. It is not split, because its pieces would match short codes by chance.
    Hexadecimal,
}

/// A normalized piece of a text.
#[derive(Debug, Clone)]
pub(crate) struct Token<'a> {
    pub(crate) text: Cow<'a, str>,
    /// The token as it was written, with its case and accents.
    pub(crate) original: &'a str,
    pub(crate) class: Class,
    /// The token's bytes in the original text.
    pub(crate) span: Range<usize>,
}

impl Token<'_> {
    /// Whether `next` follows without a separator, and either both or neither are in a script without spaces.
    pub(crate) fn touches(&self, next: &Self) -> bool {
        // The numbers in "1½" are separate, although no character is between them.
        if self.class == Class::Digits && next.class == Class::Digits {
            return false;
        }
        self.span.end == next.span.start && (self.class == Class::Unspaced) == (next.class == Class::Unspaced)
    }
}

/// Returns the normalized words and numbers of `text`, in order. Scripts without spaces yield character bigrams.
pub fn tokenize(text: &str) -> Vec<String> {
    let tokens = split(text);
    let mut words = Vec::new();
    for run in tokens.chunk_by(|a, b| a.class == Class::Unspaced && a.touches(b)) {
        words.extend(run.windows(run.len().min(2)).map(concatenate));
    }
    words
}

/// Joins tokens into one.
pub(crate) fn concatenate(tokens: &[Token]) -> String {
    let mut joined: String = tokens.iter().map(|token| &*token.text).collect();
    joined.truncate(truncate(&joined).len());
    joined
}

/// Returns the phrase that matches `tokens` as they were written. A code without separators is indexed as a whole, and
/// so is a bigram.
pub(crate) fn exact_phrase(tokens: &[Token]) -> Phrase {
    let is_one_run = tokens.chunk_by(Token::touches).count() == 1;
    if is_one_run && (tokens[0].class != Class::Unspaced || tokens.len() == 2) {
        return vec![concatenate(tokens)];
    }
    tokens.iter().map(|token| token.text.to_string()).collect()
}

/// Returns the tokens of `text`, in order.
pub(crate) fn split(text: &str) -> Vec<Token<'_>> {
    // Segmentation is slow, and ASCII text does not need it.
    let runs = if text.is_ascii() {
        find_runs(text, (0..text.len()).map(|offset| (offset, &text[offset..=offset])))
    } else {
        // Extended clusters would attach a digit or a space to a prefix such as the Arabic number sign.
        find_runs(text, text.grapheme_indices(false))
    };

    let mut tokens = Vec::with_capacity(runs.len());
    for (class, span) in runs {
        let token = Token {
            text: if is_multiplication_sign(text, span.clone()) {
                Cow::Borrowed("x")
            } else {
                fold(&text[span.clone()])
            },
            original: &text[span.clone()],
            class,
            span,
        };
        match split_fraction(&token) {
            Some(parts) => tokens.extend(parts),
            None => tokens.push(token),
        }
    }
    join_decimals(text, &mut tokens);
    tokens.retain(|token| !token.text.is_empty());
    tokens
}

/// Splits a character such as "½" into the tokens of "1/2". Spans must not overlap, so the second one is empty.
fn split_fraction<'a>(token: &Token<'a>) -> Option<[Token<'a>; 2]> {
    let (numerator, denominator) = token.text.split_once(FRACTION_SLASH)?;
    let part = |digits: &str, start| Token {
        text: digits.to_owned().into(),
        span: start..token.span.end,
        ..*token
    };
    Some([part(numerator, token.span.start), part(denominator, token.span.end)])
}

/// Moves each decimal number into its first token, and leaves the second one empty. Numbers with more than two groups,
/// such as dates, are not decimal numbers.
fn join_decimals<'a>(text: &'a str, tokens: &mut [Token<'a>]) {
    let numbers = tokens.chunk_by_mut(|a, b| {
        a.class == Class::Digits && b.class == Class::Digits && matches!(&text[a.span.end..b.span.start], "." | ",")
    });
    for number in numbers {
        if let [integer, decimals] = number
            && integer.text.len() <= MAX_INTEGER_DIGITS
            && decimals.text.len() <= MAX_DECIMAL_PLACES
        {
            let span = integer.span.start..decimals.span.end;
            *integer = Token {
                text: format!("{}.{}", integer.text, decimals.text).into(),
                original: &text[span.clone()],
                class: Class::Decimal,
                span,
            };
            decimals.text = Cow::Borrowed("");
        }
    }
}

/// Groups the grapheme clusters of `text`, which are given with their offsets, into the byte ranges of tokens.
fn find_runs<'a>(text: &str, graphemes: impl Iterator<Item = (usize, &'a str)>) -> Vec<(Class, Range<usize>)> {
    let mut runs: Vec<(Class, Range<usize>)> = Vec::new();
    let mut previous_class = None;
    let mut hash_end = 0;
    for (start, grapheme) in graphemes.filter(|(_, grapheme)| *grapheme != SOFT_HYPHEN) {
        let end = start + grapheme.len();
        if is_multiplication_sign(text, start..end) {
            runs.push((Class::Letters, start..end));
            previous_class = None;
            continue;
        }
        if grapheme.starts_with(is_fraction) {
            runs.push((Class::Digits, start..end));
            previous_class = None;
            continue;
        }

        let Some(mut class) = grapheme.chars().next().and_then(classify) else {
            previous_class = None;
            continue;
        };
        if previous_class.is_none() && start >= hash_end {
            hash_end = start + hash_length(&text.as_bytes()[start..]);
        }
        if start < hash_end {
            class = Class::Hexadecimal;
        }

        match runs.last_mut() {
            Some((_, span)) if previous_class == Some(class) && class != Class::Unspaced => span.end = end,
            _ => runs.push((class, start..end)),
        }
        previous_class = (!grapheme.ends_with(ZERO_WIDTH_NON_JOINER)).then_some(class);
    }
    runs
}

fn is_fraction(c: char) -> bool {
    matches!(c, '¼'..='¾' | '⅐'..='⅟' | '↉')
}

/// Whether `text[span]` stands for the "x" in a size such as "120x180".
fn is_multiplication_sign(text: &str, span: Range<usize>) -> bool {
    match &text[span.clone()] {
        "×" => true,
        // The asterisk, and the Cyrillic letter that looks like an x.
        "*" | "\u{445}" | "\u{425}" => {
            text[..span.start].ends_with(char::is_numeric) && text[span.end..].starts_with(char::is_numeric)
        }
        _ => false,
    }
}

/// Returns the class of a character, or `None` for a separator or a combining mark.
pub(crate) fn classify(c: char) -> Option<Class> {
    if !c.is_ascii() && CodePointMapData::<GraphemeClusterBreak>::new().get(c) == GraphemeClusterBreak::Extend {
        None
    } else if !c.is_ascii() && is_unspaced(c) {
        Some(Class::Unspaced)
    } else if c.is_numeric() {
        Some(Class::Digits)
    } else {
        c.is_alphabetic().then_some(Class::Letters)
    }
}

fn is_unspaced(c: char) -> bool {
    match CodePointMapData::<Script>::new().get(c) {
        Script::Han | Script::Hiragana | Script::Katakana | Script::Bopomofo | Script::Hangul => true,
        Script::Thai | Script::Lao | Script::Khmer | Script::Myanmar => c.is_alphabetic(),
        // The Japanese long vowel mark belongs to no single script.
        _ => matches!(c, 'ー' | 'ｰ'),
    }
}

/// Returns the length of the UUID or hexadecimal hash at the start of `text`, or 0 if there is none.
fn hash_length(text: &[u8]) -> usize {
    let pattern = text
        .iter()
        .map(|byte| if byte.is_ascii_hexdigit() { &b'0' } else { byte });
    if pattern.take(UUID_PATTERN.len()).eq(UUID_PATTERN) {
        return UUID_PATTERN.len();
    }

    let length = text.iter().take_while(|byte| byte.is_ascii_hexdigit()).count();
    // A long number with a prefix or a suffix, such as an IBAN, is not a hash.
    let runs = text[..length].chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
    if length >= MIN_HASH_DIGITS && runs.count() > 3 {
        length
    } else {
        0
    }
}
