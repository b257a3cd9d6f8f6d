//! What it is worth that the texts of an image have words of a query, and which words these are.
//!
//! Each word of the query has a weight. An image gets a share of that for its best match, and its score is the square of its share of
//! all weights: one word of a long sentence says next to nothing. docs/internals/quality.md has the measurements.

use std::cmp::Reverse;

use omma_proto::internal::v1::{Word, Words};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, TextMatch, TextMatchKind};

use super::split::split_into_parts;
use super::{FOLDER, ID_ATTRIBUTE, is_unspaced_script, match_word, parse_integer, string_values, tokenize_document};
use crate::file_attributes::Attributes;

/// The share of a perfect match.
const FULL: u32 = 20;
/// Scores have so many steps.
const STEPS: u32 = 32;
/// Images with fewer steps do not match.
const LEAST_STEPS: u32 = 4;
/// A string of more bytes has everyday words by chance.
const LONG_BYTES: usize = 256;
/// Most words of a [`TextMatch`], and most bytes of each.
const MOST_SHOWN: (usize, usize) = (8, 128);

/// Whether all values of an attribute have everyday words by chance.
pub fn is_path_attribute(attribute: &str) -> bool {
    [ID_ATTRIBUTE, FOLDER].contains(&attribute)
}

/// Whether this value has.
pub fn has_long_text(value: &AttributeValue) -> bool {
    string_values(value).iter().any(|text| text.len() > LONG_BYTES)
}

/// Stands in for the rarity of a word, which would differ between shard groups, and change with each write.
fn weight(word: &Word) -> u32 {
    let length = word.text.chars().count() as u32;
    let first = word.text.chars().next().unwrap_or_default();
    match length {
        _ if is_unspaced_script(first) => 4,
        1 => 1,
        2 if first.is_numeric() => 4,
        _ if first.is_numeric() => 12,
        _ => (length - 1).min(5) * if word.is_common { 1 } else { 2 },
    }
}

/// What a match of one word brings. `is_casual`: it is in a path, or in a long text.
pub fn match_points(word: &Word, fit: TextMatchKind, is_casual: bool) -> u32 {
    let share = match (fit, word.is_common, is_casual) {
        (TextMatchKind::Exact, _, false) => FULL,
        (TextMatchKind::Exact, false, true) => 19,
        (TextMatchKind::Exact, true, true) => 13,
        (TextMatchKind::Prefix, false, _) => 16,
        (TextMatchKind::Prefix, true, false) => 11,
        (TextMatchKind::Prefix, true, true) => 8,
        (TextMatchKind::Typo, ..) => 14,
        (TextMatchKind::Unspecified, ..) => 0,
    };
    share * weight(word)
}

/// The points of an image that has all `words` perfectly.
pub fn max_points(words: &[Word]) -> u32 {
    FULL * words.iter().map(weight).sum::<u32>()
}

/// The score of an image with so many of the `most` points: more than 0, up to 1. `None` if they are too few.
pub fn points_to_score(points: u32, most: u32) -> Option<f32> {
    let steps = (u64::from(STEPS) * u64::from(points).pow(2)).checked_div(u64::from(most).pow(2))?;
    (steps >= u64::from(LEAST_STEPS)).then_some(steps as f32 / STEPS as f32)
}

/// For each of the `words`, its best fit in a value, and the part that has it. Of equal parts, that with the most of the words wins.
fn best_parts<'a>(words: &'a [Word], value: &'a AttributeValue) -> Vec<Option<(TextMatchKind, &'a str)>> {
    if let Some(Kind::IntegerValue(own)) = value.kind {
        let equal = |asked: &'a Word| {
            (parse_integer(&asked.text) == Some(own)).then_some((TextMatchKind::Exact, asked.text.as_str()))
        };
        return words.iter().map(equal).collect();
    }
    let mut best = vec![None; words.len()];
    let mut fitting = Vec::new();
    for part in string_values(value).iter().flat_map(|text| split_into_parts(text)) {
        tokenize_document(part, |word| {
            fitting.extend(
                words
                    .iter()
                    .enumerate()
                    .filter_map(|(at, asked)| Some((at, match_word(asked, word)?))),
            )
        });
        let count = Reverse(fitting.len());
        for (at, fit) in fitting.drain(..) {
            if best[at].is_none_or(|(known, _)| (fit, count) < known) {
                best[at] = Some(((fit, count), part));
            }
        }
    }
    best.into_iter()
        .map(|found| found.map(|((fit, _), part)| (fit, part)))
        .collect()
}

/// The score of an image, and where it matches. This defines what the index must find.
pub fn score_image(query: &Words, id: &str, attributes: &Attributes) -> Option<(f32, Vec<TextMatch>)> {
    let id = omma_proto::attributes::string(id);
    let mut best = vec![0; query.words.len()];
    let mut matches = Vec::new();
    for name in &query.attributes {
        let Some(value) = (if name == ID_ATTRIBUTE {
            Some(&id)
        } else {
            attributes.get(name)
        }) else {
            continue;
        };
        let is_casual = is_path_attribute(name) || has_long_text(value);
        let mut own = TextMatch {
            attribute: if name == ID_ATTRIBUTE { "id" } else { name }.to_owned(),
            ..TextMatch::default()
        };
        for ((asked, best), found) in query.words.iter().zip(&mut best).zip(best_parts(&query.words, value)) {
            let Some((fit, part)) = found else { continue };
            *best = match_points(asked, fit, is_casual).max(*best);
            own.kind = own.kind.max(fit.into());
            // A hyphenated word is reported as it is written: one piece for each line.
            for piece in part.lines() {
                let piece = piece[..piece.floor_char_boundary(MOST_SHOWN.1)].to_owned();
                if !own.words.contains(&piece) && own.words.len() < MOST_SHOWN.0 {
                    own.words.push(piece);
                }
            }
        }
        // An id usually has its folder.
        let is_known = |known: &TextMatch| name == FOLDER && own.words.iter().all(|word| known.words.contains(word));
        if !own.words.is_empty() && !matches.iter().any(is_known) {
            matches.push(own);
        }
    }
    Some((points_to_score(best.iter().sum(), max_points(&query.words))?, matches))
}

#[cfg(test)]
mod tests {
    use omma_proto::attributes::{string, strings};

    use super::*;
    use crate::words::{DEFAULT_ATTRIBUTES, add_compounds, tokenize_query};

    fn of(text: &str) -> Option<(f32, Vec<TextMatch>)> {
        const COMMON: [&str; 8] = ["a", "dog", "on", "the", "beach", "asleep", "sofa", "sun"];
        let word = |text: String| Word {
            is_common: COMMON.contains(&text.as_str()),
            text,
            ..Word::default()
        };
        let mut query = Words {
            words: tokenize_query(text).into_iter().map(word).collect(),
            attributes: DEFAULT_ATTRIBUTES.map(Into::into).into(),
        };
        add_compounds(&mut query.words);
        let attributes = [
            ("keywords", strings(["Félix", "sunset"])),
            ("folder", string("2019/Oberdorf")),
            ("brand", string("Acme")),
        ];
        score_image(
            &query,
            "2019/Oberdorf/dog_0417.jpg",
            &attributes.map(|(name, value)| (name.to_owned(), value)).into(),
        )
    }

    #[test]
    fn better_matches_score_higher() {
        let scores = ["felix", "dog_0417", "feli", "felxi", "dog", "sun"].map(|text| of(text).unwrap().0);
        assert!(scores[0] == 1.0 && scores.is_sorted_by(|a, b| a > b), "{scores:?}");
        assert!(of("felix on the beach").unwrap().0 < of("dog").unwrap().0);
        assert_eq!(of("sun set").unwrap().0, 1.0);
        assert_eq!([of("a dog asleep on the sofa"), of("acme"), of("")], [None, None, None]);
    }

    #[test]
    fn a_match_says_what_is_written() {
        let shown = |one: TextMatch| format!("{} {} {:?}", one.attribute, one.words.join("+"), one.kind());
        let matches = Vec::from_iter(of("oberdorf 0417 felxi").unwrap().1.into_iter().map(shown));
        assert_eq!(matches, ["id Oberdorf+dog_0417.jpg Exact", "keywords Félix Typo"]);
        let words = Vec::from_iter(tokenize_query("47.11").into_iter().map(|text| Word {
            text,
            ..Word::default()
        }));
        assert_eq!(
            best_parts(&words, &string("11.20 47.11")),
            [Some((TextMatchKind::Exact, "47.11")); 3]
        );
    }
}
