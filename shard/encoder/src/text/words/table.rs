//! The word table of the built-in model: the meaning of each word, as directions in the space of the embeddings.
//!
//! Format, little-endian: `OMMAWORD`; the dimension, the number of directions and the number of words (u32 each); the
//! directions (4 bits per number, offset by 8, the lower half of a byte first); then for each word: its length in bytes
//! (u8), its text, the confidence of its meaning (u8, of 255), its number of parts (u8), and for each part the index of
//! a direction (u16) and its weight (u8). A word without parts has no visible meaning.

use std::collections::HashMap;

const MAGIC: &[u8] = b"OMMAWORD";

/// The table; its data stays in place, and only the index of its words is built.
pub(super) struct Table {
    /// Dimension of the embeddings.
    pub dimension: usize,
    /// Number of words in the longest phrase.
    pub longest: usize,
    directions: &'static [u8],
    /// Of phrases in lower case with single spaces.
    pub meanings: HashMap<&'static str, WordVector>,
}

/// The meaning of a word.
#[derive(Debug, Clone, Copy)]
pub(super) struct WordVector {
    confidence: u8,
    /// Empty if the word has no visible meaning.
    pub parts: &'static [[u8; 3]],
}

impl Table {
    /// Parses `file`; `None` if it is damaged or no table.
    pub(super) fn read(file: &'static [u8]) -> Option<Self> {
        let mut rest = file.strip_prefix(MAGIC)?;
        let [dimension, directions, words] = [number(&mut rest)?, number(&mut rest)?, number(&mut rest)?];
        let numbers = rest.split_off(..directions.checked_mul(dimension / 2)?)?;
        let mut table = Self {
            dimension,
            longest: 0,
            directions: numbers,
            meanings: HashMap::with_capacity(words),
        };
        for _ in 0..words {
            let length = *rest.split_off_first()?;
            let word = str::from_utf8(rest.split_off(..usize::from(length))?).ok()?;
            let confidence = *rest.split_off_first()?;
            let parts = *rest.split_off_first()?;
            let (parts, _) = rest.split_off(..3 * usize::from(parts))?.as_chunks::<3>();
            if parts.iter().any(|part| direction(part) >= directions) {
                return None;
            }
            table.longest = table.longest.max(word.split(' ').count());
            table.meanings.insert(word, WordVector { confidence, parts });
        }
        rest.is_empty().then_some(table)
    }

    /// Adds the direction of `meaning` to `sum`, scaled by its confidence.
    pub(super) fn add(&self, meaning: WordVector, sum: &mut [f32]) {
        let mut own = vec![0.0_f32; self.dimension];
        for part in meaning.parts {
            let numbers = self
                .directions
                .chunks_exact(self.dimension / 2)
                .nth(direction(part))
                .unwrap_or_default();
            for (own, byte) in own.as_chunks_mut::<2>().0.iter_mut().zip(numbers) {
                own[0] += f32::from(part[2]) * (f32::from(byte & 15) - 8.0);
                own[1] += f32::from(part[2]) * (f32::from(byte >> 4) - 8.0);
            }
        }
        let length = own.iter().map(|x| x * x).sum::<f32>().sqrt();
        if length > 0.0 {
            let scale = f32::from(meaning.confidence) / length;
            sum.iter_mut().zip(own).for_each(|(sum, own)| *sum += scale * own);
        }
    }
}

fn number(rest: &mut &'static [u8]) -> Option<usize> {
    let bytes = rest.split_off(..4)?.try_into().ok()?;
    usize::try_from(u32::from_le_bytes(bytes)).ok()
}

fn direction(part: &[u8; 3]) -> usize {
    usize::from(u16::from_le_bytes([part[0], part[1]]))
}
