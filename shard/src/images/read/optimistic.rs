//! Searches, lists and counts take no lock. They notice what changes meanwhile, and are repeated then.

use std::sync::Arc;

use omma_common::ids::VectorId;
use omma_common::slot::SlotSet;
use parking_lot::MutexGuard;

use crate::group::state_machine::StateError;
use crate::images::collection::Collection;
use crate::images::replica_data::ReplicaData;
use crate::images::state::ImageState;
use crate::images::transfer::slots::Slots;
use crate::images::vector_index::VectorIndex;

/// Most attempts at one read, if records change during it. The last attempt blocks changes.
const MAX_ATTEMPTS: usize = 4;

/// A read of a collection that takes no lock, and is repeated if records or slots change during it.
pub(super) struct OptimisticRead<'a> {
    state: &'a ImageState,
    uid: u64,
    slots: Option<&'a SlotSet>,
    attempts: usize,
    /// What the running attempt reads.
    data: Option<Arc<ReplicaData>>,
}

/// A collection as one attempt at a read sees it.
pub(super) struct CollectionView<'a> {
    pub(super) data: &'a ReplicaData,
    pub(super) collection: Arc<Collection>,
    /// The slots to return, if the index also holds others.
    pub(super) only: Option<SlotSet>,
    slots_version: u64,
    /// Held by the last attempt: changes wait for it, so it must be fast.
    apply_lock: Option<MutexGuard<'a, ()>>,
}

impl ImageState {
    /// Begins a read of the images in `slots`; `None`: in all slots that the group serves.
    pub(super) fn read<'a>(&'a self, uid: u64, slots: Option<&'a SlotSet>) -> OptimisticRead<'a> {
        OptimisticRead { state: self, uid, slots, attempts: 0, data: None }
    }
}

impl OptimisticRead<'_> {
    /// Begins the next attempt. `None` if this group never had an image of the collection.
    pub(super) fn attempt(&mut self) -> Result<Option<CollectionView<'_>>, StateError> {
        self.attempts += 1;
        let data = &**self.data.insert(self.state.data());
        let apply_lock = (self.attempts >= MAX_ATTEMPTS).then(|| data.apply_lock.lock());
        let slots_version = data.slots_version.now();
        let only = slots_to_read(&data.slots(), self.slots)?;
        let collection = data.collections.to_read(self.uid)?;
        Ok(collection.map(|collection| CollectionView { data, collection, only, slots_version, apply_lock }))
    }
}

impl CollectionView<'_> {
    /// The index of a named vector; `None` if no image here has had it yet. Fails if it is dropped, which a caller with an old
    /// cluster map cannot know.
    pub(super) fn vector(&self, id: VectorId) -> Result<Option<Arc<VectorIndex>>, StateError> {
        let found = self.collection.vector(id);
        match found.is_none().then(|| self.data.collections.stored(self.collection.uid)).flatten() {
            Some(stored) if id <= stored.last_vector_id && !stored.vectors.contains_key(&id) => {
                Err(StateError::VectorDropped)
            }
            _ => Ok(found),
        }
    }

    /// Whether changes wait for this attempt, which is the last one.
    pub(super) fn blocks_changes(&self) -> bool {
        self.apply_lock.is_some()
    }

    /// Whether the result of this attempt is valid. `raced`: whether records that it needed have changed meanwhile.
    pub(super) fn is_consistent(&self, raced: bool) -> bool {
        self.blocks_changes() || (!raced && self.data.slots_version.is_unchanged_since(self.slots_version))
    }
}

/// The slots to which a read must be limited; `None` if the group has no records of other slots.
fn slots_to_read(slots: &Slots, asked: Option<&SlotSet>) -> Result<Option<SlotSet>, StateError> {
    match asked {
        Some(asked) if !slots.are_readable(asked) => Err(StateError::SlotsMoved),
        Some(asked) => Ok(slots.holds_records_outside(asked).then(|| asked.clone())),
        None => Ok(Some(slots.readable_slots()).filter(|readable_slots| slots.holds_records_outside(readable_slots))),
    }
}
