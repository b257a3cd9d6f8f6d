//! Hash slots, the unit of placement. As in Redis Cluster, each image ID hashes to a slot, and each slot belongs to
//! one shard group.

use std::ops::RangeInclusive;

use omma_proto_internal::v1::SlotRange;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Number of slots. It can never change: the placement of stored data depends on it.
pub const SLOT_COUNT: u16 = 4096;

/// Returns the slot of an image ID: the top 12 bits of XXH3-64 (seed 0) over its UTF-8 bytes.
pub fn slot_of(id: &str) -> u16 {
    const SHIFT: u32 = u64::BITS - SLOT_COUNT.trailing_zeros();
    (xxh3_64(id.as_bytes()) >> SHIFT) as u16
}

/// Returns the sort key of an image ID for listing in pseudorandom order. It uses a different seed than [`slot_of`], so
/// the order is independent of placement.
pub fn shuffle_key(id: &[u8]) -> [u8; 8] {
    xxh3_64_with_seed(id, 1).to_be_bytes()
}

/// A set of slots, stored as a bitmap.
#[derive(Clone, PartialEq, Eq)]
pub struct SlotSet(Box<[u64; SLOT_COUNT as usize / 64]>);

impl Default for SlotSet {
    fn default() -> Self {
        Self(Box::new([0; SLOT_COUNT as usize / 64]))
    }
}

impl SlotSet {
    /// Adds a slot. Ignores slots that are out of range: no image has them.
    pub fn insert(&mut self, slot: u16) {
        if let Some(word) = self.0.get_mut(usize::from(slot) / 64) {
            *word |= 1 << (slot % 64);
        }
    }

    /// Adds all slots of a range, word by word.
    pub fn insert_range(&mut self, range: RangeInclusive<u16>) {
        let first = *range.start();
        let last = (*range.end()).min(SLOT_COUNT - 1);

        for (word, bits) in self.0.iter_mut().enumerate() {
            // Intersect the range with the 64 slots of this word.
            let word_start = word as u16 * 64;
            let overlap_first = first.max(word_start);
            let overlap_last = last.min(word_start + 63);
            if overlap_first <= overlap_last {
                let slot_count = overlap_last - overlap_first + 1;
                let mask = u64::MAX >> (64 - slot_count);
                *bits |= mask << (overlap_first - word_start);
            }
        }
    }

    /// Returns whether the set contains `slot`.
    pub fn contains(&self, slot: u16) -> bool {
        self.0
            .get(usize::from(slot) / 64)
            .is_some_and(|word| (word >> (slot % 64)) & 1 == 1)
    }

    /// Returns whether `other` contains every slot of this set.
    pub fn is_subset(&self, other: &Self) -> bool {
        self.0
            .iter()
            .zip(other.0.iter())
            .all(|(word, other_word)| word & !other_word == 0)
    }

    /// Number of slots in the set.
    pub fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The slots in ascending order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = u16> {
        (0..SLOT_COUNT).filter(|slot| self.contains(*slot))
    }

    /// Returns the set as maximal runs of consecutive slots, each as an inclusive `(first, last)` pair.
    pub fn ranges(&self) -> Vec<(u16, u16)> {
        let mut ranges: Vec<(u16, u16)> = Vec::new();
        for slot in self.iter() {
            match ranges.last_mut() {
                Some((_, last)) if *last + 1 == slot => *last = slot,
                _ => ranges.push((slot, slot)),
            }
        }
        ranges
    }
}

impl FromIterator<u16> for SlotSet {
    fn from_iter<I: IntoIterator<Item = u16>>(slots: I) -> Self {
        let mut set = Self::default();
        for slot in slots {
            set.insert(slot);
        }
        set
    }
}

impl std::fmt::Debug for SlotSet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.ranges().fmt(f)
    }
}

/// Converts inclusive slot ranges to a set.
pub fn slot_set(ranges: &[SlotRange]) -> SlotSet {
    let saturate = |slot: u32| u16::try_from(slot).unwrap_or(u16::MAX);
    let mut set = SlotSet::default();
    for range in ranges {
        set.insert_range(saturate(range.first)..=saturate(range.last));
    }
    set
}

/// Converts a set of slots to the fewest possible inclusive ranges.
pub fn slot_ranges(set: &SlotSet) -> Vec<SlotRange> {
    set.ranges()
        .into_iter()
        .map(|(first, last)| SlotRange {
            first: first.into(),
            last: last.into(),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn a_set_contains_the_inserted_slots() {
        let set_of = |slots: &[u16]| slots.iter().copied().collect::<SlotSet>();
        let set = set_of(&[5, 7, 6, 64, 4095, 9000]);
        assert_eq!(set.ranges(), [(5, 7), (64, 64), (4095, 4095)]);
        assert_eq!(
            (set.len(), set.contains(6), set.contains(8), set.contains(9000)),
            (5, true, false, false)
        );
        assert!(
            set_of(&[5, 64]).is_subset(&set)
                && !set_of(&[5, 63]).is_subset(&set)
                && set_of(&[]).is_subset(&set_of(&[]))
        );
        assert_eq!(set.iter().collect::<BTreeSet<_>>(), [5, 6, 7, 64, 4095].into());
    }

    #[test]
    fn inserting_a_range_inserts_each_slot() {
        for (first, last) in [
            (0, 0),
            (0, 63),
            (63, 64),
            (5, 70),
            (0, 4095),
            (4095, 4095),
            (4000, 9000),
            (70, 5),
            (9000, 9001),
        ] {
            let mut set = SlotSet::default();
            set.insert_range(first..=last);
            assert_eq!(set, (first..=last).collect(), "{first} to {last}");
        }
    }

    #[test]
    fn the_hash_never_changes() {
        // The placement of stored data depends on these values: if this fails, existing clusters would lose their
        // images.
        assert_eq!(slot_of(""), 0x2d0);
        assert_eq!(slot_of("a"), 0xe6c);
        assert_eq!(slot_of("photos/2024/beach.jpg"), 0xf41);
        assert_eq!(slot_of(&"x".repeat(300)), 0xa5d);
    }

    #[test]
    fn slots_fill_evenly() {
        let mut counts = vec![0u32; SLOT_COUNT as usize];
        for i in 0..409_600 {
            counts[slot_of(&format!("image-{i}")) as usize] += 1;
        }
        // 100 IDs are expected in each slot; the bounds are 6 standard deviations away.
        assert!(counts.iter().all(|&n| (40..=160).contains(&n)));
    }
}
