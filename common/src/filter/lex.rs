//! Splits the text of a filter into tokens.

use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, Filter};
use prost::Message;
use prost_types::Timestamp;

use super::parse::SyntaxError;
use crate::limits::{MAX_FILTER_BYTES, MAX_FILTER_VALUES};
use omma_proto::attributes;

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Token {
    /// A name or a keyword.
    Word(String),
    /// A name in back-quotes, which is never a keyword.
    QuotedName(String),
    /// A string, number or timestamp.
    Value(AttributeValue),
    /// The values of a parameter that is a list.
    List(Vec<AttributeValue>),
    /// A whole day in UTC, represented by its start.
    Day(Timestamp),
    /// `=`, `!=`, `<`, `<=`, `>`, `>=`, `(`, `)`, `,`.
    Symbol(&'static str),
    /// The end of the text.
    End,
}

/// Longer symbols come first, so that `<=` is not read as `<`.
const SYMBOLS: [&str; 11] = ["!=", "<>", "<=", ">=", "==", "=", "<", ">", "(", ")", ","];

/// The maximum number of tokens in a filter. Each value in a list needs two tokens, itself and a comma, and the rest
/// leaves room for names and operators. A list parameter counts as one token for each of its values.
const MAX_TOKENS: usize = 3 * MAX_FILTER_VALUES;

/// Returns all tokens with their byte offsets, ending with [`Token::End`]. Each `$name` becomes one token, whose value
/// is taken from the parameters of `bindings`.
pub(super) fn tokenize(text: &str, bindings: &Filter) -> Result<Vec<(usize, Token)>, SyntaxError> {
    let mut tokens = Vec::new();
    let mut list_value_count = 0;
    let mut value_bytes = 0;
    let mut offset = 0;
    while let Some(first_char) = text[offset..].chars().next() {
        let rest = &text[offset..];
        let (token, len) = match first_char {
            c if c.is_whitespace() => {
                offset += c.len_utf8();
                continue;
            }
            '"' | '\'' => read_quoted(rest, first_char, offset)
                .map(|(text, len)| (Token::Value(attributes::string(text)), len))?,
            '$' => read_parameter(rest, offset, bindings)?,
            '`' => read_quoted(rest, first_char, offset).map(|(name, len)| (Token::QuotedName(name), len))?,
            c if c.is_ascii_digit() || c == '-' || c == '+' || c == '.' => read_number_or_time(rest, offset)?,
            c if c.is_alphabetic() || c == '_' => {
                let len = rest.find(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | '-' | '.' | ':'));
                let word = &rest[..len.unwrap_or(rest.len())];
                (Token::Word(word.to_owned()), word.len())
            }
            c => match SYMBOLS.into_iter().find(|symbol| rest.starts_with(symbol)) {
                Some("<>") => (Token::Symbol("!="), 2),
                Some("==") => (Token::Symbol("="), 2),
                Some(symbol) => (Token::Symbol(symbol), symbol.len()),
                None => return Err(SyntaxError::new(offset, format!("unexpected {c:?}"))),
            },
        };

        match &token {
            Token::Value(value) => value_bytes += value.encoded_len(),
            Token::List(values) => {
                list_value_count += values.len();
                value_bytes += values.iter().map(Message::encoded_len).sum::<usize>();
            }
            _ => {}
        }
        // Check the expanded size, because a short text can refer to a large parameter thousands of times.
        if tokens.len() + list_value_count > MAX_TOKENS || value_bytes > MAX_FILTER_BYTES {
            let limits = format!("{MAX_FILTER_VALUES} values and {MAX_FILTER_BYTES} bytes are allowed");
            return Err(SyntaxError::new(
                offset,
                format!("the filter is too large: {limits}, and a parameter counts for each use"),
            ));
        }
        tokens.push((offset, token));
        offset += len;
    }
    tokens.push((text.len(), Token::End));
    Ok(tokens)
}

/// Reads the `$name` at the start of `rest`. Returns its value and its length.
fn read_parameter(rest: &str, offset: usize, bindings: &Filter) -> Result<(Token, usize), SyntaxError> {
    let name = rest[1..]
        .split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
        .next()
        .unwrap_or_default();
    let token = match (bindings.parameters.get(name), bindings.list_parameters.get(name)) {
        (Some(value), None) => match &value.kind {
            Some(Kind::StringListValue(list)) => Token::List(list.values.iter().map(attributes::string).collect()),
            Some(Kind::NumberListValue(list)) => {
                Token::List(list.values.iter().copied().map(attributes::number).collect())
            }
            _ => Token::Value(value.clone()),
        },
        (None, Some(list)) => Token::List(list.values.clone()),
        (None, None) => {
            return Err(SyntaxError::new(
                offset,
                format!("the parameter ${name:.40} has no value"),
            ));
        }
        (Some(_), Some(_)) => {
            return Err(SyntaxError::new(
                offset,
                format!("the parameter ${name:.40} has two values"),
            ));
        }
    };
    Ok((token, 1 + name.len()))
}

/// Reads a quoted string. A backslash escapes the next character.
fn read_quoted(rest: &str, quote: char, offset: usize) -> Result<(String, usize), SyntaxError> {
    let mut text = String::new();
    let mut chars = rest.char_indices().skip(1);
    while let Some((index, c)) = chars.next() {
        match c {
            c if c == quote => return Ok((text, index + c.len_utf8())),
            '\\' => match chars.next() {
                Some((_, escaped)) => text.push(escaped),
                None => break,
            },
            c => text.push(c),
        }
    }
    Err(SyntaxError::new(offset, format!("missing closing {quote}")))
}

/// Reads the number or timestamp at the start of `rest`. Returns the token and its length. `offset` is for errors.
pub(super) fn read_number_or_time(rest: &str, offset: usize) -> Result<(Token, usize), SyntaxError> {
    let len = rest
        .find(|c: char| c.is_whitespace() || "(),=<>!\"'`".contains(c))
        .unwrap_or(rest.len());
    let word = &rest[..len];
    let value = if let Ok(n) = word.parse::<i64>() {
        attributes::integer(n)
    } else if let Some(x) = word.parse::<f64>().ok().filter(|x| x.is_finite()) {
        attributes::float(x)
    } else if let Some(timestamp) = attributes::parse_timestamp(word) {
        // A date without a time stands for the whole day.
        if len == "2024-05-01".len() {
            return Ok((Token::Day(timestamp), len));
        }
        attributes::timestamp(timestamp)
    } else {
        return Err(not_a_number_or_time_error(word, offset));
    };
    Ok((Token::Value(value), len))
}

/// Returns the error for a value that should be a number or a timestamp.
pub(super) fn not_a_number_or_time_error(word: &str, offset: usize) -> SyntaxError {
    let hint = "write 3, -2.5, 1e9, 2024-05-01 or 2024-05-01T12:00:00Z";
    SyntaxError::new(offset, format!("{word:?} is neither a number nor a time: {hint}"))
}
