//! The members by which lists are sorted: the first of each list in the direction of the sort.
//!
//! A dictionary lists a row under each of its members. A page that starts in the middle of it cannot tell whether a row
//! was on an earlier page, so sorting uses a second dictionary with only the leading members. That one is built when a
//! page first needs it, and only if some row has several members. Writes then keep it up to date.

use std::sync::OnceLock;

use omma_cluster::attribute_order::Direction;
use omma_common::limits::MAX_PREFIX_BYTES;
use roaring::RoaringBitmap;

use super::dictionary::Dictionary;

const DIRECTIONS: [Direction; 2] = [Direction::Ascending, Direction::Descending];

/// For each direction that has been used, the leading members of a dictionary, or `None` if all its members lead.
#[derive(Default)]
pub(super) struct LeadingMembers([OnceLock<Option<Box<Dictionary>>>; 2]);

/// A column is cloned to be renumbered or exported, and neither needs the leading members.
impl Clone for LeadingMembers {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl LeadingMembers {
    /// Returns the part of `members` that lists each row under its first key. If that is the key of a long string, the
    /// row is also listed under its other long strings with the same prefix, because their order is unknown.
    pub(super) fn get<'a>(&'a self, members: &'a Dictionary, direction: Direction) -> &'a Dictionary {
        let leading = self.0[direction as usize].get_or_init(|| build(members, direction));
        leading.as_deref().unwrap_or(members)
    }

    /// Adds a row that has the dictionary keys `keys`.
    pub(super) fn insert<K: AsRef<[u8]>>(&mut self, row: u32, keys: &[K]) {
        for (slot, direction) in self.0.iter_mut().zip(DIRECTIONS) {
            match slot.get_mut() {
                Some(Some(leading)) => leading_keys(keys, direction).for_each(|key| leading.insert(key, row)),
                Some(None) if keys.iter().any(|key| key.as_ref() != keys[0].as_ref()) => *slot = OnceLock::new(),
                _ => {}
            }
        }
    }

    /// Undoes [`Self::insert`].
    pub(super) fn remove<K: AsRef<[u8]>>(&mut self, row: u32, keys: &[K]) {
        for (slot, direction) in self.0.iter_mut().zip(DIRECTIONS) {
            if let Some(Some(leading)) = slot.get_mut() {
                leading_keys(keys, direction).for_each(|key| leading.remove(key, row));
            }
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let dictionaries = self.0.iter().filter_map(OnceLock::get).flatten();
        dictionaries.map(|leading| leading.memory_bytes()).sum()
    }
}

/// Whether the order of two keys may differ from the order of their values.
fn are_tied(a: &[u8], b: &[u8]) -> bool {
    let are_long = a.len().min(b.len()) > MAX_PREFIX_BYTES;
    a == b || (are_long && a[..MAX_PREFIX_BYTES] == b[..MAX_PREFIX_BYTES])
}

fn leading_keys<K: AsRef<[u8]>>(keys: &[K], direction: Direction) -> impl Iterator<Item = &[u8]> {
    let keys = keys.iter().map(K::as_ref);
    let first = match direction {
        Direction::Ascending => keys.clone().min(),
        Direction::Descending => keys.clone().max(),
    };
    keys.filter(move |key| first.is_some_and(|first| are_tied(key, first)))
}

fn build(members: &Dictionary, direction: Direction) -> Option<Box<Dictionary>> {
    let mut seen = RoaringBitmap::new();
    if members.iter().all(|(_, rows)| rows.iter().all(|row| seen.insert(row))) {
        return None;
    }

    seen.clear();
    let mut entries: Vec<(&[u8], Vec<u32>)> = Vec::new();
    // The entries from this position on are tied with each other, and their rows are not in `seen` yet.
    let mut first_tied = 0;
    for (key, rows) in members.iter_in(direction, |_| false) {
        if entries.get(first_tied).is_some_and(|(tied, _)| !are_tied(tied, key)) {
            seen.extend(entries[first_tied..].iter().flat_map(|(_, rows)| rows));
            first_tied = entries.len();
        }
        let new_rows: Vec<u32> = rows.iter().filter(|row| !seen.contains(*row)).collect();
        if !new_rows.is_empty() {
            entries.push((key, new_rows));
        }
    }

    if direction == Direction::Descending {
        entries.reverse();
    }
    let mut leading = Dictionary::default();
    for (key, rows) in entries {
        leading.append(key, &rows);
    }
    Some(Box::new(leading))
}
