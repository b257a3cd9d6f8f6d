//! Maps rows to image IDs. A *row* is the dense number that identifies a record within the attribute index.

use std::collections::BinaryHeap;
use std::sync::Arc;

use omma_common::ids::NAMESPACE_DELIMITER;

use super::cost::count_visits;
use super::{AttributeIndex, Selection};

/// The number of rows per chunk.
const CHUNK_ROWS: usize = 4096;

/// The image ID of each row. The IDs are stored in chunks, so that appending never copies more than one chunk.
/// A clone shares all chunks until they change.
#[derive(Debug, Clone, Default)]
pub(super) struct Ids(Arc<Vec<Arc<Chunk>>>);

#[derive(Debug, Clone, Default)]
struct Chunk {
    /// The concatenated IDs.
    text: Vec<u8>,
    /// The offset in `text` at which each ID ends.
    ends: Vec<u32>,
}

impl Ids {
    pub(super) fn len(&self) -> usize {
        self.0
            .last()
            .map_or(0, |last| (self.0.len() - 1) * CHUNK_ROWS + last.ends.len())
    }

    /// Appends the ID of the next row.
    pub(super) fn push(&mut self, id: &[u8]) {
        let needs_chunk = self.len().is_multiple_of(CHUNK_ROWS);
        let chunks = Arc::make_mut(&mut self.0);
        if needs_chunk {
            if let Some(full_chunk) = chunks.last_mut().map(Arc::make_mut) {
                full_chunk.text.shrink_to_fit();
            }
            chunks.push(Arc::default());
        }
        if let Some(chunk) = chunks.last_mut().map(Arc::make_mut) {
            chunk.text.extend_from_slice(id);
            chunk.ends.push(chunk.text.len() as u32);
        }
    }

    /// Returns the ID of `row`, which must exist.
    pub(super) fn get(&self, row: u32) -> &[u8] {
        count_visits(1);
        let chunk = &self.0[row as usize / CHUNK_ROWS];
        let index = row as usize % CHUNK_ROWS;
        let start = index.checked_sub(1).map_or(0, |previous| chunk.ends[previous]);
        &chunk.text[start as usize..chunk.ends[index] as usize]
    }

    /// Returns a copy with `row_count` rows, in which the ID of each old row has moved to `row_map[row]`. The mapping
    /// must preserve the order of rows.
    ///
    /// Old rows that map to `None` are dropped. To insert a record between existing rows, the caller leaves a gap in
    /// the new numbering, and passes the record's ID as `added_row_id`, which fills every gap.
    pub(super) fn renumbered(&self, row_map: &[Option<u32>], row_count: usize, added_row_id: &[u8]) -> Self {
        let mut ids = Self::default();
        for (old_row, new_row) in (0..).zip(row_map) {
            let Some(new_row) = *new_row else { continue };
            while ids.len() < new_row as usize {
                ids.push(added_row_id);
            }
            ids.push(self.get(old_row));
        }

        while ids.len() < row_count {
            ids.push(added_row_id);
        }
        ids
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.0
            .iter()
            .map(|chunk| chunk.text.capacity() + chunk.ends.capacity() * size_of::<u32>())
            .sum()
    }
}

/// Returns the start of an ID up to and including its first delimiter, which identifies a namespace or a top-level
/// folder.
pub(super) fn first_segment(id: &str) -> Option<&str> {
    id.find(NAMESPACE_DELIMITER).map(|position| &id[..=position])
}

impl AttributeIndex {
    /// Returns the IDs of the selected records. The index must not have changed since `selection` was computed.
    pub fn selected_ids<'a>(&'a self, selection: &'a Selection) -> impl Iterator<Item = &'a str> {
        let rows = selection.rows.iter();
        rows.filter_map(|row| str::from_utf8(self.ids.get(row)).ok())
    }

    /// Returns the keys of the first `limit` selected records in ID order that satisfy `predicate`. This scans the
    /// whole selection. The selection may be older than the index; records that have since been compacted away are
    /// skipped.
    pub fn first_by_id(&self, selection: &Selection, limit: usize, predicate: impl Fn(u64, &str) -> bool) -> Vec<u64> {
        // A max-heap of the smallest IDs found so far, with their rows.
        let mut heap = BinaryHeap::new();
        for row in &*self.scope_rows(Some(selection)) {
            let id = self.ids.get(row);
            let is_among_first = heap.len() < limit || heap.peek().is_some_and(|(last, _)| id < *last);
            if is_among_first && str::from_utf8(id).is_ok_and(|id| predicate(self.keys.key(row), id)) {
                heap.push((id, row));
                if heap.len() > limit {
                    heap.pop();
                }
            }
        }
        heap.into_sorted_vec()
            .into_iter()
            .map(|(_, row)| self.keys.key(row))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use omma_common::attribute_keys::ID_ATTRIBUTE;
    use omma_common::filter::begins_with;
    use parking_lot::RwLock;
    use proptest::prelude::*;

    use super::*;
    use crate::attributes::export;

    proptest! {
        #[test]
        fn a_prefix_selects_the_same_ids_as_a_scan(
            records in prop::collection::vec((1u64..60, "(c{200})?[ab/]{1,4}"), 0..60),
            prefix in "(c{200})?[ab/]{1,3}",
        ) {
            // Keys arrive out of order, which renumbers the rows. A repeated key removes its record.
            let mut index = AttributeIndex::default();
            let mut model = BTreeMap::new();
            for (key, id) in records {
                if index.keys.row_of(key).is_some() {
                    index.remove(key);
                    model.remove(&key);
                } else {
                    index.add(key, &id, None, &BTreeMap::new());
                    model.insert(key, id);
                }
            }
            model.retain(|_, id| id.starts_with(&prefix));

            let index = RwLock::new(index);
            let mut checkpoint = Vec::new();
            export(&index, &mut checkpoint).unwrap();
            for index in [index.into_inner(), AttributeIndex::restore(&checkpoint[..]).unwrap()] {
                let selection = index.select(&begins_with(ID_ATTRIBUTE, &prefix));
                prop_assert!(selection.keys().eq(model.keys().copied()));
            }
        }
    }

    #[test]
    fn each_row_keeps_its_id() {
        let id = |i: u32| format!("{:x}", i * i);
        let mut ids = Ids::default();
        for i in 0..9_000 {
            ids.push(id(i).as_bytes());
        }
        assert_eq!(ids.len(), 9_000);
        assert!((0..9_000).all(|i| ids.get(i) == id(i).as_bytes()));

        // Row 1 is dropped, and a new row is inserted before row 3.
        let row_map = [Some(0), None, Some(1), Some(3)];
        let renumbered = ids.renumbered(&row_map, 5, b"new");
        let all: Vec<_> = (0..5).map(|row| renumbered.get(row).to_vec()).collect();
        assert_eq!(all, [&b"0"[..], b"4", b"new", b"9", b"new"]);
    }
}
