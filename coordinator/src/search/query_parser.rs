//! Finds a date ("in 2019") and a negation ("without a hat") in the text of a query, because embedding models
//! understand neither. Parsing depends only on the text, not on the collection or the current time.

mod period;

use omma_common::filter::parse;
use omma_proto::v1::weighted_target::Target;
use omma_proto::v1::{Filter, ParsedQuery};
use omma_text::{Clause, parse_clauses};
use omma_validate::QueryTarget;

use self::period::{NEUTRAL_PREPOSITIONS, Period};

const NEGATIONS: [&str; 4] = ["without", "no", "not", "except"];
/// Words that may stand between a negation and the word that it negates.
const DETERMINERS: [&str; 6] = ["a", "an", "the", "any", "my", "our"];
/// Words that end a negated phrase.
const PHRASE_BOUNDARIES: [&str; 8] = ["and", "but", "with", "in", "on", "at", "from", "near"];
/// Words that are dropped if the query has nothing else except a date, as in "my photos from 2019".
const FILLER_WORDS: [&str; 16] = [
    "show", "find", "me", "all", "of", "my", "our", "the", "taken", "photo", "photos", "picture", "pictures", "pics",
    "image", "images",
];

/// A word or a quoted phrase as it was typed.
#[derive(Debug, Clone, Copy)]
struct Word<'a> {
    text: &'a str,
    is_quoted: bool,
    is_excluded: bool,
}

impl Word<'_> {
    /// Returns the word in lowercase without trailing punctuation. Returns an empty string for a quoted or excluded
    /// word, so that it is never recognized as a date or a negation.
    fn normalize(self) -> String {
        if self.is_quoted || self.is_excluded {
            String::new()
        } else {
            self.text.trim_end_matches([',', '.', ';', '!', '?']).to_lowercase()
        }
    }

    fn is_one_of(self, words: &[&str]) -> bool {
        words.contains(&self.normalize().as_str())
    }
}

/// A negation in a keyword query. It covers only one word, because the end of a negated phrase is uncertain.
#[derive(Debug)]
pub(super) struct Negation {
    /// The negated word, such as `hat`.
    pub(super) word: String,
    /// The negation as a quoted phrase, such as `"without a hat"`.
    pub(super) phrase: String,
    /// The query text with `phrase` in place of the negation, so that the negated word alone does not match.
    pub(super) keywords: String,
}

impl Negation {
    /// Finds the first negation in `text`.
    pub(super) fn find(text: &str) -> Option<Self> {
        let words = split_words(text);
        let start = negation_position(&words)?;
        let is_content_word = |word: Word| !word.is_one_of(&DETERMINERS) && !word.is_one_of(&PHRASE_BOUNDARIES);
        let end = (start + 1..words.len()).find(|index| is_content_word(words[*index]))?;

        let negated_text = parse_clauses(words[end].text).first()?.text;
        let phrase = format!("\"{} {negated_text}\"", join_words(&words[start..end]));
        let keywords = format!(
            "{} {phrase} {}",
            join_words(&words[..start]),
            join_words(&words[end + 1..])
        );
        Some(Self {
            word: words[end].text.to_owned(),
            phrase,
            keywords,
        })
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

/// Returns a date without its preposition, as the text of a `has words` condition.
///
/// A date with several numbers must match as a phrase, so that "3 July 2019" does not match "14 July 2019 (3)".
pub(super) fn date_keywords(date: &str) -> String {
    let split_at_preposition = date
        .split_once(' ')
        .filter(|(first, _)| NEUTRAL_PREPOSITIONS.contains(&first.to_lowercase().as_str()));
    let date = split_at_preposition.map_or(date, |(_, rest)| rest);

    let number_count = date
        .split(' ')
        .filter(|word| word.starts_with(char::is_numeric))
        .count();
    if number_count > 1 {
        format!("\"{date}\"")
    } else {
        date.to_owned()
    }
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
        .all(|word| word.is_excluded || word.is_one_of(&FILLER_WORDS))
    {
        words.retain(|word| word.is_excluded);
    }
    ParsedQuery {
        date,
        filter,
        text: join_words(&words),
        negated: negated_phrase(&words),
    }
}

fn split_words(text: &str) -> Vec<Word<'_>> {
    let to_word = |clause: Clause| Word {
        text: &text[clause.span],
        is_quoted: clause.is_quoted,
        is_excluded: clause.is_excluded,
    };
    parse_clauses(text).into_iter().map(to_word).collect()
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

/// Returns the index of the first negation that is followed by a word. The "No" in "Chanel No 5" is not a negation.
fn negation_position(words: &[Word<'_>]) -> Option<usize> {
    words.windows(2).position(|pair| {
        pair[0].is_one_of(&NEGATIONS) && !pair[1].is_excluded && pair[1].text.contains(char::is_alphabetic)
    })
}

/// Returns the phrase that follows the first negation, or an empty string if there is none.
fn negated_phrase(words: &[Word<'_>]) -> String {
    let rest = negation_position(words).map_or(&[][..], |index| &words[index + 1..]);
    let starts_next_phrase = |index: &usize| {
        let word = rest[*index];
        word.is_excluded || word.is_one_of(&PHRASE_BOUNDARIES) || rest[index - 1].text.ends_with([',', ';'])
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
            ("Chanel No. 5", ["", "", ""]),
            ("show me photos from 2019 -scan", ["from 2019", "-scan", ""]),
            (
                "dog 2019 - 2021 -\"May 2020\"",
                ["2019 - 2021", "dog -\"May 2020\"", ""],
            ),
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
    fn a_date_with_several_numbers_becomes_a_phrase() {
        assert_eq!(date_keywords("in July 2019"), "July 2019");
        assert_eq!(date_keywords("on 3 July 2019"), "\"3 July 2019\"");
    }

    #[test]
    fn a_negated_word_is_a_keyword_only_together_with_its_negation() {
        for (text, word, keywords) in [
            ("man without a hat outside", "hat", "man \"without a hat\" outside"),
            ("no show socks", "show", "\"no show\" socks"),
            (
                "shirt not from \"Acme Inc\"",
                "\"Acme Inc\"",
                "shirt \"not from Acme Inc\"",
            ),
        ] {
            let negation = Negation::find(text).unwrap();
            assert_eq!([negation.word.as_str(), negation.keywords.trim()], [word, keywords]);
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
