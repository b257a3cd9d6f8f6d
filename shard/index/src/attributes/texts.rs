//! The inverted indexes of one attribute's strings, and of the words in them.

use std::borrow::Cow;

use omma_common::attribute_keys::{StringDigest, string_digest};
use omma_common::limits::MAX_PREFIX_BYTES;
use omma_common::words::{self, score};
use omma_proto::internal::v1::Word;
use omma_proto::v1::{AttributeValue, TextMatchKind};
use roaring::RoaringBitmap;

use super::dictionary::{Dictionary, Rows, union};

/// A pseudo word under which the rows with a long string are indexed.
const LONG_MARKER: &[u8] = b"";

#[derive(Clone, Default)]
pub(super) struct Texts {
    /// Whole strings, including the items of lists, indexed by their [`key`].
    pub(super) strings: Dictionary,
    pub(super) words: Dictionary,
}

/// Returns the dictionary key of a string: the string itself if it is short, and otherwise its prefix and its digest.
fn key(text: &str) -> Cow<'_, [u8]> {
    match text.as_bytes().split_at_checked(MAX_PREFIX_BYTES) {
        Some((prefix, [_, ..])) => [prefix, &string_digest(text)].concat().into(),
        _ => text.as_bytes().into(),
    }
}

/// Returns the digest of the string with this [`key`].
pub(super) fn digest(key: &[u8]) -> StringDigest {
    let stored = key.last_chunk().filter(|_| key.len() > MAX_PREFIX_BYTES);
    stored
        .copied()
        .unwrap_or_else(|| string_digest(&String::from_utf8_lossy(key)))
}

impl Texts {
    pub(super) fn insert(&mut self, row: u32, value: &AttributeValue) {
        self.change(value, |dictionary, key| dictionary.insert(key, row));
    }

    pub(super) fn remove(&mut self, row: u32, value: &AttributeValue) {
        self.change(value, |dictionary, key| dictionary.remove(key, row));
    }

    /// Indexes only the words of an image ID, because whole IDs are stored separately.
    pub(super) fn insert_id(&mut self, row: u32, id: &str) {
        words::tokenize_document(id, |word| self.words.insert(word.as_bytes(), row));
    }

    fn change(&mut self, value: &AttributeValue, change: impl Fn(&mut Dictionary, &[u8])) {
        for text in words::strings(value) {
            change(&mut self.strings, &key(text));
            words::tokenize_document(text, |word| change(&mut self.words, word.as_bytes()));
        }
        if score::is_long(value) {
            change(&mut self.words, LONG_MARKER);
        }
    }

    pub(super) fn equal_to(&self, text: &str) -> RoaringBitmap {
        union(self.strings.get(&key(text)))
    }

    /// Returns the rows with a string that begins with `text`, which must not exceed [`MAX_PREFIX_BYTES`].
    pub(super) fn beginning_with(&self, text: &str) -> RoaringBitmap {
        union(self.strings.beginning_with(text.as_bytes()))
    }

    pub(super) fn containing(&self, text: &str) -> RoaringBitmap {
        let rows_with_word = |word: &String| union(self.words.get(word.as_bytes()));
        words::tokenize_query(text)
            .iter()
            .map(rows_with_word)
            .reduce(|intersection, rows| intersection & rows)
            .unwrap_or_default()
    }

    /// Returns the rows whose values satisfy [`score::is_long`].
    pub(super) fn long(&self) -> RoaringBitmap {
        union(self.words.get(LONG_MARKER))
    }

    /// Returns the rows that match the query word, for each kind of match. A row may also be listed under a weaker
    /// kind.
    pub(super) fn matching_rows(&self, query: &Word) -> [(TextMatchKind, RoaringBitmap); 3] {
        let text = &query.text;
        let get = |word: &str| self.words.get(word.as_bytes());
        let prefix_matches = words::is_prefix(query).then(|| self.words.beginning_with(text.as_bytes()));
        let singular = words::singular(query).and_then(get);
        let typo_matches = words::may_be_mistyped(query).then(|| self.within_one_edit(text));
        [
            (
                TextMatchKind::Exact,
                union(query.compounds.iter().chain([text]).filter_map(|word| get(word))),
            ),
            (
                TextMatchKind::Prefix,
                union(prefix_matches.into_iter().flatten().chain(singular)),
            ),
            (TextMatchKind::Typo, union(typo_matches.into_iter().flatten())),
        ]
    }

    /// Returns the rows of the words that are one edit away from `word`. At each position, it tries a deletion, a
    /// transposition, and substitutions and insertions of the characters that follow this prefix in the dictionary.
    fn within_one_edit(&self, word: &str) -> Vec<Rows<'_>> {
        let mut matches = Vec::new();
        let mut look_up = |parts: &[&str]| matches.extend(self.words.get(parts.concat().as_bytes()));
        for offset in word.char_indices().map(|(offset, _)| offset).chain([word.len()]) {
            let (before, suffix) = word.split_at(offset);
            let (current, after) = first_and_rest(suffix);
            let (next, rest) = first_and_rest(after);
            look_up(&[before, after]);
            look_up(&[before, next, current, rest]);
            for other in self.characters_after(before) {
                look_up(&[before, other, after]);
                look_up(&[before, other, suffix]);
            }
        }
        matches
    }

    /// Returns the characters that follow `prefix` in some word. CJK characters are excluded, because there are
    /// thousands.
    fn characters_after<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a str> {
        let mut first = [prefix.as_bytes(), &[0]].concat();
        std::iter::from_fn(move || {
            let (key, _) = self.words.iter_from(&first).next()?;
            let (next, _) = first_and_rest(str::from_utf8(key).ok()?.strip_prefix(prefix)?);
            first = [prefix.as_bytes(), next.as_bytes(), &[u8::MAX]].concat();
            Some(next).filter(|next| *next < "\u{2e80}")
        })
    }

    /// See [`Dictionary::map_rows`].
    pub(super) fn map_rows(&mut self, new_row: impl Fn(u32) -> Option<u32>) {
        self.strings.map_rows(&new_row);
        self.words.map_rows(new_row);
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.strings.memory_bytes() + self.words.memory_bytes()
    }
}

fn first_and_rest(text: &str) -> (&str, &str) {
    text.split_at(text.chars().next().map_or(0, char::len_utf8))
}
