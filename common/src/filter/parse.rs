//! Parses filters that people type.

use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::{AttributeValue, Filter};
use prost_types::Timestamp;

use super::lex::{Token, no_order, number_or_time, tokens};
use super::{
    all_of, any_of, at_least, at_most, begins_with, between, equals, exists, greater_than, has_words, ids, is_in,
    less_than, not,
};
use crate::limits::MAX_ATTRIBUTE_NAME_BYTES;
use crate::words;
use omma_proto::attributes;

/// The grammar of [`parse`].
pub const GRAMMAR: &str = "\
filter     = part { or part }
part       = condition { and condition }
condition  = not condition | ( filter ) | exists( name ) | name = value | name != value
           | name < value | name <= value | name > value | name >= value | name between value and value
           | name [not] in list | name within number km|m|mi of ( latitude , longitude )
           | name has words 'words in any order' | name begins with 'text'
           | id with =, !=, [not] in, has words or begins with (the image's id; an attribute of that name is `id`)
list       = ( value { , value } )
name       = letters, digits and _ - . : after a letter or _; anything else in `back-quotes`
value      = 'Levi\\'s' | \"text\" | 3 | -2.5 | true | false | 2024-05-01 (the whole day, UTC) | 2024-05-01T12:00:00Z";

/// The error message for `contains` and similar operators, which suggest a substring match that Omma does not have.
pub const NO_SUBSTRING_OPERATOR: &str = "filters cannot match substrings: use `has words` to match whole words in any \
    order, ignoring case and punctuation; `begins with` to match an exact prefix; or `=` to match a whole string or list item";

/// Deepest nesting of parentheses. The server allows less nesting of conditions.
const DEEPEST: usize = 32;
/// Most characters that an error shows on each side of its position.
const SHOWN: usize = 60;

/// What is wrong, and where. The message shows the text around the position, with a mark below it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{problem}\n  {text}\n  {:>width$}", "^", width = .before + 1)]
pub struct ParseError {
    problem: String,
    text: String,
    /// Characters before the position.
    before: usize,
}

/// A problem at a position (in bytes).
#[derive(Debug)]
pub(super) struct Problem {
    at: usize,
    what: String,
}

impl Problem {
    pub(super) fn at(at: usize, what: impl Into<String>) -> Self {
        Self { at, what: what.into() }
    }
}

/// Parses a filter in the [`GRAMMAR`]. Keywords may be in capitals.
pub fn parse(text: &str) -> Result<Filter, ParseError> {
    parse_with(text, &Filter::default())
}

/// As [`parse`], where `$name` may stand for a value or a list among the parameters of `given`.
pub fn parse_with(text: &str, given: &Filter) -> Result<Filter, ParseError> {
    read(text, given).map_err(|problem| {
        let skipped = text[..problem.at].chars().count().saturating_sub(SHOWN);
        // Kept on one line, so that the mark is below its position.
        let mut rest = text.chars().skip(skipped).map(|c| if c.is_control() { ' ' } else { c });
        let mut shown: String = rest.by_ref().take(2 * SHOWN).collect();
        shown.extend(rest.next().map(|_| '…'));
        let before = text[..problem.at].chars().count() - skipped;
        match skipped {
            0 => ParseError {
                problem: problem.what,
                text: shown,
                before,
            },
            _ => ParseError {
                problem: format!("at character {}: {}", skipped + before + 1, problem.what),
                text: format!("…{shown}"),
                before: before + 1,
            },
        }
    })
}

fn read(text: &str, given: &Filter) -> Result<Filter, Problem> {
    let mut parser = Parser {
        tokens: tokens(text, given)?,
        next: 0,
        depth: 0,
    };
    let filter = parser.filter()?;
    match parser.peek() {
        Token::End => Ok(filter),
        _ => Err(parser.expected("\"and\", \"or\" or the end")),
    }
}

/// A value. For a day, also the first moment of the next day.
type Value = (AttributeValue, Option<AttributeValue>);

/// Values from `first` on, but before `next`.
fn within(name: String, first: AttributeValue, next: AttributeValue) -> Filter {
    all_of([at_least(name.clone(), first), less_than(name, next)])
}

fn is(name: String, value: AttributeValue, next: Option<AttributeValue>) -> Filter {
    match next {
        Some(next) => within(name, value, next),
        None => equals(name, value),
    }
}

fn is_time(value: &AttributeValue) -> bool {
    matches!(value.kind, Some(Kind::TimestampValue(_)))
}

fn any_value(name: String, values: Vec<Value>) -> Filter {
    match values.iter().any(|(_, next)| next.is_some()) {
        true => any_of(values.into_iter().map(|(value, next)| is(name.clone(), value, next))),
        false => is_in(name, values.into_iter().map(|(value, _)| value)),
    }
}

/// The same comparison for the id instead of an attribute, if there is one.
fn on_ids(filter: Filter) -> Option<Filter> {
    let id = |value: AttributeValue| {
        if let Some(Kind::StringValue(id)) = value.kind {
            Some(id)
        } else {
            None
        }
    };
    match filter.condition? {
        Condition::Equals(one) => Some(ids([id(one.value?)?])),
        Condition::In(list) => list.values.into_iter().map(id).collect::<Option<Vec<_>>>().map(ids),
        Condition::HasWords(condition) => Some(has_words(words::ID, condition.text)),
        Condition::BeginsWith(condition) => Some(begins_with(words::ID, condition.text)),
        Condition::Not(part) => on_ids(*part).map(not),
        _ => None,
    }
}

struct Parser {
    tokens: Vec<(usize, Token)>,
    next: usize,
    depth: usize,
}

impl Parser {
    fn peek(&self) -> &Token {
        &self.tokens[self.next].1
    }

    fn is_word(&self, word: &str) -> bool {
        matches!(self.peek(), Token::Word(w) if w.eq_ignore_ascii_case(word))
    }

    /// Whether the next token is an operator that other query languages use to match substrings.
    fn is_substring_operator(&self) -> bool {
        ["contains", "like", "ilike"].iter().any(|word| self.is_word(word))
    }

    fn took_word(&mut self, word: &str) -> bool {
        let there = self.is_word(word);
        self.next += usize::from(there);
        there
    }

    fn took_sign(&mut self, sign: &str) -> bool {
        let there = matches!(self.peek(), Token::Sign(s) if *s == sign);
        self.next += usize::from(there);
        there
    }

    fn expected(&self, what: &str) -> Problem {
        let found = match self.peek() {
            Token::Word(word) | Token::Name(word) => format!("{word:?}"),
            Token::Value(_) | Token::Day(_) => "a value".to_owned(),
            Token::List(_) => "a list".to_owned(),
            Token::Sign(sign) => format!("{sign:?}"),
            Token::End => "the end".to_owned(),
        };
        Problem::at(self.tokens[self.next].0, format!("expected {what}, found {found}"))
    }

    fn sign(&mut self, sign: &str) -> Result<(), Problem> {
        if self.took_sign(sign) {
            Ok(())
        } else {
            Err(self.expected(&format!("{sign:?}")))
        }
    }

    fn filter(&mut self) -> Result<Filter, Problem> {
        let mut parts = vec![self.part()?];
        while self.took_word("or") {
            parts.push(self.part()?);
        }
        Ok(joined(parts, any_of))
    }

    fn part(&mut self) -> Result<Filter, Problem> {
        let mut conditions = vec![self.condition()?];
        while self.took_word("and") {
            conditions.push(self.condition()?);
        }
        Ok(joined(conditions, all_of))
    }

    fn condition(&mut self) -> Result<Filter, Problem> {
        if self.depth == DEEPEST {
            return Err(Problem::at(
                self.tokens[self.next].0,
                format!("more than {DEEPEST} levels"),
            ));
        }
        self.depth += 1;
        let found = self.condition_within();
        self.depth -= 1;
        found
    }

    fn condition_within(&mut self) -> Result<Filter, Problem> {
        if self.took_word("not") {
            return self.condition().map(not);
        }
        if self.took_sign("(") {
            let filter = self.filter()?;
            self.sign(")")?;
            return Ok(filter);
        }
        if self.is_word("exists") && matches!(self.tokens.get(self.next + 1), Some((_, Token::Sign("(")))) {
            self.next += 2;
            let name = self.name()?;
            self.sign(")")?;
            return Ok(exists(name));
        }
        let at = self.tokens[self.next].0;
        let is_id = matches!(self.peek(), Token::Word(word) if word == "id");
        let name = self.name()?;
        let filter = self.comparison(name)?;
        let problem = "an image's id is only compared with texts, by =, !=, in, has words or begins with; for an attribute of that name, write `id`";
        if is_id {
            on_ids(filter).ok_or_else(|| Problem::at(at, problem))
        } else {
            Ok(filter)
        }
    }

    fn comparison(&mut self, name: String) -> Result<Filter, Problem> {
        if self.took_word("between") {
            let (least, _) = self.ordered_value()?;
            if !self.took_word("and") {
                return Err(self.expected("\"and\" and the greater value"));
            }
            let at = self.tokens[self.next].0;
            let greater = self.ordered_value()?;
            if is_time(&least) != is_time(&greater.0) {
                return Err(Problem::at(at, "a number and a time cannot be compared"));
            }
            return Ok(match greater {
                (_, Some(next)) => within(name, least, next),
                (most, None) => between(name, least, most),
            });
        }
        if self.took_word("within") {
            return self.circle(name);
        }
        if self.is_substring_operator() {
            return Err(Problem::at(self.tokens[self.next].0, NO_SUBSTRING_OPERATOR));
        }
        if self.took_word("has") {
            if !self.took_word("words") {
                return Err(self.expected("\"words\""));
            }
            return Ok(has_words(name, self.text()?));
        }
        if self.took_word("begins") || self.took_word("starts") {
            return if self.took_word("with") {
                Ok(begins_with(name, self.text()?))
            } else {
                Err(self.expected("\"with\""))
            };
        }
        if self.took_word("in") {
            return Ok(any_value(name, self.values()?));
        }
        if self.took_word("not") {
            if self.is_substring_operator() {
                return Err(Problem::at(self.tokens[self.next].0, NO_SUBSTRING_OPERATOR));
            }
            return match self.took_word("in") {
                true => Ok(not(any_value(name, self.values()?))),
                false => Err(self.expected("\"in\"")),
            };
        }
        let Token::Sign(sign @ ("=" | "!=" | "<" | "<=" | ">" | ">=")) = *self.peek() else {
            return Err(self.expected(&format!("a comparison of {name:?}, such as = or in")));
        };
        self.next += 1;
        let (value, next) = if ["=", "!="].contains(&sign) {
            self.value()?
        } else {
            self.ordered_value()?
        };
        Ok(match (sign, next) {
            ("=", next) => is(name, value, next),
            ("!=", next) => not(is(name, value, next)),
            ("<=", Some(next)) => less_than(name, next),
            (">", Some(next)) => at_least(name, next),
            ("<", _) => less_than(name, value),
            ("<=", None) => at_most(name, value),
            (">", None) => greater_than(name, value),
            _ => at_least(name, value),
        })
    }

    /// Parses `5 km of (48.14, 11.58)`.
    fn circle(&mut self, name: String) -> Result<Filter, Problem> {
        let distance = self.number()?;
        let unit = [("km", 1000.0), ("m", 1.0), ("mi", 1609.344)]
            .into_iter()
            .find(|(unit, _)| self.took_word(unit));
        let (_, meters) = unit.ok_or_else(|| self.expected("km, m or mi"))?;
        if !self.took_word("of") {
            return Err(self.expected("\"of\""));
        }
        let latitude = self.sign("(").and_then(|()| self.number())?;
        let longitude = self.sign(",").and_then(|()| self.number())?;
        self.sign(")")
            .map(|()| super::within(name, distance * meters, (latitude, longitude)))
    }

    fn text(&mut self) -> Result<String, Problem> {
        let at = self.tokens[self.next].0;
        match self.value()?.0.kind {
            Some(Kind::StringValue(text)) => Ok(text),
            _ => Err(Problem::at(at, "expected a text in quotes")),
        }
    }

    fn number(&mut self) -> Result<f64, Problem> {
        let number = match self.peek() {
            Token::Value(AttributeValue {
                kind: Some(Kind::IntegerValue(n)),
            }) => *n as f64,
            Token::Value(AttributeValue {
                kind: Some(Kind::FloatValue(x)),
            }) => *x,
            _ => return Err(self.expected("a number")),
        };
        self.next += 1;
        Ok(number)
    }

    /// Parses a number or a time, also in quotes. Nothing else has an order.
    fn ordered_value(&mut self) -> Result<Value, Problem> {
        let at = self.tokens[self.next].0;
        if let Token::Value(AttributeValue {
            kind: Some(Kind::StringValue(text)),
        }) = self.peek()
        {
            self.tokens[self.next].1 = match number_or_time(text, at) {
                Ok((token, length)) if length == text.len() => token,
                _ => return Err(no_order(text, at)),
            };
        }
        match self.value()? {
            (
                AttributeValue {
                    kind: Some(Kind::BoolValue(value)),
                },
                _,
            ) => Err(no_order(&value.to_string(), at)),
            value => Ok(value),
        }
    }

    fn name(&mut self) -> Result<String, Problem> {
        let name = match self.peek() {
            Token::Word(word) if !["and", "or", "not", "in"].iter().any(|w| word.eq_ignore_ascii_case(w)) => word,
            Token::Name(name) => name,
            _ => return Err(self.expected("the name of an attribute")),
        };
        // A list of days repeats the name thousands of times.
        if name.is_empty() || name.len() > MAX_ATTRIBUTE_NAME_BYTES {
            return Err(self.expected(&format!("a name of 1 to {MAX_ATTRIBUTE_NAME_BYTES} bytes")));
        }
        let name = name.clone();
        self.next += 1;
        Ok(name)
    }

    /// Parses a value. A day returns its first moment and that of the next day.
    fn value(&mut self) -> Result<Value, Problem> {
        const DAY: i64 = 24 * 60 * 60;
        /// No day follows 9999-12-31.
        const LAST: Timestamp = Timestamp {
            seconds: 253_402_300_799,
            nanos: 999_999_999,
        };
        let value = match self.peek() {
            Token::Value(value) => value.clone(),
            Token::Day(first) => {
                let (first, next) = (
                    *first,
                    Timestamp {
                        seconds: first.seconds + DAY,
                        ..*first
                    },
                );
                let next = if next.seconds > LAST.seconds { LAST } else { next };
                self.next += 1;
                return Ok((attributes::timestamp(first), Some(attributes::timestamp(next))));
            }
            Token::Word(word) if word.eq_ignore_ascii_case("true") => attributes::boolean(true),
            Token::Word(word) if word.eq_ignore_ascii_case("false") => attributes::boolean(false),
            Token::Word(word) => {
                let what = format!("expected a value, found {word:?}; write a text in quotes: '{word}'");
                return Err(Problem::at(self.tokens[self.next].0, what));
            }
            _ => return Err(self.expected("a value")),
        };
        self.next += 1;
        Ok((value, None))
    }

    fn values(&mut self) -> Result<Vec<Value>, Problem> {
        if let Token::List(values) = &mut self.tokens[self.next].1 {
            self.next += 1;
            return Ok(values.drain(..).map(|value| (value, None)).collect());
        }
        self.sign("(")?;
        let mut values = vec![self.value()?];
        while self.took_sign(",") {
            values.push(self.value()?);
        }
        if self.took_sign(")") {
            Ok(values)
        } else {
            Err(self.expected("\",\" or \")\""))
        }
    }
}

/// Joins filters; a single one stays as it is.
fn joined(mut parts: Vec<Filter>, join: impl Fn(Vec<Filter>) -> Filter) -> Filter {
    match parts.pop() {
        Some(only) if parts.is_empty() => only,
        last => join(parts.into_iter().chain(last).collect()),
    }
}

#[cfg(test)]
mod tests;
