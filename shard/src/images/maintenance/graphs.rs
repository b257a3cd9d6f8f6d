//! What the maintenance thread gives the indexes, and their checkpoints. Also deletes the tombstones and recorded changes that no restart needs
//! any more.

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
use crate::images::store::documents::{Images, open_embeddings};
use crate::images::store::keys::{self, Version};
use crate::metrics::CHECKPOINT_SECONDS;
use crate::store::{Batch, Value};

/// Reads the embeddings of a field by their versions, as they are now.
pub(super) fn stored<'a>(
    data: &'a ReplicaData,
    uid: u64,
    (field, vector): (FieldId, &'a VectorIndex),
) -> impl Fn(Version) -> Result<Vec<Vec<f32>>, StateError> + 'a {
    let collection = data.collections.stored(uid).unwrap_or_default();
    move |version| {
        let value = Images {
            table: &*data.table,
            collection: &collection,
        }
        .value(field, vector.doc_of(version))?;
        let Some(value) = value.filter(|value| value.version == version) else {
            return Ok(Vec::new());
        };
        Ok(open_embeddings(&value.bytes)?
            .iter()
            .map(|(_, numbers)| numbers.to_vec())
            .collect())
    }
}

/// What long work calls often. It lets the graphs go on, for about half of the time, and returns whether the work `is_needed`.
pub(super) fn amid_work(data: &ReplicaData, is_needed: impl Fn() -> bool) -> impl FnMut() -> bool {
    let mut next = Instant::now();
    move || {
        let begun = Instant::now();
        if begun >= next {
            link_all(data);
            next = Instant::now() + begun.elapsed().max(MIN_IDLE_WAIT);
        }
        is_needed()
    }
}

/// Gives all indexes some new images. If that fails, it fails again in the next round, which reports it.
fn link_all(data: &ReplicaData) {
    drop(in_turns(data, |collection| {
        collection.try_catch_up(data.applied())?;
        Ok(collection
            .all_vectors()
            .iter()
            .filter(|vector| vector.index.link(BATCH_SIZE) == Ok(true))
            .count()
            > 0)
    }));
}

/// Does `work` on the collections in random order. Once it says that one has more to do, the others of that tenant wait for the
/// next call. Returns whether any has.
pub(super) fn in_turns(
    data: &ReplicaData,
    mut work: impl FnMut(&Indexes) -> Result<bool, StateError>,
) -> Result<bool, StateError> {
    let (mut all, mut busy) = (data.collections.all_live(), HashSet::new());
    all.shuffle(&mut rand::rng());
    for collection in all {
        let tenant = collection.tenant.load(Ordering::Relaxed);
        if !busy.contains(&tenant) && work(&collection)? {
            busy.insert(tenant);
        }
    }
    Ok(!busy.is_empty())
}

/// Has the checkpoint replaced, because it contains embeddings that the graphs no longer know of.
pub(super) fn outdate_checkpoint(data: &ReplicaData, collection: &Indexes) -> Result<(), StateError> {
    collection.covered.lock().count = 0;
    let stats = collection.stats();
    if stats.graph + stats.unindexed >= checkpoint::MIN_NEW_IMAGES {
        return Ok(());
    }
    // So few images get no new one. What is recorded goes last, because a restart needs it as long as it finds the old one.
    checkpoint::remove(&data.checkpoints, collection.uid)?;
    *collection.covered.lock() = checkpoint::CheckpointExtent::default();
    Obsolete::find(data, collection)?.delete(data, collection)
}

pub(super) fn write_checkpoint(state: &Replica, data: &ReplicaData, collection: &Indexes) -> Result<(), StateError> {
    // Found before the export: whatever changes from now on stays recorded, and a restart repeats it.
    let (started, obsolete) = (Instant::now(), Obsolete::find(data, collection)?);
    let Some(stored) = data.collections.stored(collection.uid) else {
        return Ok(());
    };
    let indexes: BTreeMap<_, _> = schema_of(&stored)
        .fields
        .keys()
        .filter_map(|id| Some((*id, collection.vector(*id)?)))
        .collect();
    let attributes = |out: &mut dyn Write| {
        drop(
            collection
                .attributes_as_of(data.applied())
                .map_err(std::io::Error::other)?,
        );
        attributes::export(&collection.attributes, out)?;
        // The indexes must not contain records that a crash can still lose.
        state.store.flush().map_err(std::io::Error::other)
    };
    let (ids, export) = (Vec::from_iter(indexes.keys().copied()), |id, out: &mut dyn Write| {
        indexes[&id].index.export(out)
    });
    let covered = checkpoint::write(&data.checkpoints, &stored, &ids, export, attributes)?;
    *collection.covered.lock() = covered;
    *state.last_checkpoint_time.lock() = Some(Instant::now());
    CHECKPOINT_SECONDS.observe_duration(started.elapsed());
    obsolete.delete(data, collection)?;
    tracing::info!(
        group = state.group,
        collection_uid = collection.uid,
        images = covered.count,
        memory = collection.memory_bytes(),
        took = ?started.elapsed(),
        "checkpoint written"
    );
    Ok(())
}

/// Has the checkpoint replaced once far more changes are recorded than there are images. That writes all graphs again, which a
/// single change of each image is not worth.
pub(super) fn limit_changes(data: &ReplicaData, collection: &Indexes) -> Result<(), StateError> {
    const MIN_CHANGES: u64 = 10_000;
    const CHANGES_PER_IMAGE: u64 = 4;
    let most = MIN_CHANGES.max(CHANGES_PER_IMAGE * collection.attributes.read().len() as u64);
    if collection.changed.load(Ordering::Relaxed) > most {
        outdate_checkpoint(data, collection)
    } else {
        Ok(())
    }
}

/// The entries of the table that a checkpoint from now on does not need.
struct Obsolete {
    table_keys: Vec<Value>,
    /// See [`Indexes::changed`].
    changed: u64,
}

impl Obsolete {
    fn find(data: &ReplicaData, collection: &Indexes) -> Result<Self, StateError> {
        // Applying entries holds this lock from before it stores something until the indexes know of it.
        let apply_lock = data.apply_lock.lock();
        let (table, changed) = (data.table.view(), collection.changed.load(Ordering::Relaxed));
        drop(apply_lock);
        let (uid, vectors) = (collection.uid, collection.vectors.read().clone());
        let recorded = table.range(keys::changed_documents(uid, 0)..=keys::changed_documents(uid, u64::MAX));
        let mut table_keys = recorded
            .map(|entry| Ok(entry?.0))
            .collect::<Result<Vec<_>, StateError>>()?;
        for (field, vector) in vectors {
            for entry in table.range(keys::tombstone(uid, field, 0)..=keys::tombstone(uid, field, Version::MAX)) {
                let key = entry?.0;
                table_keys.extend((!vector.holds_removed(keys::trailing_key(&key)?)).then_some(key));
            }
        }
        Ok(Self { table_keys, changed })
    }

    fn delete(self, data: &ReplicaData, collection: &Indexes) -> Result<(), StateError> {
        /// Writes wait while this many are removed.
        const BATCH: usize = 1_000;
        for table_keys in self.table_keys.chunks(BATCH) {
            let mut batch = Batch::default();
            table_keys.iter().for_each(|key| batch.remove(key));
            data.table.apply(batch)?;
        }
        collection.changed.fetch_sub(self.changed, Ordering::Relaxed);
        Ok(())
    }
}
