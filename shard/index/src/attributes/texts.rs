//! The strings of one attribute and their words, with their rows.

use std::borrow::Cow;

use omma_common::attribute_keys::{StringDigest, string_digest};
use omma_common::limits::MAX_PREFIX_BYTES;
use omma_common::words::{self, score};
use omma_proto::internal::v1::Word;
use omma_proto::v1::{AttributeValue, TextMatchKind};
use roaring::RoaringBitmap;

use super::dictionary::{Dictionary, Rows, union};

/// The word of the rows with a long string.
const LONG: &[u8] = b"";

#[derive(Clone, Default)]
pub(super) struct Texts {
    /// By [`key`]. A string may be one of a list.
    pub(super) strings: Dictionary,
    pub(super) words: Dictionary,
}

/// A short string itself; of a long one its beginning and its digest. The record has all of it.
fn key(text: &str) -> Cow<'_, [u8]> {
    match text.as_bytes().split_at_checked(MAX_PREFIX_BYTES) {
        Some((beginning, [_, ..])) => [beginning, &string_digest(text)].concat().into(),
        _ => text.as_bytes().into(),
    }
}

/// The digest of the string with this [`key`].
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

    /// Inserts only the words of an id: the index has the ids themselves.
    pub(super) fn insert_id(&mut self, row: u32, id: &str) {
        words::written(id, |word| self.words.insert(word.as_bytes(), row));
    }

    fn change(&mut self, value: &AttributeValue, change: impl Fn(&mut Dictionary, &[u8])) {
        words::strings(value)
            .iter()
            .for_each(|text| change(&mut self.strings, &key(text)));
        for text in words::strings(value) {
            words::written(text, |word| change(&mut self.words, word.as_bytes()));
        }
        if score::is_long(value) {
            change(&mut self.words, LONG);
        }
    }

    pub(super) fn equal_to(&self, text: &str) -> RoaringBitmap {
        union(self.strings.get(&key(text)))
    }

    /// `text` has at most [`MAX_PREFIX_BYTES`].
    pub(super) fn beginning_with(&self, text: &str) -> RoaringBitmap {
        union(self.strings.beginning_with(text.as_bytes()))
    }

    pub(super) fn containing(&self, text: &str) -> RoaringBitmap {
        let of = |word: &String| union(self.words.get(word.as_bytes()));
        words::asked(text)
            .iter()
            .map(of)
            .reduce(|all, own| all & own)
            .unwrap_or_default()
    }

    /// The rows whose values are [`score::is_long`].
    pub(super) fn long(&self) -> RoaringBitmap {
        union(self.words.get(LONG))
    }

    /// The rows that have a word with each [`words::fit`], or with a better one.
    pub(super) fn fitting(&self, asked: &Word) -> [(TextMatchKind, RoaringBitmap); 3] {
        let text = &asked.text;
        let get = |word: &str| self.words.get(word.as_bytes());
        let longer = words::is_prefix(asked).then(|| self.words.beginning_with(text.as_bytes()));
        let singular = words::singular(asked).and_then(get);
        let mistyped = words::may_be_mistyped(asked).then(|| self.one_error_from(text));
        [
            (
                TextMatchKind::Exact,
                union(asked.compounds.iter().chain([text]).filter_map(|word| get(word))),
            ),
            (
                TextMatchKind::Prefix,
                union(longer.into_iter().flatten().chain(singular)),
            ),
            (TextMatchKind::Typo, union(mistyped.into_iter().flatten())),
        ]
    }

    /// Tries each error at each place, with only those characters that follow there in some word.
    fn one_error_from(&self, word: &str) -> Vec<Rows<'_>> {
        let mut found = Vec::new();
        let mut look_up = |parts: &[&str]| found.extend(self.words.get(parts.concat().as_bytes()));
        for at in word.char_indices().map(|(at, _)| at).chain([word.len()]) {
            let (before, from) = word.split_at(at);
            let (own, after) = first_and_rest(from);
            let (next, rest) = first_and_rest(after);
            look_up(&[before, after]);
            look_up(&[before, next, own, rest]);
            for other in self.characters_after(before) {
                look_up(&[before, other, after]);
                look_up(&[before, other, from]);
            }
        }
        found
    }

    /// The characters that follow `prefix` in words, up to those of Chinese and Japanese: these are thousands.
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
