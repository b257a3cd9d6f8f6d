//! Schedules indexing across collections, and writes and invalidates checkpoints, the on-disk copies of indexes.
//!
//! A restart loads the latest checkpoint, and replays two kinds of entries from the table: *tombstones* for removed
//! embeddings, and *change lists* of the documents that were updated or removed. After a new checkpoint is written, the
//! entries that it makes obsolete are deleted.

use std::collections::{BTreeMap, HashSet};
use std::io::Write;
use std::sync::atomic::Ordering;
use std::time::Instant;

use omma_common::ids::FieldId;
use omma_index::attributes;
use rand::seq::SliceRandom;

use super::{BATCH_SIZE, MIN_IDLE_WAIT};
use crate::group::state_machine::StateError;
use crate::images::indexes::checkpoint;
use crate::images::indexes::collection::Indexes;
use crate::images::indexes::vector::VectorIndex;
use crate::images::replica::Replica;
use crate::images::replica::data::ReplicaData;
use crate::images::schema_of;
use crate::images::store::documents::{DocumentReader, decode_embeddings};
use crate::images::store::keys::{self, Version};
use crate::metrics::CHECKPOINT_SECONDS;
use crate::store::{Batch, Value};

/// Returns a function that reads the embeddings of `field` with a given version from the live table.
///
/// The function returns no embeddings if that version has been replaced or removed. A *version* is the position in the
/// Raft log of the write that stored a value, and is the value's key in the vector index.
pub(super) fn embedding_reader<'a>(
    data: &'a ReplicaData,
    uid: u64,
    field: FieldId,
    vector_index: &'a VectorIndex,
) -> impl Fn(Version) -> Result<Vec<Vec<f32>>, StateError> + 'a {
    let collection = data.collections.get(uid).unwrap_or_default();
    move |version| {
        let images = DocumentReader {
            table: &*data.table,
            collection: &collection,
        };
        let value = images.value(field, vector_index.doc_for_version(version))?;
        let Some(value) = value.filter(|value| value.version == version) else {
            return Ok(Vec::new());
        };

        let embeddings = decode_embeddings(&value.bytes)?;
        Ok(embeddings.iter().map(|(_, embedding)| embedding.to_vec()).collect())
    }
}

/// Returns a callback for long-running work to call frequently.
///
/// The callback indexes new images for up to about half of the elapsed time, so that the backlog does not grow
/// unchecked. It returns the result of `should_continue`, which tells the work whether to continue.
pub(super) fn interleave_indexing(data: &ReplicaData, should_continue: impl Fn() -> bool) -> impl FnMut() -> bool {
    let mut next_indexing = Instant::now();
    move || {
        let started = Instant::now();
        if started >= next_indexing {
            index_next_batches(data);
            // Give the caller's work at least as much time as the indexing just took.
            next_indexing = Instant::now() + started.elapsed().max(MIN_IDLE_WAIT);
        }
        should_continue()
    }
}

/// Adds a batch of new images to the graphs. Errors are ignored here, because the main loop of the maintenance thread
/// makes the same calls, and reports their errors.
fn index_next_batches(data: &ReplicaData) {
    let _ = for_each_collection_fairly(data, |collection| {
        collection.try_apply_deferred(data.applied_index())?;
        let mut has_more = false;
        for vector_index in collection.vector_indexes() {
            // `link` inserts pending vectors into the HNSW graph, and returns whether more may be pending.
            has_more |= vector_index.index.link(BATCH_SIZE) == Ok(true);
        }
        Ok(has_more)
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
/// from the graphs. A large collection then gets a new checkpoint. A small collection loses its checkpoint.
pub(super) fn invalidate_checkpoint(data: &ReplicaData, collection: &Indexes) -> Result<(), StateError> {
    // With a count of 0, all embeddings count as new, which makes the next checkpoint due.
    collection.checkpoint_extent.lock().embedding_count = 0;
    let stats = collection.stats();
    if stats.graph + stats.unindexed >= checkpoint::MIN_NEW_IMAGES {
        return Ok(());
    }

    // The collection is too small to get a new checkpoint. Delete the change lists last: a restart needs them for as
    // long as the old checkpoint exists.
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
    let write_graph = |field, out: &mut dyn Write| vectors[&field].index.export(out);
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
        write_graph,
        write_attributes,
    )?;

    *collection.checkpoint_extent.lock() = extent;
    *replica.last_checkpoint_time.lock() = Some(Instant::now());
    CHECKPOINT_SECONDS.observe_duration(started.elapsed());
    obsolete.delete(data, collection)?;
    tracing::info!(
        group = replica.group,
        collection_uid = collection.uid,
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
/// A new checkpoint rewrites all graphs, so this happens only when the lists hold several changes for each image.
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
        let change_lists = table.range(keys::changed_documents(uid, 0)..=keys::changed_documents(uid, u64::MAX));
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
