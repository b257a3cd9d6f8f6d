//! Finds a date and a negation in the text of a query. Embedding models ignore both. The result depends only on the
//! text.

mod period;

use omma_common::filter::parse;
use omma_proto::v1::weighted_target::Target;
use omma_proto::v1::{Filter, ParsedQuery};

use self::period::{Period, WITHIN};
use crate::validate::QueryTerm;

const NEGATIONS: [&str; 4] = ["without", "no", "not", "except"];
/// Words at which what is negated ends.
const JOINTS: [&str; 8] = ["and", "but", "with", "in", "on", "at", "from", "near"];
/// Words that say nothing beside a date.
const FILLERS: [&str; 12] = [
    "all", "my", "our", "the", "taken", "photo", "photos", "picture", "pictures", "pics", "image", "images",
];
const QUOTES: [char; 6] = ['"', '“', '”', '„', '«', '»'];

/// A word as it was typed.
#[derive(Debug, Clone, Copy)]
struct Word<'a> {
    text: &'a str,
    is_quoted: bool,
}

impl Word<'_> {
    /// In lower case, and without the signs after it; empty if it is quoted.
    fn plain(self) -> String {
        if self.is_quoted {
            String::new()
        } else {
            self.text.trim_end_matches([',', '.', ';', '!', '?']).to_lowercase()
        }
    }
}

/// Parses the first text term that has a negation or, with `parse_dates`, a date.
///
/// Returns what was found, and the filter for the date. The date is removed from its term, and so is a term without
/// other words.
pub(super) fn parse_terms(terms: &mut Vec<QueryTerm>, parse_dates: bool) -> (Option<ParsedQuery>, Option<Filter>) {
    let parse_term = |(position, term): (usize, &QueryTerm)| {
        let Target::Text(text) = &term.target else {
            return None;
        };
        let reading = if parse_dates {
            parse_text(text)
        } else {
            parse_negation(text)
        };
        (term.weight > 0.0 && reading != ParsedQuery::default()).then_some((position, reading))
    };
    let Some((position, reading)) = terms.iter().enumerate().find_map(parse_term) else {
        return (None, None);
    };
    let Some(filter) = parse(&reading.filter).ok().filter(|_| !reading.filter.is_empty()) else {
        return (Some(reading), None);
    };

    if reading.text.is_empty() {
        terms.remove(position);
    } else {
        terms[position].target = Target::Text(reading.text.clone());
    }
    (Some(reading), Some(filter))
}

/// The words of a date as a name or a receipt may have them. Their order does not count, so there are none for a month
/// in numbers that is asked for alone: 2019-07 would list 2019-03-07.
pub(super) fn as_written(ParsedQuery { date, text, .. }: &ParsedQuery) -> Option<&str> {
    let rest = date
        .split_once(' ')
        .filter(|(first, _)| WITHIN.contains(&first.to_lowercase().as_str()));
    let date = rest.map_or(date.as_str(), |(_, rest)| rest);
    let is_month = date.len() == "2019-07".len() && !date.contains(char::is_alphabetic);
    Some(date).filter(|_| !is_month || !text.is_empty())
}

/// The parts of a text, each with whether it is in quotation marks.
pub(super) fn quoted_parts(text: &str) -> impl Iterator<Item = (&str, bool)> {
    text.split(QUOTES).zip([false, true].into_iter().cycle())
}

fn parse_negation(text: &str) -> ParsedQuery {
    ParsedQuery {
        negated: negated(&words(text)),
        ..ParsedQuery::default()
    }
}

/// Finds the first date in `text`, and a negation in the remaining words.
fn parse_text(text: &str) -> ParsedQuery {
    let mut words = words(text);
    let period = Period::among(&words.iter().map(|word| word.plain()).collect::<Vec<_>>());
    let Some(Period { place, filter }) = period else {
        return parse_negation(text);
    };
    let date = joined(&words.drain(place).collect::<Vec<_>>());
    if words.iter().all(|word| FILLERS.contains(&word.plain().as_str())) {
        words.clear();
    }
    ParsedQuery {
        date,
        filter,
        text: joined(&words),
        negated: negated(&words),
    }
}

fn words(text: &str) -> Vec<Word<'_>> {
    let mut is_open = false;
    let word = |text| {
        let quotes = str::matches(text, QUOTES).count();
        let is_quoted = is_open || quotes > 0;
        is_open ^= !quotes.is_multiple_of(2);
        Word { text, is_quoted }
    };
    text.split_whitespace().map(word).collect()
}

fn joined(words: &[Word<'_>]) -> String {
    words
        .iter()
        .map(|word| word.text)
        .collect::<Vec<_>>()
        .join(" ")
        .trim_matches([',', ';', ' '])
        .to_owned()
}

fn negated(words: &[Word<'_>]) -> String {
    let start = words.iter().position(|word| NEGATIONS.contains(&word.plain().as_str()));
    let rest = start.map_or(&[][..], |at| &words[at + 1..]);
    let ends_before =
        |at: &usize| JOINTS.contains(&rest[*at].plain().as_str()) || rest[at - 1].text.ends_with([',', ';']);
    joined(&rest[..(1..rest.len()).find(ends_before).unwrap_or(rest.len())])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_date_leaves_the_other_words() {
        for (text, expected) in [
            ("dog 2019", ["2019", "dog", ""]),
            ("Snow in March 2022, at night", ["in March 2022", "Snow at night", ""]),
            (
                "a \"1967 Mustang\" since 2020",
                ["since 2020", "a \"1967 Mustang\"", ""],
            ),
            (
                "a man without a hat on a bench 2021",
                ["2021", "a man without a hat on a bench", "a hat"],
            ),
            ("my photos from 2019", ["from 2019", "", ""]),
            ("no people, sunny", ["", "", "people"]),
            ("a “no smoking 2019” sign", ["", "", ""]),
            ("say no", ["", "", ""]),
        ] {
            let ParsedQuery {
                date,
                text: rest,
                negated,
                ..
            } = parse_text(text);
            assert_eq!([date, rest, negated], expected, "{text}");
        }
    }

    #[test]
    fn a_date_is_also_looked_for_as_words_unless_they_are_in_other_dates() {
        for (text, expected) in [
            ("Rome in 2019", Some("2019")),
            ("Rome 2019-07", Some("2019-07")),
            ("2019-07", None),
        ] {
            assert_eq!(as_written(&parse_text(text)), expected);
        }
    }

    proptest! {
        #[test]
        fn every_filter_can_be_parsed(text in "((in|before|to|may|no|-|é|\"|[0-9]{1,2}|(19|20)[0-9]{2}(-[0-9]{2}){0,2})[ ,]? ?){0,6}") {
            let ParsedQuery { date, filter, .. } = parse_text(&text);
            prop_assert!(date.is_empty() == filter.is_empty() && (filter.is_empty() || parse(&filter).is_ok()), "{filter}");
        }
    }
}
