//! Finds a date ("in 2019") and a negation ("without a hat") in the text of a query, because embedding models
//! understand neither. Parsing depends only on the text, not on the collection or the current time.

mod period;

use omma_common::filter::parse;
use omma_proto::v1::weighted_target::Target;
use omma_proto::v1::{Filter, ParsedQuery};

use self::period::{NEUTRAL_PREPOSITIONS, Period};
use crate::validate::QueryTarget;

const NEGATIONS: [&str; 4] = ["without", "no", "not", "except"];
/// Words that end a negated phrase.
const PHRASE_BOUNDARIES: [&str; 8] = ["and", "but", "with", "in", "on", "at", "from", "near"];
/// Words that are dropped if the query has nothing else except a date, as in "my photos from 2019".
const FILLER_WORDS: [&str; 12] = [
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
    /// Returns the word in lowercase without trailing punctuation. Returns an empty string for a quoted word, so that
    /// it is never recognized as a date or a negation.
    fn normalize(self) -> String {
        if self.is_quoted {
            String::new()
        } else {
            self.text.trim_end_matches([',', '.', ';', '!', '?']).to_lowercase()
        }
    }
}

/// Parses the first text among `targets` that contains a negation or, if `parse_dates` is set, a date. The targets are
/// the weighted images and texts that make up a query. Texts with a negative weight are skipped.
///
/// Returns the parsed query and the filter for the date. The date is removed from the target's text, and the target is
/// removed if nothing else remains.
pub(super) fn parse_targets(
    targets: &mut Vec<QueryTarget>,
    parse_dates: bool,
) -> (Option<ParsedQuery>, Option<Filter>) {
    let parse_target = |(position, target): (usize, &QueryTarget)| {
        let Target::Text(text) = &target.input else {
            return None;
        };
        let parsed_query = if parse_dates {
            parse_text(text)
        } else {
            parse_negation(text)
        };
        (target.weight > 0.0 && parsed_query != ParsedQuery::default()).then_some((position, parsed_query))
    };
    let Some((position, parsed_query)) = targets.iter().enumerate().find_map(parse_target) else {
        return (None, None);
    };
    if parsed_query.filter.is_empty() {
        return (Some(parsed_query), None);
    }
    let Ok(filter) = parse(&parsed_query.filter) else {
        return (Some(parsed_query), None);
    };

    if parsed_query.text.is_empty() {
        targets.remove(position);
    } else {
        targets[position].input = Target::Text(parsed_query.text.clone());
    }
    (Some(parsed_query), Some(filter))
}

/// Returns the date without its preposition, as keywords to match in file names and OCR text.
///
/// Returns `None` if the whole query is a numeric month. Keywords match in any position, so "2019-07" would also match
/// "2019-03-07".
pub(super) fn date_keywords(ParsedQuery { date, text, .. }: &ParsedQuery) -> Option<&str> {
    let split_at_preposition = date
        .split_once(' ')
        .filter(|(first, _)| NEUTRAL_PREPOSITIONS.contains(&first.to_lowercase().as_str()));
    let date = split_at_preposition.map_or(date.as_str(), |(_, rest)| rest);
    let is_numeric_month = date.len() == "2019-07".len() && !date.contains(char::is_alphabetic);
    if is_numeric_month && text.is_empty() {
        return None;
    }
    Some(date)
}

/// Splits `text` at quotation marks, and returns each part with whether it is quoted.
pub(super) fn quoted_parts(text: &str) -> impl Iterator<Item = (&str, bool)> {
    // The parts alternate between unquoted and quoted.
    text.split(QUOTES).zip([false, true].into_iter().cycle())
}

fn parse_negation(text: &str) -> ParsedQuery {
    ParsedQuery {
        negated: negated_phrase(&split_words(text)),
        ..ParsedQuery::default()
    }
}

/// Finds the first date in `text`, and a negation in the remaining words.
fn parse_text(text: &str) -> ParsedQuery {
    let mut words = split_words(text);
    let normalized_words: Vec<_> = words.iter().map(|word| word.normalize()).collect();
    let period = Period::find(&normalized_words);
    let Some(Period { word_range, filter }) = period else {
        return parse_negation(text);
    };

    let date = join_words(&words.drain(word_range).collect::<Vec<_>>());
    if words
        .iter()
        .all(|word| FILLER_WORDS.contains(&word.normalize().as_str()))
    {
        words.clear();
    }
    ParsedQuery {
        date,
        filter,
        text: join_words(&words),
        negated: negated_phrase(&words),
    }
}

fn split_words(text: &str) -> Vec<Word<'_>> {
    let mut words = Vec::new();
    let mut in_quotes = false;
    for text in text.split_whitespace() {
        let quote_count = text.matches(QUOTES).count();
        words.push(Word {
            text,
            is_quoted: in_quotes || quote_count > 0,
        });
        if !quote_count.is_multiple_of(2) {
            in_quotes = !in_quotes;
        }
    }
    words
}

fn join_words(words: &[Word<'_>]) -> String {
    words
        .iter()
        .map(|word| word.text)
        .collect::<Vec<_>>()
        .join(" ")
        .trim_matches([',', ';', ' '])
        .to_owned()
}

/// Returns the phrase that follows the first negation, or an empty string if there is none.
fn negated_phrase(words: &[Word<'_>]) -> String {
    let start = words
        .iter()
        .position(|word| NEGATIONS.contains(&word.normalize().as_str()));
    let rest = start.map_or(&[][..], |index| &words[index + 1..]);
    let starts_next_phrase = |index: &usize| {
        PHRASE_BOUNDARIES.contains(&rest[*index].normalize().as_str()) || rest[index - 1].text.ends_with([',', ';'])
    };
    let end = (1..rest.len()).find(starts_next_phrase).unwrap_or(rest.len());
    join_words(&rest[..end])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn dates_and_negations_are_extracted() {
        // The expected values are the date, the text that remains after removing a date, and the negated phrase.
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
    fn dates_become_keywords_unless_they_are_ambiguous() {
        for (text, expected) in [
            ("Rome in 2019", Some("2019")),
            ("Rome 2019-07", Some("2019-07")),
            ("2019-07", None),
        ] {
            assert_eq!(date_keywords(&parse_text(text)), expected);
        }
    }

    proptest! {
        #[test]
        fn every_filter_can_be_parsed(
            text in "((in|before|to|may|no|-|é|\"|[0-9]{1,2}|(19|20)[0-9]{2}(-[0-9]{2}){0,2})[ ,]? ?){0,6}",
        ) {
            let ParsedQuery { date, filter, .. } = parse_text(&text);
            prop_assert_eq!(date.is_empty(), filter.is_empty());
            prop_assert!(filter.is_empty() || parse(&filter).is_ok(), "{filter}");
        }
    }
}
