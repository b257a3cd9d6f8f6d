//! Restricts a selection to some hash slots. During resharding, an index also has records that reads must not return.

use omma_cluster::slot::{SlotSet, slot_of};
use roaring::RoaringBitmap;

use super::{AttributeIndex, Selection, row_sets};

/// The rows that are outside some slots, so that large selections need not hash every ID in every read.
pub(super) struct ForeignRows {
    slots: SlotSet,
    /// The number of rows that have been examined. The ID of a row never changes.
    examined_count: u32,
    pub(super) rows: RoaringBitmap,
}

impl AttributeIndex {
    /// Keeps only the records whose IDs hash to `slots`. The index must not have changed since `selection` was
    /// computed.
    pub fn retain_slots(&self, selection: &mut Selection, slots: &SlotSet) {
        let is_in_slots = |row: u32| str::from_utf8(self.ids.get(row)).is_ok_and(|id| slots.contains(slot_of(id)));
        if 2 * selection.len() < self.len() {
            selection.rows = row_sets::filter(&selection.rows, is_in_slots);
            return;
        }

        let mut cached = self.foreign_rows.lock();
        cached.take_if(|foreign| foreign.slots != *slots);
        let foreign = cached.get_or_insert_with(|| ForeignRows {
            slots: slots.clone(),
            examined_count: 0,
            rows: RoaringBitmap::new(),
        });
        let new_rows = self.live_rows.range(foreign.examined_count..);
        foreign.rows.extend(new_rows.filter(|row| !is_in_slots(*row)));
        foreign.examined_count = self.keys.len() as u32;
        selection.rows -= &foreign.rows;
    }
}
