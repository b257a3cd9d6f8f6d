//! The bitmap that says which images of a pack belong to a backup.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Deserialize, Serialize};

/// A set of positions in a pack. It is serialized in Base64, with position 0 in the lowest bit of the first byte.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(super) struct Selection(Vec<u8>);

impl Selection {
    pub(super) fn insert(&mut self, position: u32) {
        let byte = position as usize / 8;
        if self.0.len() <= byte {
            self.0.resize(byte + 1, 0);
        }
        self.0[byte] |= 1 << (position % 8);
    }

    pub(super) fn count(&self) -> u64 {
        self.0.iter().map(|byte| u64::from(byte.count_ones())).sum()
    }

    /// Iterates over the selected positions, in ascending order.
    pub(super) fn positions(&self) -> impl Iterator<Item = usize> {
        (0..self.0.len() * 8).filter(|position| (self.0[position / 8] >> (position % 8)) & 1 == 1)
    }

    /// Iterates over the items at the selected positions.
    pub(super) fn pick<'a, T>(&self, items: &'a [T]) -> impl Iterator<Item = &'a T> {
        self.positions().filter_map(|position| items.get(position))
    }
}

impl From<Selection> for String {
    fn from(selection: Selection) -> Self {
        BASE64_STANDARD.encode(selection.0)
    }
}

impl TryFrom<String> for Selection {
    type Error = base64::DecodeError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        BASE64_STANDARD.decode(text).map(Self)
    }
}
