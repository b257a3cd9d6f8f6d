//! Finds a day, a month, a year, or a span of these among words. Pure.

use std::ops::{Range, RangeInclusive};

use omma_common::file_attributes::TAKEN;
use omma_proto::attributes::parse_timestamp;

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
/// The words before a date that change nothing.
pub(super) const WITHIN: [&str; 6] = ["in", "on", "of", "from", "during", "between"];
/// Other numbers are no years of photos.
const YEARS: RangeInclusive<u32> = 1900..=2099;

/// The words that name a time, and what they mean.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Period {
    pub(super) place: Range<usize>,
    /// As a text.
    pub(super) filter: String,
}

/// The first and the last day of a date, as ISO 8601 writes them.
type Days = [String; 2];

impl Period {
    /// `words`: in lower case. `None` if they have no date, or several that are no span: a guess would hide pictures.
    pub(super) fn among(words: &[String]) -> Option<Self> {
        let dates = |from: usize| {
            (from..words.len()).find_map(|at| date(&words[at..]).map(|(length, days)| (at..at + length, days)))
        };
        let (mut place, [first, mut last]) = dates(0)?;
        let before = |place: &Range<usize>| place.start.checked_sub(1).map_or("", |at| words[at].as_str());
        if let Some((next, [_, end])) = dates(place.end) {
            let joint = before(&next);
            let is_joined =
                ["to", "-", "–", "until"].contains(&joint) || (joint == "and" && before(&place) == "between");
            if !is_joined || next.start != place.end + 1 || end < first || dates(next.end).is_some() {
                return None;
            }
            (place.end, last) = (next.end, end);
        }
        let (filter, has_preposition) = match before(&place) {
            "before" => (format!("{TAKEN} < {first}"), true),
            "until" => (format!("{TAKEN} <= {last}"), true),
            "since" => (format!("{TAKEN} >= {first}"), true),
            "after" => (format!("{TAKEN} > {last}"), true),
            "not" | "except" | "without" => return None,
            word => (
                format!("{TAKEN} >= {first} and {TAKEN} <= {last}"),
                WITHIN.contains(&word),
            ),
        };
        place.start -= usize::from(has_preposition);
        (!["not", "except"].contains(&before(&place))).then_some(Self { place, filter })
    }
}

/// The date with which `words` begin, after the number of its words.
fn date(words: &[String]) -> Option<(usize, Days)> {
    let word = |at: usize| words.get(at).map_or("", String::as_str);
    let in_three = |month_at, day_at| days(year(word(2))?, Some(month(word(month_at))?), Some(day(word(day_at))?));
    let in_two = || days(year(word(1))?, Some(month(word(0))?), None);
    let three = in_three(1, 0).or_else(|| in_three(0, 1)).map(|days| (3, days));
    three
        .or_else(|| Some((2, in_two()?)))
        .or_else(|| Some((1, in_numbers(word(0))?)))
}

/// "2019", "2019-07", "2019-07-14" or "2019-2021".
fn in_numbers(word: &str) -> Option<Days> {
    let two_digits = |part: &str| part.parse().ok().filter(|_| part.len() == 2);
    match word.split(['-', '–']).collect::<Vec<_>>()[..] {
        [one] => days(year(one)?, None, None),
        [one, other] if year(other).is_some() => {
            let ([first, _], [_, last]) = (days(year(one)?, None, None)?, days(year(other)?, None, None)?);
            (first < last).then_some([first, last])
        }
        [one, month] => days(year(one)?, Some(two_digits(month)?), None),
        [one, month, day] => days(year(one)?, Some(two_digits(month)?), Some(two_digits(day)?)),
        _ => None,
    }
}

fn year(word: &str) -> Option<u32> {
    word.parse().ok().filter(|year| YEARS.contains(year) && word.len() == 4)
}

/// A whole name, or its first three or four letters.
fn month(word: &str) -> Option<u32> {
    let is_it = |name: &&str| *name == word || ((3..=4).contains(&word.len()) && name.starts_with(word));
    MONTHS.iter().position(is_it).map(|at| at as u32 + 1)
}

fn day(word: &str) -> Option<u32> {
    ["st", "nd", "rd", "th"]
        .iter()
        .find_map(|end| word.strip_suffix(end))
        .unwrap_or(word)
        .parse()
        .ok()
}

/// `None` if there is no such month or day.
fn days(year: u32, month: Option<u32>, day: Option<u32>) -> Option<Days> {
    let text = |month: u32, day: u32| {
        Some(format!("{year}-{month:02}-{day:02}")).filter(|text| parse_timestamp(text).is_some())
    };
    let last = day
        .map_or(28..=31, |day| day..=day)
        .rev()
        .find_map(|day| text(month.unwrap_or(12), day));
    Some([text(month.unwrap_or(1), day.unwrap_or(1))?, last?])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filter(text: &str) -> Option<String> {
        let words: Vec<_> = text.split(' ').map(str::to_owned).collect();
        Period::among(&words).map(|period| period.filter.replace("taken ", "").replace(" and", ""))
    }

    #[test]
    fn dates_and_spans_have_their_first_and_last_days() {
        for (text, expected) in [
            ("dog 2019", ">= 2019-01-01 <= 2019-12-31"),
            ("feb 2020", ">= 2020-02-01 <= 2020-02-29"),
            ("2021-02", ">= 2021-02-01 <= 2021-02-28"),
            ("14 july 2019", ">= 2019-07-14 <= 2019-07-14"),
            ("july 14th 2019", ">= 2019-07-14 <= 2019-07-14"),
            ("2019-2021", ">= 2019-01-01 <= 2021-12-31"),
            ("from may 2019 to 2020-01-05", ">= 2019-05-01 <= 2020-01-05"),
            ("between 2018 and 2019", ">= 2018-01-01 <= 2019-12-31"),
            ("before 2019", "< 2019-01-01"),
            ("after sept 2019", "> 2019-09-30"),
        ] {
            assert_eq!(filter(text).as_deref(), Some(expected), "{text}");
        }
    }

    #[test]
    fn what_is_doubtful_is_no_date() {
        for text in [
            "may",
            "1002",
            "img_2019",
            "+2019",
            "2019-13",
            "2019-02-30",
            "2019 and 2021",
            "2021 to 2019",
            "not 2019",
            "not in 2019",
        ] {
            assert_eq!(filter(text), None, "{text}");
        }
    }
}
