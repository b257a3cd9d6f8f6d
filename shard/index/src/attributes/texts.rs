//! The inverted indexes of one attribute's strings, and of the words in them.
//!
//! A *row* is the dense number that identifies a record within the attribute index.

use std::borrow::Cow;

use omma_common::attribute_keys::{StringDigest, string_digest};
use omma_common::limits::MAX_PREFIX_BYTES;
use omma_common::words::{self, score};
use omma_proto::internal::v1::Word;
use omma_proto::v1::{AttributeValue, TextMatchKind};
use roaring::RoaringBitmap;

use super::dictionary::{Dictionary, Rows, union};

/// A reserved entry of the word dictionary, which lists the rows whose text is long. Keyword matches in long text score
/// lower.
const LONG_TEXT_KEY: &[u8] = b"";
/// The first character of the CJK blocks in Unicode.
const FIRST_CJK_CHARACTER: &str = "\u{2e80}";

/// The term dictionaries of one attribute.
#[derive(Clone, Default)]
pub(super) struct TextIndex {
    /// Whole strings, including the items of lists, indexed by their [`dictionary_key`].
    pub(super) strings: Dictionary,
    /// The tokens of those strings, for keyword search.
    pub(super) words: Dictionary,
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
        self.for_each_key(value, |dictionary, key| dictionary.insert(key, row));
    }

    pub(super) fn remove(&mut self, row: u32, value: &AttributeValue) {
        self.for_each_key(value, |dictionary, key| dictionary.remove(key, row));
    }

    /// Indexes only the words of an image ID, because whole IDs are stored separately.
    pub(super) fn insert_id(&mut self, row: u32, id: &str) {
        words::tokenize_document(id, |word| self.words.insert(word.as_bytes(), row));
    }

    /// Calls `update` with each key under which `value` is indexed, and the dictionary for that key.
    fn for_each_key(&mut self, value: &AttributeValue, update: impl Fn(&mut Dictionary, &[u8])) {
        for text in words::string_values(value) {
            update(&mut self.strings, &dictionary_key(text));
            words::tokenize_document(text, |word| update(&mut self.words, word.as_bytes()));
        }
        if score::has_long_text(value) {
            update(&mut self.words, LONG_TEXT_KEY);
        }
    }

    pub(super) fn rows_equal_to(&self, text: &str) -> RoaringBitmap {
        union(self.strings.get(&dictionary_key(text)))
    }

    /// Returns the rows with a string that begins with `text`, which must not exceed [`MAX_PREFIX_BYTES`].
    pub(super) fn rows_with_prefix(&self, text: &str) -> RoaringBitmap {
        union(self.strings.rows_with_prefix(text.as_bytes()))
    }

    /// Returns the rows that contain every word of `text`.
    pub(super) fn rows_with_all_words(&self, text: &str) -> RoaringBitmap {
        let rows_with_word = |word: &String| union(self.words.get(word.as_bytes()));
        words::tokenize_query(text)
            .iter()
            .map(rows_with_word)
            .reduce(|intersection, rows| intersection & rows)
            .unwrap_or_default()
    }

    /// Returns the rows whose values satisfy [`score::has_long_text`].
    pub(super) fn long_text_rows(&self) -> RoaringBitmap {
        union(self.words.get(LONG_TEXT_KEY))
    }

    /// Returns the rows that match the query word exactly, by prefix, and with a typo. The sets may overlap: for
    /// example, an exact match can also be a prefix match.
    ///
    /// The word's `compounds`, its concatenations with an adjacent query word, count as exact matches. Its singular
    /// form counts as a prefix match.
    pub(super) fn matching_rows(&self, query: &Word) -> [(TextMatchKind, RoaringBitmap); 3] {
        let text = &query.text;
        let rows_with_word = |word: &str| self.words.get(word.as_bytes());
        let prefix_matches = words::allows_prefix_match(query).then(|| self.words.rows_with_prefix(text.as_bytes()));
        let singular = words::singular(query).and_then(rows_with_word);
        let typo_matches = words::allows_typo(query).then(|| self.within_one_edit(text));
        [
            (
                TextMatchKind::Exact,
                union(
                    query
                        .compounds
                        .iter()
                        .chain([text])
                        .filter_map(|word| rows_with_word(word)),
                ),
            ),
            (
                TextMatchKind::Prefix,
                union(prefix_matches.into_iter().flatten().chain(singular)),
            ),
            (TextMatchKind::Typo, union(typo_matches.into_iter().flatten())),
        ]
    }

    /// Returns the rows of the words that are one edit away from `word`.
    ///
    /// At each position, this tries a deletion, a transposition, substitutions and insertions. It substitutes or
    /// inserts only characters that continue some word in the dictionary.
    fn within_one_edit(&self, word: &str) -> Vec<Rows<'_>> {
        let mut matches = Vec::new();
        let mut look_up = |parts: &[&str]| matches.extend(self.words.get(parts.concat().as_bytes()));
        for offset in word.char_indices().map(|(offset, _)| offset).chain([word.len()]) {
            let (before, suffix) = word.split_at(offset);
            let (current, after) = split_first_char(suffix);
            let (next, rest) = split_first_char(after);
            look_up(&[before, after]); // Deletion
            look_up(&[before, next, current, rest]); // Transposition
            for new_char in self.characters_after(before) {
                look_up(&[before, new_char, after]); // Substitution
                look_up(&[before, new_char, suffix]); // Insertion
            }
        }
        matches
    }

    /// Returns the characters that follow `prefix` in some word. CJK characters are excluded, because there are
    /// thousands.
    fn characters_after<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a str> {
        // Start just after the word that equals `prefix`.
        let mut seek_key = [prefix.as_bytes(), &[0]].concat();
        std::iter::from_fn(move || {
            let (key, _) = self.words.iter_from(&seek_key).next()?;
            let (next, _) = split_first_char(str::from_utf8(key).ok()?.strip_prefix(prefix)?);
            // Skip all other words that continue with this character: 0xFF sorts after every byte of valid UTF-8.
            seek_key = [prefix.as_bytes(), next.as_bytes(), &[u8::MAX]].concat();
            (next < FIRST_CJK_CHARACTER).then_some(next)
        })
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

fn split_first_char(text: &str) -> (&str, &str) {
    text.split_at(text.chars().next().map_or(0, char::len_utf8))
}
