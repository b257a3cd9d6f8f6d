//! Tokenization, matching and scoring for keyword search.
//!
//! `split` tokenizes text, `matching` compares two words, and `score` scores a match. A score depends only on the query
//! and the image's own text, so it is the same on every replica and in every shard group.

mod matching;
pub mod score;
mod split;

use omma_proto::v1::AttributeValue;
use omma_proto::v1::attribute_value::Kind;

pub use self::matching::{add_compounds, allows_prefix_match, allows_typo, is_one_edit_apart, match_word, singular};
pub use self::split::{MAX_WORD_BYTES, is_unspaced_script, tokenize_document, tokenize_query};

/// The pseudo attribute name that refers to the image ID.
pub const ID_ATTRIBUTE: &str = "";
/// The attribute with the folder of an image's file.
const FOLDER: &str = "folder";
/// The attributes that keyword search always covers.
pub const DEFAULT_ATTRIBUTES: [&str; 6] = [
    ID_ATTRIBUTE,
    FOLDER,
    "title",
    "caption",
    "keywords",
    crate::file_attributes::PAGE_TEXT,
];

/// Returns the strings of a string or list value, and none for other types.
pub fn string_values(value: &AttributeValue) -> &[String] {
    match &value.kind {
        Some(Kind::StringValue(text)) => std::slice::from_ref(text),
        Some(Kind::StringListValue(list)) => &list.values,
        _ => &[],
    }
}

/// Parses a query word as an integer, so that it can match integer attributes such as product numbers.
pub fn parse_integer(word: &str) -> Option<i64> {
    word.parse().ok()
}

/// Whether `texts` together contain all words of `query`. Returns `false` if `query` has no words.
pub fn contains_all_words<'a>(texts: impl Iterator<Item = &'a str>, query: &str) -> bool {
    let mut missing_words = tokenize_query(query);
    let has_words = !missing_words.is_empty();
    for text in texts {
        tokenize_document(text, |word| missing_words.retain(|missing| missing != word));
    }
    has_words && missing_words.is_empty()
}
