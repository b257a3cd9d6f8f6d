//! Reads embeddings from the state's table, and writes them.
//!
//! What a record has of one named vector is one value, even if that is several embeddings: see [`omma_common::regions`].
//!
//! An index takes keys in ascending order only. So an embedding that is added to a stored record gets the key of its own
//! command, a *late key*. All others have the key of their record.

use std::collections::BTreeMap;

use omma_common::ids::VectorId;
use omma_common::vector::to_bytes;
use omma_proto::internal::v1::{KeyedEmbedding, StoredCollection};

use super::keys::{self, RecordKey};
use crate::format::{damaged, embedding_with_checksum, open_embedding, open_u64, with_checksum};
use crate::group::state_machine::StateError;
use crate::images::apply::digest;
use crate::store::{Batch, TableView};

/// The embeddings of one record.
pub(in crate::images) type Embeddings = BTreeMap<VectorId, KeyedEmbedding>;

/// The place of one record's embedding of one named vector.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(in crate::images) struct EmbeddingPlace {
    pub(in crate::images) uid: u64,
    pub(in crate::images) vector: VectorId,
    pub(in crate::images) record: RecordKey,
}

impl EmbeddingPlace {
    /// The embedding; `None` if the record lacks it.
    pub(in crate::images) fn read(self, table: &TableView) -> Result<Option<KeyedEmbedding>, StateError> {
        let Self { uid, vector, record } = self;
        let under = |key| embedding(table, uid, vector, key).map(|found| found.map(|numbers| to_bytes(&numbers)));
        if let Some(values) = under(record)? {
            return Ok(Some(KeyedEmbedding { key: record, values }));
        }
        let Some(key) = table.get(keys::late_key(uid, vector, record))? else { return Ok(None) };
        let key = open_u64("late key", &key)?;
        let values = under(key)?.ok_or_else(|| damaged("late key", "its embedding is missing"))?;
        Ok(Some(KeyedEmbedding { key, values }))
    }

    /// Adds the embedding to `batch`, and to the totals of its `collection`.
    pub(in crate::images) fn write(self, batch: &mut Batch, collection: &mut StoredCollection, new: &KeyedEmbedding) {
        let Self { uid, vector, record } = self;
        batch.insert(keys::embedding(uid, vector, new.key), embedding_with_checksum(&new.values));
        if new.key != record {
            batch.insert(keys::late_key(uid, vector, record), with_checksum(&new.key.to_be_bytes()));
        }
        self.count(collection, new, 1);
    }

    /// The inverse of [`EmbeddingPlace::write`]. The caller adds the tombstone of the record.
    pub(in crate::images) fn remove(self, batch: &mut Batch, collection: &mut StoredCollection, old: &KeyedEmbedding) {
        let Self { uid, vector, record } = self;
        batch.remove(keys::embedding(uid, vector, old.key));
        if old.key != record {
            batch.remove(keys::late_key(uid, vector, record));
            batch.insert(keys::tombstone(uid, old.key), []);
        }
        self.count(collection, old, -1);
    }

    fn count(self, collection: &mut StoredCollection, embedding: &KeyedEmbedding, images: i64) {
        let Some(vector) = collection.vectors.get_mut(&self.vector) else { return };
        let own = digest::of_embedding(self, embedding);
        let change = if images > 0 { own } else { -own };
        vector.image_count = vector.image_count.saturating_add_signed(images);
        let region_bytes = embedding.values.len().saturating_sub(vector.dimension as usize * size_of::<f32>());
        vector.region_bytes = vector.region_bytes.saturating_add_signed(images * region_bytes as i64);
        digest::add(&mut vector.digest, change);
        digest::add(&mut collection.digest, change);
    }
}

/// The embedding with this key of its own.
pub(in crate::images) fn embedding(
    table: &TableView,
    uid: u64,
    vector: VectorId,
    key: RecordKey,
) -> Result<Option<Vec<f32>>, StateError> {
    table.get(keys::embedding(uid, vector, key))?.map(|v| open_embedding(&v)).transpose()
}

/// The embeddings of a named vector with their keys, from key `first` on, in key order.
pub(in crate::images) fn embeddings_from(
    table: &TableView,
    uid: u64,
    vector: VectorId,
    first: RecordKey,
) -> impl Iterator<Item = Result<(RecordKey, Vec<f32>), StateError>> + Send + use<> {
    let entries = table.range(keys::embedding(uid, vector, first)..=keys::embedding(uid, vector, RecordKey::MAX));
    entries.map(|entry| {
        let (key, value) = entry?;
        Ok((keys::trailing_key(&key)?, open_embedding(&value)?))
    })
}

/// The late keys of a named vector, each after the key of its record.
pub(in crate::images) fn late_keys(
    table: &TableView,
    uid: u64,
    vector: VectorId,
) -> impl Iterator<Item = Result<(RecordKey, RecordKey), StateError>> + use<> {
    let [_, prefix] = keys::vector_contents(uid, vector);
    table.prefix(&prefix).map(|entry| {
        let (record, key) = entry?;
        Ok((keys::trailing_key(&record)?, open_u64("late key", &key)?))
    })
}
