//! Splits the text of a filter into tokens.

use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, Filter};
use prost::Message;
use prost_types::Timestamp;

use super::parse::Problem;
use crate::limits::{MAX_FILTER_BYTES, MAX_FILTER_VALUES};
use omma_proto::attributes;

/// A token.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Token {
    /// A name or a keyword.
    Word(String),
    /// A name in back-quotes, which is never a keyword.
    Name(String),
    /// A text, number or time.
    Value(AttributeValue),
    /// The values of a parameter that is a list.
    List(Vec<AttributeValue>),
    /// A whole day in UTC, as its first moment.
    Day(Timestamp),
    /// `=`, `!=`, `<`, `<=`, `>`, `>=`, `(`, `)`, `,`.
    Sign(&'static str),
    /// The end of the text.
    End,
}

/// Longer signs come first.
const SIGNS: [&str; 11] = ["!=", "<>", "<=", ">=", "==", "=", "<", ">", "(", ")", ","];

/// More tokens than a filter within the limits needs. Each value of a list counts as one.
const MAX_TOKENS: usize = 3 * MAX_FILTER_VALUES;

/// Returns all tokens, including the end, with their positions in bytes. Each `$name` becomes one token with its value in `given`.
pub(super) fn tokens(text: &str, given: &Filter) -> Result<Vec<(usize, Token)>, Problem> {
    let mut found = Vec::new();
    let mut listed = 0;
    let mut bytes = 0;
    let mut at = 0;
    while let Some(first) = text[at..].chars().next() {
        let rest = &text[at..];
        let (token, len) = match first {
            c if c.is_whitespace() => {
                at += c.len_utf8();
                continue;
            }
            '"' | '\'' => quoted(rest, first, at).map(|(text, len)| (Token::Value(attributes::string(text)), len))?,
            '$' => parameter(rest, at, given)?,
            '`' => quoted(rest, first, at).map(|(name, len)| (Token::Name(name), len))?,
            c if c.is_ascii_digit() || c == '-' || c == '+' || c == '.' => number_or_time(rest, at)?,
            c if c.is_alphabetic() || c == '_' => {
                let len = rest.find(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | '-' | '.' | ':'));
                let word = &rest[..len.unwrap_or(rest.len())];
                (Token::Word(word.to_owned()), word.len())
            }
            c => match SIGNS.into_iter().find(|sign| rest.starts_with(sign)) {
                Some("<>") => (Token::Sign("!="), 2),
                Some("==") => (Token::Sign("="), 2),
                Some(sign) => (Token::Sign(sign), sign.len()),
                None => return Err(Problem::at(at, format!("unexpected {c:?}"))),
            },
        };
        match &token {
            Token::Value(value) => bytes += value.encoded_len(),
            Token::List(values) => {
                listed += values.len();
                bytes += values.iter().map(Message::encoded_len).sum::<usize>();
            }
            _ => {}
        }
        // A short text can name a large parameter thousands of times.
        if found.len() + listed > MAX_TOKENS || bytes > MAX_FILTER_BYTES {
            let limits = format!("{MAX_FILTER_VALUES} values and {MAX_FILTER_BYTES} bytes are allowed");
            return Err(Problem::at(
                at,
                format!("the filter is too large: {limits}, and a parameter counts for each use"),
            ));
        }
        found.push((at, token));
        at += len;
    }
    found.push((text.len(), Token::End));
    Ok(found)
}

/// The value of the `$name` at the beginning of `rest`, and the length of that.
fn parameter(rest: &str, at: usize, given: &Filter) -> Result<(Token, usize), Problem> {
    let name = rest[1..]
        .split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
        .next()
        .unwrap_or_default();
    let token = match (given.parameters.get(name), given.list_parameters.get(name)) {
        (
            Some(AttributeValue {
                kind: Some(Kind::StringListValue(list)),
            }),
            None,
        ) => Token::List(list.values.iter().map(attributes::string).collect()),
        (Some(value), None) => Token::Value(value.clone()),
        (None, Some(list)) => Token::List(list.values.clone()),
        (None, None) => return Err(Problem::at(at, format!("the parameter ${name:.40} has no value"))),
        (Some(_), Some(_)) => return Err(Problem::at(at, format!("the parameter ${name:.40} has two values"))),
    };
    Ok((token, 1 + name.len()))
}

/// Reads a quoted text. A backslash escapes the next character.
fn quoted(rest: &str, quote: char, at: usize) -> Result<(String, usize), Problem> {
    let mut text = String::new();
    let mut chars = rest.char_indices().skip(1);
    while let Some((place, c)) = chars.next() {
        match c {
            c if c == quote => return Ok((text, place + c.len_utf8())),
            '\\' => match chars.next() {
                Some((_, escaped)) => text.push(escaped),
                None => break,
            },
            c => text.push(c),
        }
    }
    Err(Problem::at(at, format!("the {quote} that begins here never ends")))
}

/// The number or time at the beginning of `rest`, and its length. `at` is its place in the filter.
pub(super) fn number_or_time(rest: &str, at: usize) -> Result<(Token, usize), Problem> {
    let len = rest
        .find(|c: char| c.is_whitespace() || "(),=<>!\"'`".contains(c))
        .unwrap_or(rest.len());
    let word = &rest[..len];
    let value = if let Ok(n) = word.parse::<i64>() {
        attributes::integer(n)
    } else if let Some(x) = word.parse::<f64>().ok().filter(|x| x.is_finite()) {
        attributes::float(x)
    } else if let Some(moment) = attributes::parse_timestamp(word) {
        if len == "2024-05-01".len() {
            return Ok((Token::Day(moment), len));
        }
        attributes::timestamp(moment)
    } else {
        return Err(no_order(word, at));
    };
    Ok((Token::Value(value), len))
}

/// The problem with a value at `at` that should be a number or a time.
pub(super) fn no_order(word: &str, at: usize) -> Problem {
    let hint = "write 3, -2.5, 1e9, 2024-05-01 or 2024-05-01T12:00:00Z";
    Problem::at(at, format!("{word:?} is neither a number nor a time: {hint}"))
}
