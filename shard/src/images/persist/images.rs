//! Reads whole images: records with their embeddings and thumbnails.

use omma_common::duplicates::marks;
use omma_common::file_attributes;
use omma_common::ids::FIRST_VECTOR;
use omma_common::{regions, vector};
use omma_proto::internal::v1::{PutRecord, StoredCollection, StoredRecord};
use omma_proto::v1::{Embedding, Image, NamedVector};

use super::embeddings::{EmbeddingPlace, Embeddings};
use super::keys::{self, RecordKey};
use super::records::{record, thumbnail};
use crate::format::{damaged, open_message};
use crate::group::state_machine::StateError;
use crate::images::apply::create_time::create_time;
use crate::images::apply::etag;
use crate::images::colours::without_colours;
use crate::store::{Table, TableView};

/// What to read of an image besides its attributes.
#[derive(Debug, Clone, Copy, Default)]
pub struct ImageFields<'a> {
    /// Its embeddings: that of the first vector, and those of the vectors in `names`.
    pub embedding: bool,
    /// Its thumbnail.
    pub thumbnail: bool,
    /// Its marks, among the attributes.
    pub marks: bool,
    /// The collection's vectors, for their names.
    pub names: &'a [NamedVector],
}

/// The images of one collection at one moment.
#[derive(Clone)]
pub(in crate::images) struct Images {
    pub(in crate::images) table: TableView,
    /// From the same view, so that its vectors and counts are those of the records.
    pub(in crate::images) collection: StoredCollection,
}

impl Images {
    /// Takes a view of collection `uid`. Fails if that is dropped.
    pub(in crate::images) fn view(table: &Table, uid: u64) -> Result<Self, StateError> {
        let table = table.view();
        let stored = table.get(keys::collection(uid))?.map(|v| open_message("collection", &v)).transpose()?;
        match stored.unwrap_or(StoredCollection { uid, ..StoredCollection::default() }) {
            StoredCollection { dropped: true, .. } => Err(StateError::Dropped),
            collection => Ok(Self { table, collection }),
        }
    }

    /// All embeddings of a record.
    pub(in crate::images) fn embeddings(&self, record: RecordKey) -> Result<Embeddings, StateError> {
        let mut found = Embeddings::new();
        for &vector in self.collection.vectors.keys() {
            let place = EmbeddingPlace { uid: self.collection.uid, vector, record };
            found.extend(place.read(&self.table)?.map(|embedding| (vector, embedding)));
        }
        Ok(found)
    }

    /// The record under a key, as a put that stores it again.
    pub(in crate::images) fn whole(&self, key: RecordKey, stored: StoredRecord) -> Result<PutRecord, StateError> {
        Ok(as_put(stored, self.embeddings(key)?, thumbnail(&self.table, self.collection.uid, key)?))
    }

    /// The image under a key; `None` if there is none.
    pub(in crate::images) fn image(&self, key: RecordKey, fields: ImageFields) -> Result<Option<Image>, StateError> {
        let Self { table, collection } = self;
        let Some(stored) = record(table, collection.uid, key)? else { return Ok(None) };
        let vectors = || collection.vectors.iter();
        let may_need_picture =
            stored.thumbnail_bytes == 0 && vectors().any(|(_, v)| v.image_count < collection.image_count);
        let is_read = fields.embedding || may_need_picture || etag::has_embeddings(&stored, collection);
        let embeddings = if is_read { self.embeddings(key)? } else { Embeddings::new() };
        let returned = |id| {
            let found = embeddings.get(&id).filter(|_| fields.embedding)?;
            let values = vector::from_bytes(&found.values).map_err(|e| damaged("embedding", e.to_string()));
            let dimension = collection.vectors.get(&id)?.dimension as usize;
            values.map(|all| Some(Embedding { values: regions::whole(&all, dimension)?.to_vec() })).transpose()
        };
        let named = fields.names.iter().filter(|vector| vector.id != FIRST_VECTOR);
        let named = named.filter_map(|vector| Some(returned(vector.id)?.map(|found| (vector.name.clone(), found))));
        let etag = etag::of(&stored, collection, &embeddings);
        let mut attributes = without_colours(stored.attributes);
        if !fields.marks {
            marks::split(&mut attributes);
        }
        Ok(Some(Image {
            etag,
            needs_picture: may_need_picture
                && vectors().any(|(id, v)| !v.is_supplied && v.source_id == 0 && !embeddings.contains_key(id)),
            embedding: returned(FIRST_VECTOR).transpose()?,
            embeddings: named.collect::<Result<_, _>>()?,
            id: stored.id,
            file_attributes: file_attributes::split(&mut attributes),
            attributes,
            content_digest: stored.content_digest.to_vec(),
            thumbnail: if fields.thumbnail { thumbnail(table, collection.uid, key)?.to_vec() } else { Vec::new() },
            create_time: create_time(stored.create_micros),
        }))
    }
}

/// The put that stores a record again.
pub(in crate::images) fn as_put(stored: StoredRecord, embeddings: Embeddings, thumbnail: bytes::Bytes) -> PutRecord {
    let StoredRecord { id, attributes, content_digest, create_micros, .. } = stored;
    let embeddings = embeddings.into_iter().map(|(vector, embedding)| (vector, embedding.values)).collect();
    PutRecord { id, embeddings, attributes, content_digest, thumbnail, create_micros, ..Default::default() }
}
