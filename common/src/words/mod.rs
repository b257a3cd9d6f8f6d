//! Tokenization, matching and scoring for keyword search.
//!
//! `split` tokenizes text, `matching` compares two words, and `score` scores a match. A score depends only on the query
//! and the image's own text, so it is the same on every replica and in every shard group.

mod matching;
pub mod score;
mod split;

use omma_proto::v1::AttributeValue;
use omma_proto::v1::attribute_value::Kind;

pub use self::matching::{add_compounds, is_one_edit_apart, is_prefix, match_word, may_be_mistyped, singular};
pub use self::split::{MAX_WORD_BYTES, is_unspaced, tokenize_document, tokenize_query};

/// The pseudo attribute name that refers to the image ID.
// RENAME: ID_ATTRIBUTE
pub const ID: &str = "";
/// The attribute with the folder of an image's file.
const FOLDER: &str = "folder";
/// The attributes that keyword search always covers.
pub const DEFAULT_ATTRIBUTES: [&str; 6] = [ID, FOLDER, "title", "caption", "keywords", crate::file_attributes::TEXT];

/// Returns the strings of a string or list value, and none for other types.
// RENAME: string_values
pub fn strings(value: &AttributeValue) -> &[String] {
    match &value.kind {
        Some(Kind::StringValue(text)) => std::slice::from_ref(text),
        Some(Kind::StringListValue(list)) => &list.values,
        _ => &[],
    }
}

/// Parses a query word as an integer, so that it can match integer attributes such as product numbers.
// RENAME: parse_integer
pub fn integer(word: &str) -> Option<i64> {
    word.parse().ok()
}

/// Whether `texts` together contain all words of `query`. Returns `false` if `query` has no words.
// RENAME: contains_all_words
pub fn has_all<'a>(texts: impl Iterator<Item = &'a str>, query: &str) -> bool {
    let mut missing_words = tokenize_query(query);
    let has_words = !missing_words.is_empty();
    for text in texts {
        tokenize_document(text, |word| missing_words.retain(|missing| missing != word));
    }
    has_words && missing_words.is_empty()
}
