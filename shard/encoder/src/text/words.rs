//! Embeds texts for the built-in model, which has no text tower (`tower`).
//!
//! The original model ended in a classifier, with a direction in the space of the embeddings for each class. A table
//! beside the model maps words to these directions, and a text is the sum of its words. So this finds things by name,
//! not actions: word order and grammar have no effect.

mod table;

use std::sync::{Arc, LazyLock};

use icu_normalizer::DecomposingNormalizerBorrowed;
use omma_common::error::{ApiError, Reason};
use omma_common::vector;

use crate::model::projection::Projection;
use crate::picture::named_colors;
use table::{Table, WordVector};

/// Longest text, in bytes.
pub const MAX_TEXT_BYTES: usize = 1000;

const BUILT_IN: &[u8] = include_bytes!("../../models/efficientnet-lite0/words.bin");

/// The embedding of a text.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct TextEmbedding {
    /// Unit vector in the space of the pictures' embeddings. `None` if the text names no known thing.
    pub embedding: Option<Vec<f32>>,
    /// Words that the model does not know, in lower case and in the text's order. They have no effect.
    pub unknown: Vec<String>,
    /// Colors that the text asks for; they are not part of the embedding. Each has several names, any of which
    /// matches.
    pub colors: Vec<&'static [&'static str]>,
}

/// The text has no words, or only such as "the".
pub(crate) fn nothing() -> ApiError {
    ApiError::new(
        Reason::InvalidArgument,
        "the text names nothing that a picture could show",
    )
}

/// Those of the [`omma_common::words::asked`] of a text that are everyday English, whatever the model: the table has them.
pub fn common_words(text: &str) -> Vec<String> {
    static ALL: LazyLock<Option<Words>> = LazyLock::new(|| Words::built_in(None));
    let is_common = |word: &String| {
        let word = std::slice::from_ref(word);
        named_colors::requested(word, |_| false).is_some() || ALL.iter().any(|all| all.longest_phrase(word).is_some())
    };
    omma_common::words::asked(text).into_iter().filter(is_common).collect()
}

/// The words that a model knows.
pub(crate) struct Words {
    table: Table,
    /// Projection to fewer dimensions, if the model has one.
    projection: Option<Arc<Projection>>,
}

impl Words {
    /// The words of the built-in model. `None` if the table is damaged, which a test rules out.
    pub(crate) fn built_in(projection: Option<Arc<Projection>>) -> Option<Self> {
        Table::read(BUILT_IN).map(|table| Self { table, projection })
    }

    /// Embeds `text` as the sum of its words' meanings, each weighted by its confidence.
    pub(crate) fn embed(&self, text: &str) -> Result<TextEmbedding, ApiError> {
        let words = split(text);
        let mut embedding = vec![0.0; self.table.dimension];
        let mut unknown = Vec::new();
        let mut colors = Vec::new();
        let is_thing = |word: &str| {
            self.longest_phrase(&[word.to_owned()])
                .is_some_and(|(_, meaning)| !meaning.parts.is_empty())
        };
        let mut rest = words.as_slice();
        while let [first, others @ ..] = rest {
            let phrase = self.longest_phrase(rest);
            // "Red panda" is a thing and asks for no color.
            let in_phrase = |length: usize| phrase.is_some_and(|(longer, _)| longer > length);
            if let Some((names, length)) =
                named_colors::requested(rest, is_thing).filter(|(_, length)| !in_phrase(*length))
            {
                colors.push(names);
                rest = &rest[length..];
            } else if let Some((length, meaning)) = phrase {
                self.table.add(meaning, &mut embedding);
                rest = &rest[length..];
            } else {
                unknown.push(first.clone());
                rest = others;
            }
        }
        let names_things = embedding.iter().any(|x| *x != 0.0);
        if !names_things && colors.is_empty() && unknown.is_empty() {
            return Err(nothing());
        }
        if let Some(projection) = &self.projection {
            embedding = projection.apply(&embedding);
        }
        let dimension = embedding.len();
        let embedding = (names_things && vector::normalise(&mut embedding, dimension).is_ok()).then_some(embedding);
        Ok(TextEmbedding {
            embedding,
            unknown,
            colors,
        })
    }

    /// The longest known phrase at the start of `words`: its number of words, and its meaning.
    fn longest_phrase(&self, words: &[String]) -> Option<(usize, WordVector)> {
        (1..=self.table.longest.min(words.len())).rev().find_map(|length| {
            let phrase = without_accents(&words[..length].join(" "));
            let known = |phrase: &str| self.table.meanings.get(phrase).copied();
            Some((
                length,
                known(&phrase).or_else(|| singulars(&phrase).find_map(|one| known(&one)))?,
            ))
        })
    }
}

/// Splits `text` into words as in the table: in lower case, without "'s" and apostrophes.
fn split(text: &str) -> Vec<String> {
    let lower = text.to_lowercase().replace('’', "'");
    let words = lower.split(|c: char| !c.is_alphanumeric() && !is_accent(c) && c != '\'');
    let words = words.map(|word| word.trim_matches('\''));
    let bare = words.map(|word| word.strip_suffix("'s").unwrap_or(word).replace('\'', ""));
    bare.filter(|word| !word.is_empty()).collect()
}

/// Removes accents, which the table does not have: "cafe" for "café".
fn without_accents(phrase: &str) -> String {
    DecomposingNormalizerBorrowed::new_nfd()
        .normalize(phrase)
        .chars()
        .filter(|c| !is_accent(*c))
        .collect()
}

/// Whether `c` is a combining accent.
fn is_accent(c: char) -> bool {
    matches!(c, '\u{300}'..='\u{36f}')
}

/// Possible singulars of `phrase`, by English rules; the table has the exceptions.
fn singulars(phrase: &str) -> impl Iterator<Item = String> {
    const ENDINGS: [(&str, &str); 5] = [("s", ""), ("ies", "y"), ("ves", "f"), ("ves", "fe"), ("es", "")];
    let plural = phrase.ends_with('s') && !phrase.ends_with("ss");
    let endings = ENDINGS.into_iter().filter(move |_| plural);
    endings.filter_map(|(many, one)| phrase.strip_suffix(many).map(|stem| format!("{stem}{one}")))
}

#[cfg(test)]
mod tests;
