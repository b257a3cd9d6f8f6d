//! Adds named vectors to a collection, drops them, and changes single embeddings.

use bytes::Bytes;
use omma_proto::internal::v1::{ImageRefusal, KeyedEmbedding, PutRecord, StoredCollection, StoredVector, VectorSet};

use super::PendingChanges;
use crate::group::state_machine::StateError;
use crate::images::apply::digest;
use crate::images::collection::data_bytes;
use crate::images::persist::embeddings::{EmbeddingPlace, Embeddings};
use crate::images::persist::keys::{self, RecordKey};

impl PendingChanges<'_> {
    /// Adds the vectors of `set` that are new here, and drops those that were dropped before it was made. Their embeddings
    /// are removed in the background. A new collection gets the `quantization`.
    pub(in crate::images) fn set_vectors(
        &mut self,
        uid: u64,
        set: &VectorSet,
        quantization: i32,
    ) -> Result<(), ImageRefusal> {
        let mut collection =
            self.known_collection(uid).unwrap_or(StoredCollection { uid, quantization, ..Default::default() });
        if collection.dropped {
            return Err(ImageRefusal::CollectionDropped);
        }
        if set.vectors.iter().any(|(id, v)| collection.vectors.get(id).is_some_and(|own| own.dimension != v.dimension))
        {
            return Err(ImageRefusal::Dimension);
        }
        let before = data_bytes(&collection);
        for (id, vector) in collection.vectors.extract_if(..=set.last_id, |id, _| !set.vectors.contains_key(id)) {
            digest::add(&mut collection.digest, -digest::from_bytes(&vector.digest));
            self.batch.insert(keys::dropped_vector(uid, id), []);
        }
        self.removed_bytes += before - data_bytes(&collection);
        let new = set.vectors.iter().filter(|(id, _)| **id > collection.last_vector_id);
        collection.vectors.extend(new.map(|(id, vector)| (*id, emptied(vector))));
        collection.last_vector_id = collection.last_vector_id.max(set.last_id);
        self.collections.insert(uid, collection);
        Ok(())
    }

    /// Takes the embeddings of dropped vectors out of a record.
    pub(super) fn ignore_dropped(&mut self, uid: u64, record: &mut PutRecord) {
        let vectors = &self.collection_mut(uid).vectors;
        record.embeddings.retain(|id, _| vectors.contains_key(id));
    }

    /// The embeddings of a record after the changes so far.
    pub(super) fn embeddings_of(&self, uid: u64, record: RecordKey) -> Result<Embeddings, StateError> {
        let mut found = Embeddings::new();
        for vector in self.known_collection(uid).unwrap_or_default().vectors.into_keys() {
            let place = EmbeddingPlace { uid, vector, record };
            let embedding = match self.embeddings.get(&place) {
                Some(changed) => changed.clone(),
                None => place.read(&self.data.table)?,
            };
            found.extend(embedding.map(|embedding| (vector, embedding)));
        }
        Ok(found)
    }

    pub(super) fn write_embedding(&mut self, place: EmbeddingPlace, key: RecordKey, values: Bytes) {
        let (new, (batch, collection)) = (KeyedEmbedding { key, values }, self.batch_and_collection(place.uid));
        place.write(batch, collection, &new);
        self.embeddings.insert(place, Some(new));
    }

    pub(super) fn remove_embedding(&mut self, place: EmbeddingPlace, old: &KeyedEmbedding) {
        let (batch, collection) = self.batch_and_collection(place.uid);
        place.remove(batch, collection, old);
        self.embeddings.insert(place, None);
    }
}

/// The vector without its count and its digest.
pub(in crate::images) fn emptied(vector: &StoredVector) -> StoredVector {
    let StoredVector { dimension, is_supplied, source_id, .. } = *vector;
    StoredVector { dimension, is_supplied, source_id, ..StoredVector::default() }
}
