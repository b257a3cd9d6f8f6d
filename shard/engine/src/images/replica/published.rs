//! Snapshot isolation: a read sees the table and the indexes at one applied index, while later entries are being
//! applied.
//!
//! A batch of Raft log entries becomes visible when it is *published*. A replica keeps its data in three structures,
//! each of which provides isolation differently:
//!
//! - The table, a key-value store that holds the images, has its own snapshots.
//! - The attribute index is updated in place, under its write lock, as the batch is published. A read therefore
//!   evaluates its filters while it takes its snapshot, holding the read lock.
//! - A vector index receives new values before the batch is published, and reads ignore versions that are too new. It
//!   keeps removed values, marked as *retired*, until all earlier reads have finished.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use omma_cluster::uid::CollectionUid;
use omma_common::ids::FieldId;
use omma_index::attributes::AttributeIndex;
use omma_proto_internal::v1::StoredCollection;
use omma_raft::LogIndex;
use omma_raft::store::{Batch, TableView};
use parking_lot::RwLockWriteGuard;

use super::data::{ReplicaData, RetiredValues};
use crate::error::StateError;
use crate::images::indexes::cache::ValueKey;
use crate::images::indexes::changes::IndexChange;
use crate::images::indexes::collection::Indexes;
use crate::images::indexes::vector::VectorIndex;
use crate::images::store::documents::decode_embeddings;
use crate::images::store::slots::Slots;

/// How long a batch waits in total for reads to release its attribute indexes. After that, its updates are *deferred*:
/// they stay in a queue, which the next read of the collection applies first.
const ATTRIBUTE_LOCK_TIMEOUT: Duration = Duration::from_millis(20);

/// A consistent view of one collection at one applied index.
pub(in crate::images) struct CollectionView {
    pub(in crate::images) applied_index: LogIndex,
    pub(in crate::images) slots: Arc<Slots>,
    pub(in crate::images) table: TableView,
    /// Has no schema if this group has never seen the collection.
    pub(in crate::images) collection: Arc<StoredCollection>,
    /// `None` until the first write to the collection.
    pub(in crate::images) indexes: Option<Arc<Indexes>>,
    pub(in crate::images) vectors: BTreeMap<FieldId, Arc<VectorIndex>>,
    /// Counts this view as a running read. While the guard exists, the vector indexes keep every value that the view
    /// can see, even if a later write removes the value.
    _read_guard: Arc<()>,
}

/// The effects of a batch of log entries, ready to be published.
pub(in crate::images) struct PreparedBatch {
    pub(in crate::images) applied_index: LogIndex,
    pub(in crate::images) slots: Arc<Slots>,
    pub(in crate::images) batch: Batch,
    /// Approximate size in bytes of the data that the batch removes.
    pub(in crate::images) removed_bytes: u64,
    /// The collections that the batch changes, by UID.
    pub(in crate::images) collections: HashMap<CollectionUid, StoredCollection>,
    /// The index updates of the batch, in order, by collection UID.
    pub(in crate::images) index_changes: BTreeMap<CollectionUid, Vec<IndexChange>>,
}

impl ReplicaData {
    /// Which hash slots of image IDs this group serves, as of the last published batch.
    pub(in crate::images) fn slots(&self) -> Arc<Slots> {
        self.published.lock().slots.clone()
    }

    /// The log index of the last published entry.
    pub(in crate::images) fn applied_index(&self) -> LogIndex {
        self.published.lock().applied_index
    }

    /// Returns a view of a collection at the last published index.
    ///
    /// # Errors
    /// Returns [`StateError::CollectionDropped`] if the collection is dropped. A coordinator with stale cluster
    /// metadata may still request such a collection.
    pub(in crate::images) fn view(&self, uid: CollectionUid) -> Result<CollectionView, StateError> {
        let published = self.published.lock();
        let collection = self.collections.get(uid).unwrap_or_else(|| {
            Arc::new(StoredCollection {
                uid: uid.0,
                ..Default::default()
            })
        });
        if collection.dropped {
            return Err(StateError::CollectionDropped);
        }

        let indexes = self.collections.indexes(uid);
        Ok(CollectionView {
            applied_index: published.applied_index,
            slots: published.slots.clone(),
            table: published.table.clone().unwrap_or_else(|| self.table.snapshot_view()),
            vectors: indexes
                .as_ref()
                .map(|indexes| indexes.vectors.read().clone())
                .unwrap_or_default(),
            collection,
            indexes,
            _read_guard: published.read_guard.clone(),
        })
    }

    /// Returns a view like [`Self::view`], and the result of running `select` on the attribute index as of that view.
    ///
    /// The attribute index is read-locked while `select` runs, which delays or defers updates to it.
    pub(in crate::images) fn view_and_select<T>(
        &self,
        uid: CollectionUid,
        select: impl FnOnce(&CollectionView, &AttributeIndex) -> T,
    ) -> Result<(CollectionView, T), StateError> {
        let indexes = match self.collections.indexes(uid) {
            Some(indexes) => indexes,
            None => {
                let view = self.view(uid)?;
                // The first write may have created the indexes in the meantime.
                let Some(indexes) = view.indexes.clone() else {
                    let selected = select(&view, &AttributeIndex::default());
                    return Ok((view, selected));
                };
                indexes
            }
        };

        let mut attributes = indexes.attributes.read();
        let mut view = self.view(uid)?;
        if indexes.has_deferred_updates(view.applied_index) {
            // Apply the deferred updates first, which needs the write lock.
            drop(attributes);
            drop(view);
            let mut write_guard = indexes.attributes.write();
            view = self.view(uid)?;
            indexes.apply_deferred(&mut write_guard, view.applied_index)?;
            attributes = RwLockWriteGuard::downgrade(write_guard);
        }

        let selected = select(&view, &attributes);
        Ok((view, selected))
    }

    /// Writes a batch to the table and the indexes, and makes it visible to new reads. The caller holds the apply lock.
    pub(in crate::images) fn publish(&self, prepared_batch: PreparedBatch) -> Result<(), StateError> {
        let PreparedBatch {
            applied_index,
            slots,
            batch,
            removed_bytes,
            collections,
            mut index_changes,
        } = prepared_batch;
        // Skip the index updates of collections that the same batch has dropped.
        index_changes.retain(|uid, _| {
            collections
                .get(uid)
                .is_some_and(|stored_collection| !stored_collection.dropped)
        });
        let indexes: Vec<_> = index_changes
            .keys()
            .map(|uid| self.collections.get_or_create_indexes(*uid))
            .collect();

        let mut retired = Vec::new();
        for (indexes, changes) in indexes.iter().zip(index_changes.values()) {
            self.update_vector_indexes(
                indexes,
                &collections[&indexes.uid],
                changes,
                applied_index,
                &mut retired,
            )?;
        }

        // Reads keep using a snapshot of the old table until the batch is published.
        self.published.lock().table = Some(self.table.snapshot_view());
        self.write_batch(batch, removed_bytes)?;

        // Updated attribute indexes stay locked until the batch is published, so that no read sees them early.
        let mut attribute_locks = Vec::new();
        let deadline = Instant::now() + ATTRIBUTE_LOCK_TIMEOUT;
        for (indexes, changes) in indexes.iter().zip(index_changes.into_values()) {
            // All updates go through the queue of deferred updates. Apply them now if that is cheap and the lock
            // becomes free in time. Otherwise they stay queued.
            let is_cheap_to_apply = indexes.enqueue_updates(applied_index, changes, &self.table);
            if is_cheap_to_apply && let Some(mut attributes) = indexes.attributes.try_write_until(deadline) {
                indexes.apply_deferred(&mut attributes, applied_index)?;
                attribute_locks.push(attributes);
            }
        }

        let mut published = self.published.lock();
        let dropped_indexes = self.collections.update(collections.into_values());
        published.applied_index = applied_index;
        published.slots = slots;
        published.table = None;
        // Every read holds a clone of `read_guard`. Give new reads a fresh `Arc`, so that the reference count of the
        // old `Arc` reaches zero when the last read that can see the retired values finishes.
        let old_read_guard = if retired.is_empty() {
            None
        } else {
            Some(Arc::downgrade(&std::mem::take(&mut published.read_guard)))
        };
        drop(published);
        drop(attribute_locks);
        // Freeing indexes is slow, so it happens after the locks are released.
        drop(dropped_indexes);

        if let Some(read_guard) = old_read_guard {
            self.retired.lock().push_back(RetiredValues {
                read_guard,
                values: retired,
            });
        }
        self.remove_retired();
        Ok(())
    }

    /// Inserts new embeddings into the vector indexes. Marks removed embeddings as retired, and appends them to
    /// `retired`.
    fn update_vector_indexes(
        &self,
        indexes: &Indexes,
        stored_collection: &StoredCollection,
        changes: &[IndexChange],
        applied_index: LogIndex,
        retired: &mut Vec<(Weak<VectorIndex>, ValueKey)>,
    ) -> Result<(), StateError> {
        for change in changes {
            match *change {
                // If the same batch has dropped the field, there is no index configuration, and the value is skipped.
                IndexChange::AddEmbeddings { field, doc, ref value }
                    if let Some(config) = self.config.index_config(stored_collection, field) =>
                {
                    indexes.get_or_create_vector_index(field, config)?.insert(
                        doc,
                        value.version,
                        &decode_embeddings(&value.bytes)?,
                    );
                }
                IndexChange::RemoveEmbeddings { field, version }
                    if let Some(vector_index) = indexes.vector_index(field) =>
                {
                    vector_index.retire(version, applied_index);
                    retired.push((Arc::downgrade(&vector_index), (indexes.uid, field, version)));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns a function that tells whether a running read can still see any value that has been removed so far.
    pub(in crate::images) fn watch_readers_of_removed_values(&self) -> impl Fn() -> bool + use<> {
        let retired = self.retired.lock();
        let read_guards: Vec<_> = retired.iter().map(|values| values.read_guard.clone()).collect();
        move || read_guards.iter().any(|guard| guard.strong_count() > 0)
    }

    /// Removes retired values from the vector indexes once no read can see them.
    pub(in crate::images) fn remove_retired(&self) {
        let mut retired = self.retired.lock();
        while let Some(RetiredValues { values, .. }) =
            retired.pop_front_if(|oldest| oldest.read_guard.strong_count() == 0)
        {
            for (vector_index, cache_key) in values {
                let (_, _, version) = cache_key;
                // Evict the value from the cache first. Removing it from the index also clears its retired mark, after
                // which a read would mistake a cached copy for a live value.
                self.cache.remove(cache_key);
                if let Some(vector_index) = vector_index.upgrade() {
                    vector_index.remove(version);
                }
            }
        }
    }
}
