//! The inverted indexes of one attribute's strings, and of the words in them.
//!
//! A *row* is the dense number that identifies a record within the attribute index.

use std::borrow::Cow;

use omma_cluster::attribute_order::Direction;
use omma_common::attribute_keys::{StringDigest, string_digest, string_values};
use omma_common::limits::MAX_PREFIX_BYTES;
use omma_proto::v1::AttributeValue;
use omma_text::Document;

use super::cost::Estimate;
use super::dictionary::{Dictionary, Rows};
use super::ids::first_segment;
use super::keywords::WordIndex;
use super::leading_members::LeadingMembers;

/// The term dictionaries of one attribute.
#[derive(Clone, Default)]
pub(super) struct TextIndex {
    /// Whole strings, including the items of lists, indexed by their [`dictionary_key`].
    pub(super) strings: Dictionary,
    leading: LeadingMembers,
    /// The tokens of those strings, for keyword search.
    pub(super) words: WordIndex,
}

/// Returns the dictionary key of a string: the string itself if it is short, and otherwise its prefix and its digest.
fn dictionary_key(text: &str) -> Cow<'_, [u8]> {
    let bytes = text.as_bytes();
    if bytes.len() > MAX_PREFIX_BYTES {
        let prefix = &bytes[..MAX_PREFIX_BYTES];
        [prefix, &string_digest(text)].concat().into()
    } else {
        bytes.into()
    }
}

/// Returns the digest of the string with this [`dictionary_key`].
pub(super) fn digest_from_key(key: &[u8]) -> StringDigest {
    match key.last_chunk() {
        // The key of a long string ends with the digest.
        Some(digest) if key.len() > MAX_PREFIX_BYTES => *digest,
        // The key of a short string is the string itself.
        _ => string_digest(&String::from_utf8_lossy(key)),
    }
}

impl TextIndex {
    pub(super) fn insert(&mut self, row: u32, value: &AttributeValue) {
        let texts = string_values(value);
        let keys: Vec<_> = texts.iter().map(|text| dictionary_key(text)).collect();
        for key in &keys {
            self.strings.insert(key, row);
        }
        self.leading.insert(row, &keys);
        self.words.insert(row, &Document::new(texts));
    }

    pub(super) fn remove(&mut self, row: u32, value: &AttributeValue) {
        let texts = string_values(value);
        let keys: Vec<_> = texts.iter().map(|text| dictionary_key(text)).collect();
        for key in &keys {
            self.strings.remove(key, row);
        }
        self.leading.remove(row, &keys);
        self.words.remove(row, &Document::new(texts));
    }

    /// Indexes the words and the [`first_segment`] of an image ID. Whole IDs are stored separately.
    pub(super) fn insert_id(&mut self, row: u32, id: &str) {
        if let Some(segment) = first_segment(id) {
            self.strings.insert(&dictionary_key(segment), row);
        }
        self.words.insert(row, &Document::new(&[id]));
    }

    /// Returns the rows that have the string `text`.
    pub(super) fn posting(&self, text: &str) -> Option<Rows<'_>> {
        self.strings.get(&dictionary_key(text))
    }

    /// Iterates over the rows of each string that begins with `prefix`, which must not exceed [`MAX_PREFIX_BYTES`].
    pub(super) fn postings_with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = Rows<'a>> {
        self.strings.rows_with_prefix(prefix.as_bytes())
    }

    /// Estimates the union of [`Self::postings_with_prefix`].
    pub(super) fn estimate_prefix(&self, prefix: &str) -> Estimate {
        let compare = |key: &[u8]| key[..key.len().min(prefix.len())].cmp(prefix.as_bytes());
        self.strings.extent(compare).estimate()
    }

    /// Returns the strings by which the rows are sorted. See [`LeadingMembers::get`].
    pub(super) fn leading_strings(&self, direction: Direction) -> &Dictionary {
        self.leading.get(&self.strings, direction)
    }

    /// Replaces each row with `new_row(row)`, or drops it if that is `None`. The mapping must preserve the row order.
    pub(super) fn map_rows(&mut self, new_row: impl Fn(u32) -> Option<u32>) {
        self.strings.map_rows(&new_row);
        self.leading = LeadingMembers::default();
        self.words.map_rows(new_row);
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.strings.memory_bytes() + self.leading.memory_bytes() + self.words.memory_bytes()
    }
}
