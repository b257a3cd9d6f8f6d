//! A recursive descent parser for filter expressions.

use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::{AttributeValue, Filter};
use prost_types::Timestamp;

use super::lex::{Token, not_a_number_or_time_error, read_number_or_time, tokenize};
use super::{
    all_of, any_of, at_least, at_most, begins_with, between, equals, exists, greater_than, has_words, ids, is_in,
    less_than, not,
};
use crate::attribute_keys::ID_ATTRIBUTE;
use crate::limits::MAX_ATTRIBUTE_NAME_BYTES;
use omma_proto::attributes;

/// The grammar of [`parse`].
pub const GRAMMAR: &str = "\
filter     = part { or part }
part       = condition { and condition }
condition  = not condition | ( filter ) | exists( name ) | name = value | name != value
           | name < value | name <= value | name > value | name >= value | name between value and value
           | name [not] in list | name within number km|m|mi of ( latitude , longitude )
           | name has words 'words in any order' | name begins with 'text'
           | id with =, !=, [not] in, has words or begins with (the image's ID; write `id` for an attribute of that name)
list       = ( value { , value } )
name       = letters, digits and _ - . : after a letter or _; anything else in `back-quotes`
value      = 'Levi\\'s' | \"text\" | 3 | -2.5 | true | false | 2024-05-01 (the whole day, UTC) | 2024-05-01T12:00:00Z";

/// The error message for `contains` and similar operators, which suggest a substring match that Omma does not have.
pub const NO_SUBSTRING_OPERATOR: &str = "filters cannot match substrings: use `has words` to match whole words in any \
    order, ignoring case and punctuation; `begins with` to match an exact prefix; or `=` to match a whole string or list item";

/// The parser's recursion limit. The server enforces a lower limit on the nesting of conditions.
const MAX_DEPTH: usize = 32;
/// The number of characters that an error shows on each side of its position.
const CONTEXT_CHARS: usize = 60;

/// An error in a filter expression. Its message shows the surrounding text, with a caret below the position.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{problem}\n  {text}\n  {:>width$}", "^", width = .column + 1)]
pub struct ParseError {
    problem: String,
    text: String,
    /// The number of characters in `text` before the error.
    column: usize,
}

/// An error message with a byte offset.
#[derive(Debug)]
pub(super) struct SyntaxError {
    offset: usize,
    message: String,
}

impl SyntaxError {
    pub(super) fn new(offset: usize, message: impl Into<String>) -> Self {
        Self {
            offset,
            message: message.into(),
        }
    }
}

/// Parses a filter in the [`GRAMMAR`]. Keywords are case-insensitive.
///
/// # Errors
/// Fails if the text is not a valid filter, or is too large or too deeply nested.
pub fn parse(text: &str) -> Result<Filter, ParseError> {
    parse_with(text, &Filter::default())
}

/// Like [`parse`], but replaces each `$name` with a value or a list from the parameters of `bindings`. That
/// filter only carries the parameters: its condition is ignored.
///
/// # Errors
/// Fails like [`parse`], or if a parameter is missing or defined twice.
pub fn parse_with(text: &str, bindings: &Filter) -> Result<Filter, ParseError> {
    parse_tokens(text, bindings).map_err(|problem| {
        let skipped_chars = text[..problem.offset].chars().count().saturating_sub(CONTEXT_CHARS);
        // Replace line breaks, so that the caret lines up.
        let mut rest = text
            .chars()
            .skip(skipped_chars)
            .map(|c| if c.is_control() { ' ' } else { c });
        let mut excerpt: String = rest.by_ref().take(2 * CONTEXT_CHARS).collect();
        if rest.next().is_some() {
            excerpt.push('…');
        }

        let column = text[..problem.offset].chars().count() - skipped_chars;
        match skipped_chars {
            0 => ParseError {
                problem: problem.message,
                text: excerpt,
                column,
            },
            _ => ParseError {
                problem: format!("at character {}: {}", skipped_chars + column + 1, problem.message),
                text: format!("…{excerpt}"),
                column: column + 1,
            },
        }
    })
}

fn parse_tokens(text: &str, bindings: &Filter) -> Result<Filter, SyntaxError> {
    let mut parser = Parser {
        tokens: tokenize(text, bindings)?,
        next: 0,
        depth: 0,
    };
    let filter = parser.parse_disjunction()?;
    match parser.peek() {
        Token::End => Ok(filter),
        _ => Err(parser.unexpected_token_error("\"and\", \"or\" or the end")),
    }
}

/// A literal, as `(value, day_end)`. For a date, `value` is the start of that day, and `day_end` is the start of the
/// next day. Other literals have no `day_end`.
pub(super) type Literal = (AttributeValue, Option<AttributeValue>);

/// Returns the literal for the day that begins at `start`.
pub(super) fn day_literal(start: Timestamp) -> Literal {
    const SECONDS_PER_DAY: i64 = 24 * 60 * 60;
    /// The latest valid timestamp. It serves as the end of 9999-12-31, because the next day cannot be represented.
    const MAX_TIMESTAMP: Timestamp = Timestamp {
        seconds: 253_402_300_799,
        nanos: 999_999_999,
    };

    let seconds = start.seconds + SECONDS_PER_DAY;
    let end = if seconds > MAX_TIMESTAMP.seconds {
        MAX_TIMESTAMP
    } else {
        Timestamp { seconds, ..start }
    };
    (attributes::timestamp(start), Some(attributes::timestamp(end)))
}

/// Matches values from `start` (inclusive) to `end` (exclusive).
fn half_open_range(name: String, start: AttributeValue, end: AttributeValue) -> Filter {
    all_of([at_least(name.clone(), start), less_than(name, end)])
}

fn equals_value(name: String, value: AttributeValue, day_end: Option<AttributeValue>) -> Filter {
    match day_end {
        Some(day_end) => half_open_range(name, value, day_end),
        None => equals(name, value),
    }
}

fn is_time(value: &AttributeValue) -> bool {
    matches!(value.kind, Some(Kind::TimestampValue(_)))
}

pub(super) fn equals_any(name: String, values: Vec<Literal>) -> Filter {
    if values.iter().any(|(_, day_end)| day_end.is_some()) {
        any_of(
            values
                .into_iter()
                .map(|(value, day_end)| equals_value(name.clone(), value, day_end)),
        )
    } else {
        is_in(name, values.into_iter().map(|(value, _)| value))
    }
}

/// Converts a comparison of an attribute to the same comparison of the image ID, if IDs support it.
fn to_id_filter(filter: Filter) -> Option<Filter> {
    let id = |value: AttributeValue| {
        if let Some(Kind::StringValue(id)) = value.kind {
            Some(id)
        } else {
            None
        }
    };
    match filter.condition? {
        Condition::Equals(condition) => Some(ids([id(condition.value?)?])),
        Condition::In(list) => list.values.into_iter().map(id).collect::<Option<Vec<_>>>().map(ids),
        Condition::HasWords(condition) => Some(has_words(ID_ATTRIBUTE, condition.text)),
        Condition::BeginsWith(condition) => Some(begins_with(ID_ATTRIBUTE, condition.text)),
        Condition::Not(part) => to_id_filter(*part).map(not),
        _ => None,
    }
}

struct Parser {
    /// Each token, with its byte offset in the filter's text.
    tokens: Vec<(usize, Token)>,
    /// The index of the next token to consume.
    next: usize,
    /// How deeply the current condition is nested.
    depth: usize,
}

impl Parser {
    fn peek(&self) -> &Token {
        &self.tokens[self.next].1
    }

    /// Returns the byte offset of the next token in the filter's text.
    fn next_offset(&self) -> usize {
        self.tokens[self.next].0
    }

    fn is_word(&self, word: &str) -> bool {
        matches!(self.peek(), Token::Word(keyword) if keyword.eq_ignore_ascii_case(word))
    }

    /// Whether the next token is an operator that other query languages use to match substrings.
    fn is_substring_operator(&self) -> bool {
        ["contains", "like", "ilike"].iter().any(|word| self.is_word(word))
    }

    fn consume_word(&mut self, word: &str) -> bool {
        let is_match = self.is_word(word);
        if is_match {
            self.next += 1;
        }
        is_match
    }

    fn consume_symbol(&mut self, symbol: &str) -> bool {
        let is_match = matches!(self.peek(), Token::Symbol(actual) if *actual == symbol);
        if is_match {
            self.next += 1;
        }
        is_match
    }

    fn unexpected_token_error(&self, expectation: &str) -> SyntaxError {
        let found = match self.peek() {
            Token::Word(word) | Token::QuotedName(word) => format!("{word:?}"),
            Token::Value(_) | Token::Day(_) => "a value".to_owned(),
            Token::List(_) => "a list".to_owned(),
            Token::Symbol(symbol) => format!("{symbol:?}"),
            Token::End => "the end".to_owned(),
        };
        SyntaxError::new(self.next_offset(), format!("expected {expectation}, found {found}"))
    }

    fn expect_symbol(&mut self, symbol: &str) -> Result<(), SyntaxError> {
        if self.consume_symbol(symbol) {
            Ok(())
        } else {
            Err(self.unexpected_token_error(&format!("{symbol:?}")))
        }
    }

    fn parse_disjunction(&mut self) -> Result<Filter, SyntaxError> {
        let mut parts = vec![self.parse_conjunction()?];
        while self.consume_word("or") {
            parts.push(self.parse_conjunction()?);
        }
        Ok(combine(parts, any_of))
    }

    fn parse_conjunction(&mut self) -> Result<Filter, SyntaxError> {
        let mut conditions = vec![self.parse_condition()?];
        while self.consume_word("and") {
            conditions.push(self.parse_condition()?);
        }
        Ok(combine(conditions, all_of))
    }

    fn parse_condition(&mut self) -> Result<Filter, SyntaxError> {
        if self.depth == MAX_DEPTH {
            return Err(SyntaxError::new(
                self.next_offset(),
                format!("more than {MAX_DEPTH} levels"),
            ));
        }
        self.depth += 1;
        let result = self.parse_condition_body();
        self.depth -= 1;
        result
    }

    fn parse_condition_body(&mut self) -> Result<Filter, SyntaxError> {
        if self.consume_word("not") {
            return self.parse_condition().map(not);
        }
        if self.consume_symbol("(") {
            let filter = self.parse_disjunction()?;
            self.expect_symbol(")")?;
            return Ok(filter);
        }
        if self.is_word("exists") && matches!(self.tokens.get(self.next + 1), Some((_, Token::Symbol("(")))) {
            self.next += 2;
            let name = self.parse_attribute_name()?;
            self.expect_symbol(")")?;
            return Ok(exists(name));
        }

        let offset = self.next_offset();
        let is_id = matches!(self.peek(), Token::Word(word) if word == "id");
        let name = self.parse_attribute_name()?;
        let filter = self.parse_comparison(name)?;
        let problem = "an image's id can only be compared with strings, by =, !=, in, has words or begins with; for an attribute of that name, write `id`";
        if is_id {
            to_id_filter(filter).ok_or_else(|| SyntaxError::new(offset, problem))
        } else {
            Ok(filter)
        }
    }

    fn parse_comparison(&mut self, name: String) -> Result<Filter, SyntaxError> {
        if self.consume_word("between") {
            let (lower, _) = self.parse_range_bound()?;
            if !self.consume_word("and") {
                return Err(self.unexpected_token_error("\"and\" and the greater value"));
            }
            let offset = self.next_offset();
            let upper = self.parse_range_bound()?;
            if is_time(&lower) != is_time(&upper.0) {
                return Err(SyntaxError::new(offset, "a number and a time cannot be compared"));
            }
            return Ok(match upper {
                (_, Some(day_end)) => half_open_range(name, lower, day_end),
                (upper, None) => between(name, lower, upper),
            });
        }
        if self.consume_word("within") {
            return self.parse_geo_radius(name);
        }
        if self.is_substring_operator() {
            return Err(SyntaxError::new(self.next_offset(), NO_SUBSTRING_OPERATOR));
        }
        if self.consume_word("has") {
            if !self.consume_word("words") {
                return Err(self.unexpected_token_error("\"words\""));
            }
            return Ok(has_words(name, self.parse_string()?));
        }
        if self.consume_word("begins") || self.consume_word("starts") {
            return if self.consume_word("with") {
                Ok(begins_with(name, self.parse_string()?))
            } else {
                Err(self.unexpected_token_error("\"with\""))
            };
        }
        if self.consume_word("in") {
            return Ok(equals_any(name, self.parse_list()?));
        }
        if self.consume_word("not") {
            if self.is_substring_operator() {
                return Err(SyntaxError::new(self.next_offset(), NO_SUBSTRING_OPERATOR));
            }
            return if self.consume_word("in") {
                Ok(not(equals_any(name, self.parse_list()?)))
            } else {
                Err(self.unexpected_token_error("\"in\""))
            };
        }

        let Token::Symbol(symbol @ ("=" | "!=" | "<" | "<=" | ">" | ">=")) = *self.peek() else {
            return Err(self.unexpected_token_error(&format!("a comparison of {name:?}, such as = or in")));
        };
        self.next += 1;
        let (value, day_end) = if ["=", "!="].contains(&symbol) {
            self.parse_literal()?
        } else {
            self.parse_range_bound()?
        };
        // A date stands for the whole day, so `<= date` includes all of that day, and `> date` begins on the next day.
        Ok(match (symbol, day_end) {
            ("=", day_end) => equals_value(name, value, day_end),
            ("!=", day_end) => not(equals_value(name, value, day_end)),
            ("<=", Some(day_end)) => less_than(name, day_end),
            (">", Some(day_end)) => at_least(name, day_end),
            ("<", _) => less_than(name, value),
            ("<=", None) => at_most(name, value),
            (">", None) => greater_than(name, value),
            _ => at_least(name, value),
        })
    }

    /// Parses `5 km of (48.14, 11.58)`.
    fn parse_geo_radius(&mut self, name: String) -> Result<Filter, SyntaxError> {
        let distance = self.parse_number()?;
        let unit = [("km", 1000.0), ("m", 1.0), ("mi", 1609.344)]
            .into_iter()
            .find(|(unit, _)| self.consume_word(unit));
        let (_, meters_per_unit) = unit.ok_or_else(|| self.unexpected_token_error("km, m or mi"))?;
        if !self.consume_word("of") {
            return Err(self.unexpected_token_error("\"of\""));
        }

        self.expect_symbol("(")?;
        let latitude = self.parse_number()?;
        self.expect_symbol(",")?;
        let longitude = self.parse_number()?;
        self.expect_symbol(")")?;
        Ok(super::within(name, distance * meters_per_unit, (latitude, longitude)))
    }

    fn parse_string(&mut self) -> Result<String, SyntaxError> {
        let offset = self.next_offset();
        match self.parse_literal()?.0.kind {
            Some(Kind::StringValue(text)) => Ok(text),
            _ => Err(SyntaxError::new(offset, "expected a string in quotes")),
        }
    }

    fn parse_number(&mut self) -> Result<f64, SyntaxError> {
        let number = match self.peek() {
            Token::Value(AttributeValue {
                kind: Some(Kind::IntegerValue(n)),
            }) => *n as f64,
            Token::Value(AttributeValue {
                kind: Some(Kind::FloatValue(x)),
            }) => *x,
            _ => return Err(self.unexpected_token_error("a number")),
        };
        self.next += 1;
        Ok(number)
    }

    /// Parses a value for a range comparison: a number or a timestamp, which may be quoted.
    fn parse_range_bound(&mut self) -> Result<Literal, SyntaxError> {
        let offset = self.next_offset();
        if let Token::Value(AttributeValue {
            kind: Some(Kind::StringValue(text)),
        }) = self.peek()
        {
            // Replace the quoted string with the token for the number or timestamp inside the quotes.
            self.tokens[self.next].1 = match read_number_or_time(text, offset) {
                Ok((token, length)) if length == text.len() => token,
                _ => return Err(not_a_number_or_time_error(text, offset)),
            };
        }
        match self.parse_literal()? {
            (
                AttributeValue {
                    kind: Some(Kind::BoolValue(value)),
                },
                _,
            ) => Err(not_a_number_or_time_error(&value.to_string(), offset)),
            value => Ok(value),
        }
    }

    fn parse_attribute_name(&mut self) -> Result<String, SyntaxError> {
        let name = match self.peek() {
            Token::Word(word)
                if !["and", "or", "not", "in"]
                    .iter()
                    .any(|keyword| word.eq_ignore_ascii_case(keyword)) =>
            {
                word
            }
            Token::QuotedName(name) => name,
            _ => return Err(self.unexpected_token_error("the name of an attribute")),
        };
        // Check the length early, to bound memory use: `name in (date, ...)` expands to a range condition for each
        // date, and each condition has its own copy of the name.
        if name.is_empty() || name.len() > MAX_ATTRIBUTE_NAME_BYTES {
            return Err(self.unexpected_token_error(&format!("a name of 1 to {MAX_ATTRIBUTE_NAME_BYTES} bytes")));
        }
        let name = name.clone();
        self.next += 1;
        Ok(name)
    }

    /// Parses a literal value.
    fn parse_literal(&mut self) -> Result<Literal, SyntaxError> {
        let value = match self.peek() {
            Token::Value(value) => value.clone(),
            Token::Day(day_start) => {
                let literal = day_literal(*day_start);
                self.next += 1;
                return Ok(literal);
            }
            Token::Word(word) if word.eq_ignore_ascii_case("true") => attributes::boolean(true),
            Token::Word(word) if word.eq_ignore_ascii_case("false") => attributes::boolean(false),
            Token::Word(word) => {
                let message = format!("expected a value, found {word:?}; put strings in quotes: '{word}'");
                return Err(SyntaxError::new(self.next_offset(), message));
            }
            _ => return Err(self.unexpected_token_error("a value")),
        };
        self.next += 1;
        Ok((value, None))
    }

    fn parse_list(&mut self) -> Result<Vec<Literal>, SyntaxError> {
        // The lexer turns a list parameter (`$name`) into a single `List` token.
        if let Token::List(values) = &mut self.tokens[self.next].1 {
            self.next += 1;
            return Ok(values.drain(..).map(|value| (value, None)).collect());
        }
        self.expect_symbol("(")?;
        let mut values = vec![self.parse_literal()?];
        while self.consume_symbol(",") {
            values.push(self.parse_literal()?);
        }
        if self.consume_symbol(")") {
            Ok(values)
        } else {
            Err(self.unexpected_token_error("\",\" or \")\""))
        }
    }
}

/// Combines filters with `join`. A single filter is returned unchanged.
fn combine(mut parts: Vec<Filter>, join: impl Fn(Vec<Filter>) -> Filter) -> Filter {
    if parts.len() == 1 { parts.remove(0) } else { join(parts) }
}

#[cfg(test)]
mod tests;
