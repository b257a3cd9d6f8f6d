//! Encodes the order of a text's tokens, for matching phrases.
//!
//! A *sequence* is one byte with a width, followed by the hash of each token, truncated to that many bytes. The width
//! is the smallest at which all keys of this text have different hashes: usually 1 for a title, and 3 for a page.
//! Phrases are only tested against texts that contain all of their tokens, so truncation causes no false matches.

use omma_text::Document;
use xxhash_rust::xxh3::xxh3_64;

const MAX_WIDTH: usize = size_of::<u64>();

fn hash(token: &str) -> [u8; MAX_WIDTH] {
    xxh3_64(token.as_bytes()).to_le_bytes()
}

/// Returns the sequence of a document. It is empty if the document has no adjacent tokens.
pub(super) fn encode(document: &Document) -> Vec<u8> {
    let mut pairs = document.tokens().zip(document.tokens().skip(1));
    if pairs.all(|(first, second)| first.is_empty() || second.is_empty()) {
        return Vec::new();
    }

    // The empty token separates the strings of a list.
    let mut hashes: Vec<_> = document.keys().map(|(key, _)| key).chain([""]).map(hash).collect();
    hashes.sort_unstable();
    let is_unambiguous = |width: &usize| hashes.windows(2).all(|pair| pair[0][..*width] != pair[1][..*width]);
    let width = (1..MAX_WIDTH).find(is_unambiguous).unwrap_or(MAX_WIDTH);

    let mut sequence = vec![width as u8];
    for token in document.tokens() {
        sequence.extend_from_slice(&hash(token)[..width]);
    }
    sequence
}

/// The concatenated token hashes of a phrase. In element `i`, each hash is truncated to `i + 1` bytes.
pub(super) struct PhrasePattern([Vec<u8>; MAX_WIDTH]);

impl PhrasePattern {
    /// Prepares a phrase, which must not be empty.
    pub(super) fn new(phrase: &[String]) -> Self {
        let hashes: Vec<_> = phrase.iter().map(|token| hash(token)).collect();
        Self(std::array::from_fn(|last| {
            hashes.iter().flat_map(|hash| &hash[..=last]).copied().collect()
        }))
    }

    /// Whether the phrase occurs in the `sequence` of a text that contains all of its tokens.
    pub(super) fn occurs_in(&self, sequence: &[u8]) -> bool {
        let Some((&width, hashes)) = sequence.split_first() else {
            return false;
        };
        let width = usize::from(width);
        self.0.get(width.wrapping_sub(1)).is_some_and(|pattern| {
            // Comparing both ends first avoids most calls of `memcmp`.
            let last = pattern.len() - 1;
            hashes.windows(pattern.len()).enumerate().any(|(offset, window)| {
                window[0] == pattern[0] && window[last] == pattern[last] && offset % width == 0 && window == pattern
            })
        })
    }
}
