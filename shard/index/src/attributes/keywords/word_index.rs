//! The keyword index of one attribute.
//!
//! Posting lists are plain sets of rows. Term frequencies and lengths are stored as additional lists in the same
//! dictionary, under keys that are not valid UTF-8, and that sort after all words.

use std::collections::BTreeMap;

use omma_text::{Document, MatchKind, TermExpander, Vocabulary};
use roaring::{MultiOps, RoaringBitmap};

use super::forward::ForwardIndex;
use super::sequence::{self, PhrasePattern};
use crate::attributes::dictionary::{Dictionary, Rows, union_within};
use crate::attributes::row_sets;
use crate::simd::int8::{PREFETCH_BATCH, prefetch};

/// Lists the rows that have at least one token.
const HAS_TEXT_KEY: [u8; 1] = [0xfd];
/// The key `[LENGTH_MARKER, n]` lists the rows for which bit `n` of `token_count - 1` is set. With such a bit-sliced
/// index, a few intersections give the total length of any set of rows.
const LENGTH_MARKER: u8 = 0xfe;
/// The key `[FREQUENCY_MARKER, word, FREQUENCY_MARKER, n]` lists the rows that have a word `n` times, for `n` above 1.
const FREQUENCY_MARKER: u8 = 0xff;
/// The number of bytes to load from the start of each sequence.
const PREFETCH_BYTES: usize = 64;

/// The spellings of a word in a `has words` filter, each as a sequence of tokens. A text must have one of them.
pub(in crate::attributes) type RequiredWord = Vec<Vec<String>>;

/// The inverted index and the forward index of an attribute's words.
#[derive(Clone, Default)]
pub(in crate::attributes) struct WordIndex {
    pub(in crate::attributes) dictionary: Dictionary,
    pub(in crate::attributes) forward: ForwardIndex,
}

impl WordIndex {
    pub(in crate::attributes) fn insert(&mut self, row: u32, document: &Document) {
        for_each_key(document, |key| self.dictionary.insert(key, row));
        let norm = document.field_norm();
        if norm.length() > 1 {
            self.forward.insert(row, norm, &sequence::encode(document));
        }
    }

    pub(in crate::attributes) fn remove(&mut self, row: u32, document: &Document) {
        for_each_key(document, |key| self.dictionary.remove(key, row));
        self.forward.remove(row);
    }

    /// Replaces each row with `new_row(row)`, or drops it if that is `None`. The mapping must preserve the row order.
    pub(in crate::attributes) fn map_rows(&mut self, new_row: impl Fn(u32) -> Option<u32>) {
        self.dictionary.map_rows(&new_row);
        self.forward.map_rows(new_row);
    }

    pub(in crate::attributes) fn memory_bytes(&self) -> usize {
        self.dictionary.memory_bytes() + self.forward.memory_bytes()
    }

    /// Returns an upper bound on the number of rows that have `word`.
    pub(in crate::attributes) fn max_rows_with(&self, word: &RequiredWord) -> u64 {
        let row_count = |token: &String| self.dictionary.get(token.as_bytes()).map_or(0, Rows::len);
        word.iter()
            .filter_map(|phrase| phrase.iter().map(row_count).min())
            .sum()
    }

    /// Returns the rows in `scope` that pass a `has words` filter.
    pub(in crate::attributes) fn rows_with_all_words(
        &self,
        words: &[RequiredWord],
        scope: &RoaringBitmap,
    ) -> RoaringBitmap {
        let mut rows = None;
        for spellings in words {
            let scope = rows.as_ref().unwrap_or(scope);
            let matches = spellings
                .iter()
                .map(|phrase| self.verify_phrase(phrase, self.rows_with_tokens(phrase, scope)));
            rows = Some(matches.union());
        }
        rows.unwrap_or_default()
    }

    /// Returns the number of rows that have text, and the total number of their tokens. `count_in_scope` returns how
    /// many rows of a posting list to include.
    pub(super) fn count_texts_and_tokens(&self, count_in_scope: impl Fn(Rows<'_>) -> u64) -> (u64, u64) {
        let count = |key: &[u8]| self.dictionary.get(key).map_or(0, &count_in_scope);
        let texts = count(&HAS_TEXT_KEY);
        let additional_tokens: u64 = (0..u16::BITS as u8)
            .map(|bit| count(&[LENGTH_MARKER, bit]) << bit)
            .sum();
        (texts, texts + additional_tokens)
    }

    /// Returns the rows in `scope` that match a term, by the kind of match and the term frequency. Every matching row
    /// is also listed under the frequency 1.
    pub(super) fn find_matches(
        &self,
        term: &TermExpander,
        scope: &RoaringBitmap,
    ) -> BTreeMap<(MatchKind, u8), RoaringBitmap> {
        let (words, phrases): (Vec<_>, Vec<_>) =
            term.expand(self).into_iter().partition(|(phrase, _)| phrase.len() == 1);

        let mut lists: BTreeMap<_, Vec<Rows>> = BTreeMap::new();
        for (word, kind) in &words {
            for (frequency, rows) in self.rows_by_frequency(&word[0]) {
                lists.entry((*kind, frequency)).or_default().push(rows);
            }
        }
        let mut matches: BTreeMap<_, _> = lists
            .into_iter()
            .map(|(key, lists)| (key, union_within(lists, scope)))
            .collect();

        for (phrase, kind) in phrases {
            let mut candidates = self.rows_with_tokens(&phrase, scope);
            // A phrase cannot improve on an exact match.
            if let Some(exact_rows) = matches.get(&(MatchKind::Exact, 1)) {
                candidates -= exact_rows;
            }
            *matches.entry((kind, 1)).or_default() |= self.verify_phrase(&phrase, candidates);
        }
        matches
    }

    fn rows_by_frequency(&self, word: &str) -> impl Iterator<Item = (u8, Rows<'_>)> {
        let prefix = frequency_prefix(word);
        let repeated = self
            .dictionary
            .iter_from(&prefix)
            .map_while(move |(key, rows)| Some((*key.strip_prefix(&prefix[..])?.first()?, rows)));
        let all = self.dictionary.get(word.as_bytes()).map(|rows| (1, rows));
        all.into_iter().chain(repeated)
    }

    /// Returns the rows in `scope` that have all tokens of a phrase, in any order.
    fn rows_with_tokens(&self, phrase: &[String], scope: &RoaringBitmap) -> RoaringBitmap {
        let lists: Option<Vec<_>> = phrase
            .iter()
            .map(|token| self.dictionary.get(token.as_bytes()))
            .collect();
        let mut lists = lists.unwrap_or_default();
        lists.sort_by_key(|rows| rows.len());

        let mut rows = union_within(lists.first().copied(), scope);
        for list in lists.into_iter().skip(1) {
            match list {
                Rows::Bitmap(bitmap) => rows = row_sets::restrict(rows, bitmap),
                Rows::Inline(_) => rows = union_within([list], &rows),
            }
        }
        rows
    }

    /// Keeps the `candidates` in which a phrase's tokens are adjacent and in order. Each must have all of the tokens.
    fn verify_phrase(&self, phrase: &[String], candidates: RoaringBitmap) -> RoaringBitmap {
        if phrase.len() == 1 || candidates.is_empty() {
            return candidates;
        }
        let pattern = PhrasePattern::new(phrase);
        let mut entries = candidates.iter().filter_map(|row| self.forward.get(row)).peekable();
        let mut rows = Vec::new();
        let mut batch = Vec::with_capacity(PREFETCH_BATCH);
        while entries.peek().is_some() {
            batch.extend(entries.by_ref().take(PREFETCH_BATCH));
            for entry in &batch {
                prefetch(&entry.sequence[..entry.sequence.len().min(PREFETCH_BYTES)]);
            }
            rows.extend(
                batch
                    .drain(..)
                    .filter(|entry| pattern.occurs_in(entry.sequence))
                    .map(|entry| entry.row),
            );
        }
        RoaringBitmap::from_sorted_iter(rows).unwrap_or_default()
    }
}

impl Vocabulary for WordIndex {
    fn keys_from(&self, first: &str) -> impl Iterator<Item = &str> {
        self.dictionary
            .iter_from(first.as_bytes())
            .map_while(|(key, _)| str::from_utf8(key).ok())
    }
}

fn frequency_prefix(word: &str) -> Vec<u8> {
    [&[FREQUENCY_MARKER], word.as_bytes(), &[FREQUENCY_MARKER]].concat()
}

/// Calls `visit` with each dictionary key that lists the row of `document`.
fn for_each_key(document: &Document, mut visit: impl FnMut(&[u8])) {
    for (word, frequency) in document.keys() {
        visit(word.as_bytes());
        if frequency > 1 {
            let mut key = frequency_prefix(word);
            key.push(frequency);
            visit(&key);
        }
    }

    if let Some(additional_tokens) = document.field_norm().length().checked_sub(1) {
        visit(&HAS_TEXT_KEY);
        for bit in (0..u16::BITS as u8).filter(|bit| additional_tokens & (1 << bit) != 0) {
            visit(&[LENGTH_MARKER, bit]);
        }
    }
}
