//! The word table of the built-in model, which represents each word as a weighted sum of directions in the embedding
//! space. The *directions* are a shared set of vectors, derived from the weights of the model's classification layer. A
//! *component* is one term of a word's sum. A word's *confidence* is its weight relative to the other words of a text.
//! An entry can also be a phrase of several words, which is treated like a single word.
//!
//! The file is little-endian, and consists of:
//!
//! 1. The magic bytes `OMMAWORD`.
//! 2. The dimension, the number of directions and the number of words (u32 each).
//! 3. The directions, with two values per byte, low nibble first. Each value is from -8 to 7, and stored plus 8.
//! 4. For each word: its length in bytes (u8), its text, its confidence (u8, out of 255), its number of components
//!    (u8), and for each component the index of a direction (u16) and its weight (u8).

use std::collections::HashMap;

const MAGIC: &[u8] = b"OMMAWORD";
/// The stored 4-bit value that represents zero.
const NIBBLE_ZERO_POINT: f32 = 8.0;

/// An index over the table file. The data is borrowed, not copied.
pub(super) struct Table {
    /// Dimension of the embeddings.
    pub dimension: usize,
    /// Number of words in the longest phrase.
    pub max_phrase_words: usize,
    /// The direction vectors, packed as in the file.
    directions: &'static [u8],
    /// The vector of each phrase. Keys are in lower case, with single spaces.
    pub vectors: HashMap<&'static str, WordVector>,
}

/// A word, as a weighted sum of directions.
#[derive(Debug, Clone, Copy)]
pub(super) struct WordVector {
    confidence: u8,
    /// The direction index and weight of each component. Empty for stop words, which name nothing visible.
    pub components: &'static [[u8; 3]],
}

impl Table {
    /// Parses `file`. Returns `None` if it is not a valid table.
    pub(super) fn read(file: &'static [u8]) -> Option<Self> {
        let mut rest = file.strip_prefix(MAGIC)?;
        let dimension = read_u32(&mut rest)?;
        let direction_count = read_u32(&mut rest)?;
        let word_count = read_u32(&mut rest)?;
        let packed = rest.split_off(..direction_count.checked_mul(dimension / 2)?)?;
        let mut table = Self {
            dimension,
            max_phrase_words: 0,
            directions: packed,
            vectors: HashMap::with_capacity(word_count),
        };

        for _ in 0..word_count {
            let length = *rest.split_off_first()?;
            let word = str::from_utf8(rest.split_off(..usize::from(length))?).ok()?;
            let confidence = *rest.split_off_first()?;
            let component_count = *rest.split_off_first()?;
            let (components, _) = rest.split_off(..3 * usize::from(component_count))?.as_chunks::<3>();
            if components
                .iter()
                .any(|component| direction_index(component) >= direction_count)
            {
                return None;
            }
            table.max_phrase_words = table.max_phrase_words.max(word.split(' ').count());
            table.vectors.insert(word, WordVector { confidence, components });
        }
        rest.is_empty().then_some(table)
    }

    /// Normalizes the vector of `word`, scales it by its confidence, and adds it to `sum`.
    pub(super) fn accumulate(&self, word: WordVector, sum: &mut [f32]) {
        let mut vector = vec![0.0_f32; self.dimension];
        for component in word.components {
            let packed = self
                .directions
                .chunks_exact(self.dimension / 2)
                .nth(direction_index(component))
                .unwrap_or_default();
            let weight = f32::from(component[2]);
            for (pair, byte) in vector.as_chunks_mut::<2>().0.iter_mut().zip(packed) {
                pair[0] += weight * (f32::from(byte & 0x0f) - NIBBLE_ZERO_POINT);
                pair[1] += weight * (f32::from(byte >> 4) - NIBBLE_ZERO_POINT);
            }
        }

        let norm = vector.iter().map(|x| x * x).sum::<f32>().sqrt();
        if norm > 0.0 {
            let scale = f32::from(word.confidence) / norm;
            for (total, value) in sum.iter_mut().zip(vector) {
                *total += scale * value;
            }
        }
    }
}

fn read_u32(rest: &mut &'static [u8]) -> Option<usize> {
    let bytes = rest.split_off(..4)?.try_into().ok()?;
    usize::try_from(u32::from_le_bytes(bytes)).ok()
}

fn direction_index(component: &[u8; 3]) -> usize {
    usize::from(u16::from_le_bytes([component[0], component[1]]))
}
