//! The words of texts, as the index keeps them and as queries ask for them. Pure.
//!
//! `split` makes words of a text, `fit` compares two, and `score` says what a match is worth. A score depends on nothing but the query
//! and the image's own texts, so it is the same on every replica, and in whichever shard group the image is.

mod fit;
pub mod score;
mod split;

use omma_proto::v1::AttributeValue;
use omma_proto::v1::attribute_value::Kind;

pub use self::fit::{add_compounds, fit, is_one_error, is_prefix, may_be_mistyped, singular};
pub use self::split::{MAX_WORD_BYTES, asked, is_unspaced, written};

/// Stands for an image's id among the names of attributes.
pub const ID: &str = "";
/// The attribute with the folder of an image's file.
const FOLDER: &str = "folder";
/// Where all searches look for their words.
pub const SEARCHED: [&str; 6] = [ID, FOLDER, "title", "caption", "keywords", crate::file_attributes::TEXT];

/// The strings of a value.
pub fn strings(value: &AttributeValue) -> &[String] {
    match &value.kind {
        Some(Kind::StringValue(text)) => std::slice::from_ref(text),
        Some(Kind::StringListValue(list)) => &list.values,
        _ => &[],
    }
}

/// The integer that this word of a query matches. Article numbers are often stored so.
pub fn integer(word: &str) -> Option<i64> {
    word.parse().ok()
}

/// Returns whether `texts` together have all words of `wanted`. Returns false if `wanted` has no words.
pub fn has_all<'a>(texts: impl Iterator<Item = &'a str>, wanted: &str) -> bool {
    let mut lacking = asked(wanted);
    let has_words = !lacking.is_empty();
    texts.for_each(|text| written(text, |word| lacking.retain(|missing| missing != word)));
    has_words && lacking.is_empty()
}
