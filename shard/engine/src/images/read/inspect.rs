//! Reports what a replica holds, for a recovery from quorum loss.

use omma_cluster::slot::{SLOT_COUNT, slot_of};
use omma_cluster::uid::HasUid;
use omma_proto_internal::v1::GroupContent;

use crate::error::StateError;
use crate::images::ImageState;
use crate::images::store::keys;

impl ImageState {
    /// Returns the replica's collections and slot states, without image counts by slot.
    pub fn content(&self) -> GroupContent {
        let data = self.data();
        GroupContent {
            collections: data.collections.all_collections(),
            slots: Some(data.slots().to_stored()),
            slot_image_counts: Vec::new(),
        }
    }

    /// Counts the stored images in each hash slot, whether or not the group serves it. Blocks while it reads all IDs.
    ///
    /// # Errors
    /// Fails if the table cannot be read.
    pub fn count_images_by_slot(&self) -> Result<Vec<u64>, StateError> {
        let data = self.data();
        let mut counts = vec![0; SLOT_COUNT.into()];
        for collection in data.collections.live_collections() {
            for entry in data.table.scan_prefix(&keys::id(collection.uid(), "")) {
                let (key, value) = entry?;
                let (id, _) = keys::decode_id_entry(&key, &value)?;
                counts[usize::from(slot_of(&id))] += 1;
            }
        }
        Ok(counts)
    }
}
