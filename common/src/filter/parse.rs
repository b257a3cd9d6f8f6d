//! Parses filters that people type.

use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, Filter};
use prost_types::Timestamp;

use super::lex::{Token, no_order, number_or_time, tokens};
use super::{all_of, any_of, at_least, at_most, between, equals, exists, greater_than, is_in, less_than, not};
use crate::limits::MAX_ATTRIBUTE_NAME_BYTES;
use omma_proto::attributes;

/// The grammar of [`parse`].
pub const GRAMMAR: &str = "\
filter     = part { or part }
part       = condition { and condition }
condition  = not condition | ( filter ) | exists( name ) | name = value | name != value
           | name < value | name <= value | name > value | name >= value | name between value and value
           | name [not] in ( value { , value } )
name       = letters, digits and _ - . : after a letter or _; anything else in `back-quotes`
value      = 'text' | \"text\" | 3 | -2.5 | true | false | 2024-05-01 (the whole day, UTC) | 2024-05-01T12:00:00Z";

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
    read(text).map_err(|problem| {
        let skipped = text[..problem.at].chars().count().saturating_sub(SHOWN);
        // Kept on one line, so that the mark is below its position.
        let mut rest = text.chars().skip(skipped).map(|c| if c.is_control() { ' ' } else { c });
        let mut shown: String = rest.by_ref().take(2 * SHOWN).collect();
        shown.extend(rest.next().map(|_| '…'));
        let before = text[..problem.at].chars().count() - skipped;
        match skipped {
            0 => ParseError { problem: problem.what, text: shown, before },
            _ => ParseError {
                problem: format!("at character {}: {}", skipped + before + 1, problem.what),
                text: format!("…{shown}"),
                before: before + 1,
            },
        }
    })
}

fn read(text: &str) -> Result<Filter, Problem> {
    let mut parser = Parser { tokens: tokens(text)?, next: 0, depth: 0 };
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
            Token::Sign(sign) => format!("{sign:?}"),
            Token::End => "the end".to_owned(),
        };
        Problem::at(self.tokens[self.next].0, format!("expected {what}, found {found}"))
    }

    fn sign(&mut self, sign: &str) -> Result<(), Problem> {
        if self.took_sign(sign) { Ok(()) } else { Err(self.expected(&format!("{sign:?}"))) }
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
            return Err(Problem::at(self.tokens[self.next].0, format!("more than {DEEPEST} levels")));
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
        let name = self.name()?;
        self.comparison(name)
    }

    fn comparison(&mut self, name: String) -> Result<Filter, Problem> {
        if self.took_word("between") {
            let (least, _) = self.ordered_value()?;
            if !self.took_word("and") {
                return Err(self.expected("\"and\" and the greater value"));
            }
            let (at, greater) = (self.tokens[self.next].0, self.ordered_value()?);
            if is_time(&least) != is_time(&greater.0) {
                return Err(Problem::at(at, "a number and a time cannot be compared"));
            }
            return Ok(match greater {
                (_, Some(next)) => within(name, least, next),
                (most, None) => between(name, least, most),
            });
        }
        if self.took_word("in") {
            return Ok(any_value(name, self.values()?));
        }
        if self.took_word("not") {
            return match self.took_word("in") {
                true => Ok(not(any_value(name, self.values()?))),
                false => Err(self.expected("\"in\"")),
            };
        }
        let Token::Sign(sign @ ("=" | "!=" | "<" | "<=" | ">" | ">=")) = *self.peek() else {
            return Err(self.expected(&format!("a comparison of {name:?}, such as = or in")));
        };
        self.next += 1;
        let (value, next) = if ["=", "!="].contains(&sign) { self.value()? } else { self.ordered_value()? };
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

    /// Parses a number or a time, also in quotes. Nothing else has an order.
    fn ordered_value(&mut self) -> Result<Value, Problem> {
        let at = self.tokens[self.next].0;
        if let Token::Value(AttributeValue { kind: Some(Kind::StringValue(text)) }) = self.peek() {
            self.tokens[self.next].1 = match number_or_time(text, at) {
                Ok((token, length)) if length == text.len() => token,
                _ => return Err(no_order(text, at)),
            };
        }
        match self.value()? {
            (AttributeValue { kind: Some(Kind::BoolValue(value)) }, _) => Err(no_order(&value.to_string(), at)),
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
        if name.len() > MAX_ATTRIBUTE_NAME_BYTES {
            return Err(self.expected(&format!("a name of at most {MAX_ATTRIBUTE_NAME_BYTES} bytes")));
        }
        let name = name.clone();
        self.next += 1;
        Ok(name)
    }

    /// Parses a value. A day returns its first moment and that of the next day.
    fn value(&mut self) -> Result<Value, Problem> {
        const DAY: i64 = 24 * 60 * 60;
        let value = match self.peek() {
            Token::Value(value) => value.clone(),
            Token::Day(first) => {
                let (first, next) = (*first, Timestamp { seconds: first.seconds + DAY, ..*first });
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
        self.sign("(")?;
        let mut values = vec![self.value()?];
        while self.took_sign(",") {
            values.push(self.value()?);
        }
        if self.took_sign(")") { Ok(values) } else { Err(self.expected("\",\" or \")\"")) }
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
mod tests {
    use super::*;
    use attributes::{boolean, float, integer, string, timestamp};

    #[test]
    fn a_mistake_in_a_long_filter_is_shown_with_its_surroundings() {
        let text = format!("a = '{}' and ? {}", "é".repeat(70_000), "x".repeat(1000));
        let message = parse(&text).unwrap_err().to_string();
        let [problem, shown, mark] = message.lines().collect::<Vec<_>>()[..] else { panic!("{message}") };
        assert!(problem.starts_with("at character 70012: ") && message.len() < 1000, "{message}");
        assert_eq!(shown.chars().nth(mark.len() - 1), Some('?'), "{message}");
    }

    #[test]
    fn everything_in_the_grammar_is_understood() {
        let time = |text| timestamp(attributes::parse_timestamp(text).unwrap());
        for (text, want) in [
            ("a = 1", equals("a", integer(1))),
            ("a == -1.5", equals("a", float(-1.5))),
            ("a=1e3", equals("a", float(1e3))),
            ("a != 'x'", not(equals("a", string("x")))),
            ("a<1", less_than("a", integer(1))),
            ("a <= 1", at_most("a", integer(1))),
            ("a > 2024-05-01", at_least("a", time("2024-05-02"))),
            ("a < 2024-05-01", less_than("a", time("2024-05-01"))),
            ("a <= 2024-02-29", less_than("a", time("2024-03-01"))),
            ("a = 2024-05-01", within("a".into(), time("2024-05-01"), time("2024-05-02"))),
            ("a > '2024-05-01'", at_least("a", time("2024-05-02"))),
            ("a between '1' and \"2.5\"", between("a", integer(1), float(2.5))),
            ("a = '1'", equals("a", string("1"))),
            ("a between 2024-01-01 and 2024-12-31", within("a".into(), time("2024-01-01"), time("2025-01-01"))),
            (
                "a in (2024-05-01, 3)",
                any_of([within("a".into(), time("2024-05-01"), time("2024-05-02")), equals("a", integer(3))]),
            ),
            ("a >= 2024-05-01T10:00:00+02:00", at_least("a", time("2024-05-01T08:00:00Z"))),
            (
                "a BETWEEN 1 AND 2 and b = true",
                all_of([between("a", integer(1), integer(2)), equals("b", boolean(true))]),
            ),
            ("a in ('x', \"y\")", is_in("a", [string("x"), string("y")])),
            ("a not in (1)", not(is_in("a", [integer(1)]))),
            ("not exists(sold)", not(exists("sold"))),
            ("exists = 'exists'", equals("exists", string("exists"))),
            ("`odd name, and` = 'it\\'s'", equals("odd name, and", string("it's"))),
            ("exif.iso:100-x = false", equals("exif.iso:100-x", boolean(false))),
            ("Größe = 1", equals("Größe", integer(1))),
            (
                "a = 1 or b = 2 and not (c = 3 or d = 4)",
                any_of([
                    equals("a", integer(1)),
                    all_of([equals("b", integer(2)), not(any_of([equals("c", integer(3)), equals("d", integer(4))]))]),
                ]),
            ),
        ] {
            assert_eq!(parse(text).as_ref(), Ok(&want), "{text}");
        }
    }

    #[test]
    fn errors_point_at_the_place() {
        for (text, at, says) in [
            ("", 0, "expected the name of an attribute, found the end"),
            ("colour = red", 9, "write a text in quotes: 'red'"),
            ("a = ", 4, "expected a value, found the end"),
            ("a 1", 2, "expected a comparison of \"a\""),
            ("a = 1 b = 2", 6, "expected \"and\", \"or\" or the end, found \"b\""),
            ("größe = 'x", 8, "never ends"),
            ("(a = 1", 6, "expected \")\""),
            ("a in (1, )", 9, "expected a value"),
            ("a in (1 2)", 8, "expected \",\" or \")\""),
            ("a between 1 or 2", 12, "expected \"and\""),
            ("a < 12:30", 4, "neither a number nor a time"),
            (
                "taken >= '01.01.2024'",
                9,
                "\"01.01.2024\" is neither a number nor a time: write 3, -2.5, 1e9, 2024-05-01",
            ),
            ("a between 1 and '2 or 3'", 16, "\"2 or 3\" is neither"),
            ("a > true", 4, "\"true\" is neither"),
            ("a between 1 and 2024-05-01", 16, "a number and a time cannot be compared"),
            ("a = 1 && b = 2", 6, "unexpected '&'"),
            ("not", 3, "the name of an attribute"),
            ("and = 1", 0, "the name of an attribute"),
            (&"(".repeat(100), DEEPEST, "more than"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.problem.contains(says), "{text}: {error}");
            assert_eq!(error.before, at, "{text}: {error}");
        }
        let shown = parse("größe = rot").unwrap_err().to_string();
        assert!(shown.ends_with("\n  größe = rot\n          ^"), "{shown}");
    }
}
