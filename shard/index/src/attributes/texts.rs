//! The inverted indexes of one attribute's strings, and of the words in them.
//!
//! A *row* is the dense number that identifies a record within the attribute index.

use std::borrow::Cow;

use omma_common::attribute_keys::{StringDigest, string_digest, string_values};
use omma_common::limits::MAX_PREFIX_BYTES;
use omma_proto::v1::AttributeValue;
use omma_text::Document;
use roaring::RoaringBitmap;

use super::dictionary::{Dictionary, union};
use super::ids::first_segment;
use super::keywords::WordIndex;

/// The term dictionaries of one attribute.
#[derive(Clone, Default)]
pub(super) struct TextIndex {
    /// Whole strings, including the items of lists, indexed by their [`dictionary_key`].
    pub(super) strings: Dictionary,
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
        for text in texts {
            self.strings.insert(&dictionary_key(text), row);
        }
        self.words.insert(row, &Document::new(texts));
    }

    pub(super) fn remove(&mut self, row: u32, value: &AttributeValue) {
        let texts = string_values(value);
        for text in texts {
            self.strings.remove(&dictionary_key(text), row);
        }
        self.words.remove(row, &Document::new(texts));
    }

    /// Indexes the words and the [`first_segment`] of an image ID. Whole IDs are stored separately.
    pub(super) fn insert_id(&mut self, row: u32, id: &str) {
        if let Some(segment) = first_segment(id) {
            self.strings.insert(&dictionary_key(segment), row);
        }
        self.words.insert(row, &Document::new(&[id]));
    }

    pub(super) fn rows_equal_to(&self, text: &str) -> RoaringBitmap {
        union(self.strings.get(&dictionary_key(text)))
    }

    /// Returns the rows with a string that begins with `text`, which must not exceed [`MAX_PREFIX_BYTES`].
    pub(super) fn rows_with_prefix(&self, text: &str) -> RoaringBitmap {
        union(self.strings.rows_with_prefix(text.as_bytes()))
    }

    /// Replaces each row with `new_row(row)`, or drops it if that is `None`. The mapping must preserve the row order.
    pub(super) fn map_rows(&mut self, new_row: impl Fn(u32) -> Option<u32>) {
        self.strings.map_rows(&new_row);
        self.words.map_rows(new_row);
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.strings.memory_bytes() + self.words.memory_bytes()
    }
}
