//! Lets each read see one moment of the table and the indexes, while further entries are applied.
//!
//! The table has snapshots of its own. The attribute index changes at the moment of publication, under its lock, so a read
//! evaluates its filters as it takes its snapshot. A vector index gets new values before that moment, and keeps removed ones
//! until the reads from before have ended.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use omma_common::ids::FieldId;
use omma_index::attributes::AttributeIndex;
use omma_proto::internal::v1::StoredCollection;
use parking_lot::RwLockWriteGuard;

use super::data::{ReplicaData, Retired};
use crate::group::state_machine::StateError;
use crate::images::indexes::cache::ValuePlace;
use crate::images::indexes::changes::IndexChange;
use crate::images::indexes::collection::Indexes;
use crate::images::indexes::vector::VectorIndex;
use crate::images::store::documents::open_embeddings;
use crate::images::store::slots::Slots;
use crate::store::{Batch, TableView};

/// Longest wait of a batch for the reads of its attribute indexes. After that their changes are deferred.
const PATIENCE: Duration = Duration::from_millis(20);

/// One collection at one moment.
pub(in crate::images) struct Moment {
    pub(in crate::images) applied: u64,
    pub(in crate::images) slots: Arc<Slots>,
    pub(in crate::images) table: TableView,
    /// Without fields if this group's log has never named it.
    pub(in crate::images) collection: Arc<StoredCollection>,
    /// `None` before its first image.
    pub(in crate::images) indexes: Option<Arc<Indexes>>,
    pub(in crate::images) vectors: BTreeMap<FieldId, Arc<VectorIndex>>,
    _lease: Arc<()>,
}

/// The state after a batch of entries.
pub(in crate::images) struct NextMoment {
    pub(in crate::images) applied: u64,
    pub(in crate::images) slots: Arc<Slots>,
    pub(in crate::images) batch: Batch,
    /// Approximate size of what the batch removes.
    pub(in crate::images) removed_bytes: u64,
    /// Those that have changed.
    pub(in crate::images) collections: HashMap<u64, StoredCollection>,
    /// By the uids of their collections, in order.
    pub(in crate::images) index_changes: BTreeMap<u64, Vec<IndexChange>>,
}

impl ReplicaData {
    /// The states of the slots.
    pub(in crate::images) fn slots(&self) -> Arc<Slots> {
        self.published.lock().slots.clone()
    }

    pub(in crate::images) fn applied(&self) -> u64 {
        self.published.lock().applied
    }

    /// A collection as it is now. Fails if it is dropped, which a caller with an old cluster map cannot know.
    pub(in crate::images) fn moment(&self, uid: u64) -> Result<Moment, StateError> {
        let published = self.published.lock();
        let collection = self.collections.stored(uid).unwrap_or_else(|| {
            Arc::new(StoredCollection {
                uid,
                ..Default::default()
            })
        });
        if collection.dropped {
            return Err(StateError::Dropped);
        }
        let indexes = self.collections.live(uid);
        Ok(Moment {
            applied: published.applied,
            slots: published.slots.clone(),
            table: published.table.clone().unwrap_or_else(|| self.table.view()),
            vectors: indexes
                .as_ref()
                .map(|indexes| indexes.vectors.read().clone())
                .unwrap_or_default(),
            collection,
            indexes,
            _lease: published.lease.clone(),
        })
    }

    /// The same, and what `select` finds in its attribute index at that moment. Writes of the collection wait for it.
    pub(in crate::images) fn moment_with<T>(
        &self,
        uid: u64,
        select: impl FnOnce(&Moment, &AttributeIndex) -> T,
    ) -> Result<(Moment, T), StateError> {
        let indexes = match self.collections.live(uid) {
            Some(indexes) => indexes,
            None => {
                let moment = self.moment(uid)?;
                let Some(indexes) = moment.indexes.clone() else {
                    let selected = select(&moment, &AttributeIndex::default());
                    return Ok((moment, selected));
                };
                indexes
            }
        };
        let mut attributes = indexes.attributes.read();
        let mut moment = self.moment(uid)?;
        if indexes.is_behind(moment.applied) {
            drop((attributes, moment));
            let mut locked = indexes.attributes.write();
            moment = self.moment(uid)?;
            indexes.catch_up(&mut locked, moment.applied)?;
            attributes = RwLockWriteGuard::downgrade(locked);
        }
        let selected = select(&moment, &attributes);
        Ok((moment, selected))
    }

    /// Writes a batch, and lets new reads see it. The caller holds the apply lock.
    pub(in crate::images) fn publish(&self, next: NextMoment) -> Result<(), StateError> {
        let NextMoment {
            applied,
            slots,
            batch,
            removed_bytes,
            collections,
            mut index_changes,
        } = next;
        // The same batch may have dropped the collection.
        index_changes.retain(|uid, _| collections.get(uid).is_some_and(|stored| !stored.dropped));
        let indexes: Vec<_> = index_changes
            .keys()
            .map(|uid| self.collections.live_or_new(*uid))
            .collect();
        let mut retired = Vec::new();
        for (indexes, changes) in indexes.iter().zip(index_changes.values()) {
            self.change_vectors(indexes, &collections[&indexes.uid], changes, applied, &mut retired)?;
        }
        self.published.lock().table = Some(self.table.view());
        self.apply_removing(batch, removed_bytes)?;
        let (mut locked, until) = (Vec::new(), Instant::now() + PATIENCE);
        for (indexes, changes) in indexes.iter().zip(index_changes.into_values()) {
            if indexes.defer(applied, changes, &self.table)
                && let Some(mut attributes) = indexes.attributes.try_write_until(until)
            {
                indexes.catch_up(&mut attributes, applied)?;
                locked.push(attributes);
            }
        }
        let mut published = self.published.lock();
        let dropped = self.collections.update(collections.into_values());
        (published.applied, published.slots, published.table) = (applied, slots, None);
        let lease = (!retired.is_empty()).then(|| Arc::downgrade(&std::mem::take(&mut published.lease)));
        drop((published, locked, dropped));
        self.retired
            .lock()
            .extend(lease.map(|lease| Retired { lease, values: retired }));
        self.remove_retired();
        Ok(())
    }

    fn change_vectors(
        &self,
        indexes: &Indexes,
        stored: &StoredCollection,
        changes: &[IndexChange],
        applied: u64,
        retired: &mut Vec<(Weak<VectorIndex>, ValuePlace)>,
    ) -> Result<(), StateError> {
        for change in changes {
            match *change {
                // The same batch may have dropped the field.
                IndexChange::AddEmbeddings { field, doc, ref value }
                    if let Some(config) = self.config.index(stored, field) =>
                {
                    indexes
                        .vector_or_new(field, config)?
                        .insert(doc, value.version, &open_embeddings(&value.bytes)?);
                }
                IndexChange::RemoveEmbeddings { field, version } if let Some(vector) = indexes.vector(field) => {
                    vector.retire(version, applied);
                    retired.push((Arc::downgrade(&vector), (indexes.uid, field, version)));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Removes the retired values that no read has any more.
    pub(in crate::images) fn remove_retired(&self) {
        let mut retired = self.retired.lock();
        while let Some(Retired { values, .. }) = retired.pop_front_if(|oldest| oldest.lease.strong_count() == 0) {
            for (vector, place @ (_, _, version)) in values {
                // First, so that a read which no longer sees that it is retired asks the table.
                self.cache.remove(place);
                vector.upgrade().into_iter().for_each(|vector| vector.remove(version));
            }
        }
    }
}
