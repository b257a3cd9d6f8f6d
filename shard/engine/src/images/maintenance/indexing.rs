//! Schedules indexing across collections, and writes and invalidates checkpoints, the on-disk copies of indexes.
//!
//! A restart loads the latest checkpoint, and replays two kinds of entries from the table: *tombstones* for removed
//! embeddings, and *change lists* of the documents that were updated or removed. After a new checkpoint is written, the
//! entries that it makes obsolete are deleted.

use std::collections::{BTreeMap, HashSet};
use std::io::Write;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use omma_cluster::uid::CollectionUid;
use omma_common::ids::FieldId;
use omma_index::{MaintenanceContext, attributes};
use omma_raft::LogIndex;
use omma_raft::store::{Batch, Value};
use parking_lot::Mutex;
use rand::seq::SliceRandom;

use super::{BATCH_SIZE, MIN_IDLE_WAIT};
use crate::error::StateError;
use crate::images::indexes::checkpoint;
use crate::images::indexes::collection::Indexes;
use crate::images::indexes::vector::VectorIndex;
use crate::images::replica::Replica;
use crate::images::replica::data::ReplicaData;
use crate::images::schema_of;
use crate::images::store::keys::{self, Version};
use crate::metrics::CHECKPOINT_SECONDS;

/// The longest pause that [`interleave_indexing`] leaves between two rounds of indexing.
const MAX_INDEXING_PAUSE: Duration = Duration::from_secs(4);

/// Calls `work` with the context that sealing, merging and calibrating the index of `field` need.
pub(super) fn with_context<T>(
    data: &ReplicaData,
    uid: CollectionUid,
    field: FieldId,
    vector_index: &VectorIndex,
    work: impl FnOnce(&MaintenanceContext<StateError>) -> T,
) -> T {
    // Requesting a query sample may load a text encoder, which is worthwhile only for a large index.
    let query_sample = if vector_index.index.is_large() {
        data.config.query_samples.get(uid, field)
    } else {
        None
    };
    let read_vectors = |version| match vector_index.read_vectors(&data.table, uid, field, version) {
        // One damaged value must not stop all indexing. The index then uses its own approximate copy of the vectors.
        Err(error @ StateError::Damaged(_)) => {
            tracing::error!(collection_uid = uid.0, field, %error, "cannot read a vector for indexing");
            Ok(Vec::new())
        }
        result => result,
    };
    work(&MaintenanceContext {
        budget: &data.config.background,
        query_sample: query_sample.as_deref(),
        is_bulk_loading: vector_index.index.is_bulk_loading(),
        is_memory_low: data.config.memory.is_half_full(),
        ..MaintenanceContext::new(&read_vectors)
    })
}

/// Indexes a batch of new images in each vector index of a collection. Returns whether more may be pending.
pub(super) fn index_pending(data: &ReplicaData, collection: &Indexes) -> Result<bool, StateError> {
    let vectors = collection.vectors.read().clone();
    let mut has_backlog = false;
    for (field, vector_index) in &vectors {
        has_backlog |= with_context(data, collection.uid, *field, vector_index, |context| {
            vector_index.index.index_pending(context, BATCH_SIZE)
        })?;
    }
    Ok(has_backlog)
}

/// Merges the newest small segments of an index, for use while its regular merges cannot run.
pub(super) fn merge_small_segments(
    data: &ReplicaData,
    vector_index: &VectorIndex,
    context: &MaintenanceContext<StateError>,
    should_continue: &dyn Fn() -> bool,
) -> Result<(), StateError> {
    /// A process runs one such merge at a time, so that several do not count on the same free memory.
    static SMALL_MERGE_LOCK: Mutex<()> = Mutex::new(());
    /// During the merge, new vectors are sealed only once there are this many. Sealing sooner would create small
    /// segments faster than they can be merged. Not sealing at all would make writes fail with `INDEX_BEHIND`.
    const MAX_BACKLOG: usize = 30_000;

    let Some(_guard) = SMALL_MERGE_LOCK.try_lock() else {
        return Ok(());
    };
    let has_memory_for = |bytes| data.config.memory.check_room_for_maintenance(bytes).is_ok();
    let index = &vector_index.index;
    index.merge_small_segments(context, has_memory_for, || {
        if index.stats().unindexed >= MAX_BACKLOG {
            // After an error, the main loop of the maintenance thread tries again, and reports it.
            let _ = index.seal_if_full(context);
        }
        should_continue()
    })
}

/// Returns a callback for long-running work to call frequently.
///
/// The callback indexes new images for up to about half of the elapsed time, so that the backlog does not grow
/// unchecked. It returns the result of `should_continue`, which tells the work whether to continue.
pub(super) fn interleave_indexing(data: &ReplicaData, should_continue: impl Fn() -> bool) -> impl FnMut() -> bool {
    let mut next_indexing = Instant::now();
    move || {
        let started = Instant::now();
        if started >= next_indexing && should_continue() {
            index_next_batches(data, &should_continue);
            // Give the caller's work as much time as the indexing just took.
            next_indexing = Instant::now() + started.elapsed().clamp(MIN_IDLE_WAIT, MAX_INDEXING_PAUSE);
        }
        should_continue()
    }
}

/// Indexes a batch of new images, and merges small segments. Errors are ignored here, because the main loop of the
/// maintenance thread does the same work, and reports its errors.
fn index_next_batches(data: &ReplicaData, should_continue: &dyn Fn() -> bool) {
    let _ = for_each_collection_fairly(data, |collection| {
        collection.try_apply_deferred_index_updates(data.applied_index())?;
        let vectors = collection.vectors.read().clone();
        for (field, vector_index) in &vectors {
            let _ = with_context(data, collection.uid, *field, vector_index, |context| {
                merge_small_segments(data, vector_index, context, should_continue)
            });
        }
        Ok(index_pending(data, collection).unwrap_or(false))
    });
}

/// Runs `work` on the collections in random order, and returns whether any of them has more work.
///
/// `work` returns whether its collection has more work left. After it has returned `true`, the other collections of the
/// same tenant are skipped in this call, so that a tenant with many collections gets no more time than other tenants.
pub(super) fn for_each_collection_fairly(
    data: &ReplicaData,
    mut work: impl FnMut(&Indexes) -> Result<bool, StateError>,
) -> Result<bool, StateError> {
    let mut collections = data.collections.all_indexes();
    collections.shuffle(&mut rand::rng());

    let mut busy_tenants = HashSet::new();
    for collection in collections {
        let tenant = collection.tenant.load(Ordering::Relaxed);
        if !busy_tenants.contains(&tenant) && work(&collection)? {
            busy_tenants.insert(tenant);
        }
    }
    Ok(!busy_tenants.is_empty())
}

/// Marks the checkpoint of a collection as outdated, for example because it contains embeddings that were since removed
/// from the indexes. A large collection then gets a new checkpoint. A small collection loses its checkpoint.
pub(super) fn invalidate_checkpoint(data: &ReplicaData, collection: &Indexes) -> Result<(), StateError> {
    discount_checkpoint(data, collection, usize::MAX)
}

/// Lowers the number of embeddings that the checkpoint of a collection is considered to cover by `count`. As many
/// embeddings then count as new, so the next checkpoint is due sooner. A small collection loses its checkpoint.
pub(super) fn discount_checkpoint(data: &ReplicaData, collection: &Indexes, count: usize) -> Result<(), StateError> {
    let mut extent = collection.checkpoint_extent.lock();
    extent.embedding_count = extent.embedding_count.saturating_sub(count);
    drop(extent);

    let stats = collection.stats();
    if stats.indexed + stats.unindexed >= checkpoint::MIN_NEW_IMAGES {
        return Ok(());
    }

    // The collection is too small to get a new checkpoint.
    remove_checkpoint(data, collection)
}

/// Removes the checkpoint of a collection, and the table entries that only a restart from it needs.
pub(super) fn remove_checkpoint(data: &ReplicaData, collection: &Indexes) -> Result<(), StateError> {
    // Delete the change lists last: a restart needs them for as long as the old checkpoint exists.
    checkpoint::remove(&data.checkpoint_dir, collection.uid)?;
    *collection.checkpoint_extent.lock() = checkpoint::CheckpointExtent::default();
    ObsoleteEntries::find(data, collection)?.delete(data, collection)
}

/// Writes a checkpoint of a collection's indexes, and deletes the table entries that it makes obsolete.
pub(super) fn write_checkpoint(replica: &Replica, data: &ReplicaData, collection: &Indexes) -> Result<(), StateError> {
    let started = Instant::now();
    // Collect the obsolete entries before the indexes are exported. The entries of changes that happen during the
    // export then stay in the table, and a restart replays them.
    let obsolete = ObsoleteEntries::find(data, collection)?;
    let Some(stored_collection) = data.collections.get(collection.uid) else {
        return Ok(());
    };

    let vectors: BTreeMap<_, _> = schema_of(&stored_collection)
        .fields
        .keys()
        .filter_map(|id| Some((*id, collection.vector_index(*id)?)))
        .collect();
    let fields: Vec<_> = vectors.keys().copied().collect();
    let layout = collection.layout_digests();
    let exports: BTreeMap<_, _> = vectors
        .iter()
        .map(|(field, vector_index)| (*field, vector_index.index.export()))
        .collect();
    let segments: Vec<_> = exports.values().flat_map(|export| export.sealed_segments()).collect();

    let write_root = |field: FieldId, out: &mut dyn Write| {
        let export = &exports[&field];
        export.write_root(out).map(|()| checkpoint::CheckpointExtent {
            watermark: export.watermark,
            embedding_count: export.indexed_count,
        })
    };
    let write_attributes = |out: &mut dyn Write| {
        // `attributes_as_of` applies the queued updates to the attribute index. Its read guard is not needed.
        drop(
            collection
                .attributes_as_of(data.applied_index())
                .map_err(std::io::Error::other)?,
        );
        attributes::export(&collection.attributes, out)?;
        // The checkpoint must not contain records that a crash could still lose.
        replica.store.flush().map_err(std::io::Error::other)
    };
    let extent = checkpoint::write(
        &data.checkpoint_dir,
        &stored_collection,
        &fields,
        &segments,
        write_root,
        write_attributes,
    )?;

    *collection.checkpoint_extent.lock() = extent;
    *collection.checkpoint_layout.lock() = layout;
    *replica.last_checkpoint_time.lock() = Some(Instant::now());
    CHECKPOINT_SECONDS.observe_duration(started.elapsed());
    obsolete.delete(data, collection)?;
    tracing::info!(
        group = replica.group,
        collection_uid = collection.uid.0,
        images = extent.embedding_count,
        memory = collection.memory_bytes(),
        took = ?started.elapsed(),
        "checkpoint written"
    );
    Ok(())
}

/// Invalidates the checkpoint if the change lists in the table have grown too large. Replacing or removing the
/// checkpoint then deletes the lists.
///
/// This happens only if the collection is too small for checkpoints, or if changes outpace the optional ones.
pub(super) fn limit_change_lists(data: &ReplicaData, collection: &Indexes) -> Result<(), StateError> {
    const MIN_CHANGES: u64 = 10_000;
    const CHANGES_PER_IMAGE: u64 = 4;

    let max_changes = MIN_CHANGES.max(CHANGES_PER_IMAGE * collection.attributes.read().len() as u64);
    if collection.changes_since_checkpoint.load(Ordering::Relaxed) > max_changes {
        invalidate_checkpoint(data, collection)
    } else {
        Ok(())
    }
}

/// The table entries that a restart no longer needs once the next checkpoint is written.
struct ObsoleteEntries {
    table_keys: Vec<Value>,
    /// The value of [`Indexes::changes_since_checkpoint`] when the entries were collected.
    change_count: u64,
}

impl ObsoleteEntries {
    fn find(data: &ReplicaData, collection: &Indexes) -> Result<Self, StateError> {
        // The lock ensures that every entry in the view has already been passed to the indexes.
        let apply_lock = data.apply_lock.lock();
        let table = data.table.snapshot_view();
        let change_count = collection.changes_since_checkpoint.load(Ordering::Relaxed);
        drop(apply_lock);

        let uid = collection.uid;
        let vectors = collection.vectors.read().clone();
        let change_lists =
            table.range(keys::changed_documents(uid, LogIndex::ZERO)..=keys::changed_documents(uid, LogIndex::MAX));
        let mut table_keys = change_lists
            .map(|entry| Ok(entry?.0))
            .collect::<Result<Vec<_>, StateError>>()?;
        for (field, vector_index) in vectors {
            for entry in table.range(keys::tombstone(uid, field, 0)..=keys::tombstone(uid, field, Version::MAX)) {
                let key = entry?.0;
                // A tombstone is still needed if the next checkpoint may contain its embeddings.
                if !vector_index.contains_removed_value(keys::trailing_u64(&key)?) {
                    table_keys.push(key);
                }
            }
        }
        Ok(Self {
            table_keys,
            change_count,
        })
    }

    fn delete(self, data: &ReplicaData, collection: &Indexes) -> Result<(), StateError> {
        /// Number of entries deleted at once. Writes are blocked meanwhile.
        const KEYS_PER_BATCH: usize = 1_000;

        for table_keys in self.table_keys.chunks(KEYS_PER_BATCH) {
            let mut batch = Batch::default();
            for key in table_keys {
                batch.remove(key);
            }
            data.table.apply(batch)?;
        }
        collection
            .changes_since_checkpoint
            .fetch_sub(self.change_count, Ordering::Relaxed);
        Ok(())
    }
}
