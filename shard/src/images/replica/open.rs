//! Opens the indexes of a collection: reads its newest checkpoint, and repeats what has happened since.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use omma_common::ids::FieldId;
use omma_common::schema::{stored, values};
use omma_index::attributes::AttributeIndex;
use omma_proto::internal::v1::{ChangedDocuments, StoredCollection, StoredValue};

use super::data::ReplicaData;
use crate::format::{damaged, open_message, open_u64};
use crate::group::state_machine::StateError;
use crate::images::indexes::checkpoint;
use crate::images::indexes::collection::{Indexes, inserted};
use crate::images::indexes::vector::VectorIndex;
use crate::images::store::documents::{Images, open_embeddings, schema_of, values_from};
use crate::images::store::keys::{self, Version};
use crate::images::{DocId, Document};
use crate::metrics::REPLAYED_IMAGES;
use crate::store::TableView;

/// If more than one in so many documents was updated, reading all of them in order is quicker than looking these up.
const UPDATED_ONE_IN: u64 = 8;

impl ReplicaData {
    /// If the checkpoint is damaged, the indexes begin empty.
    pub(super) fn open_indexes(
        &self,
        stored: &StoredCollection,
        preloaded: Option<Indexes>,
    ) -> Result<Indexes, StateError> {
        let (uid, config) = (stored.uid, &self.config);
        let fits = |found: &Indexes| {
            found
                .vectors
                .read()
                .iter()
                .all(|(id, v)| Some(v.index.config()) == config.index(stored, *id).as_ref())
        };
        let restore = || match checkpoint::read(&self.checkpoints, uid)? {
            Some(found) => Ok::<_, StateError>(Indexes::restore(stored, config, found)?),
            None => Ok(Indexes::new(uid)),
        };
        let mut indexes = match preloaded.filter(fits).map_or_else(restore, Ok) {
            Ok(restored) => restored,
            Err(error) => {
                tracing::warn!(collection_uid = uid, %error, "checkpoint unusable: building the graph again from records");
                checkpoint::remove(&self.checkpoints, uid)?;
                Indexes::new(uid)
            }
        };
        let images = Images {
            table: &*self.table,
            collection: stored,
        };
        for (field, config) in images
            .schema()
            .fields
            .keys()
            .filter_map(|id| Some((*id, config.index(stored, *id)?)))
        {
            let vector = indexes.vector_or_new(field, config)?;
            // The checkpoint may end amid the embeddings of an image.
            self.catch_up_vector(&images, field, &vector, vector.index.stats().watermark)?;
        }
        let has_dropped = |id| !images.schema().fields.contains_key(&id);
        if stored::filterable(schema_of(&indexes.restored)).any(has_dropped) {
            *indexes.attributes.get_mut() = AttributeIndex::default();
        }
        indexes.changed = catch_up_attributes(&images, indexes.attributes.get_mut())?.into();
        Ok(indexes)
    }

    /// Gives an index what has changed in the table from the version `watermark` on.
    fn catch_up_vector(
        &self,
        images: &Images<TableView>,
        field: FieldId,
        vector: &VectorIndex,
        watermark: Version,
    ) -> Result<(), StateError> {
        let (table, uid) = (images.table, images.collection.uid);
        for entry in table.range(keys::tombstone(uid, field, 0)..=keys::tombstone(uid, field, Version::MAX)) {
            vector.remove(keys::trailing_key(&entry?.0)?);
        }
        let mut later = VecDeque::new();
        for entry in table.range(keys::later_version(uid, field, 0)..=keys::later_version(uid, field, Version::MAX)) {
            let (version, doc) = entry?;
            let (version, doc) = (keys::trailing_key(&version)?, open_u64("document of a version", &doc)?);
            vector.note(doc, version);
            later.extend((version >= watermark).then_some((version, doc)));
        }
        let insert = |doc, value: StoredValue| {
            vector.insert(doc, value.version, &open_embeddings(&value.bytes)?);
            vector.shorten_if_due(&self.config.memory);
            if value.version > watermark {
                REPLAYED_IMAGES.inc();
            }
            Ok::<_, StateError>(())
        };
        let mut insert_later_until = |end: Version| {
            while let Some((_, doc)) = later.pop_front_if(|(version, _)| *version < end) {
                insert(
                    doc,
                    images
                        .value(field, doc)?
                        .ok_or_else(|| damaged("version", "its value is missing"))?,
                )?;
            }
            Ok::<_, StateError>(())
        };
        for entry in values_from(table, uid, field, watermark) {
            let (doc, value) = entry?;
            if value.version == doc {
                insert_later_until(doc)?;
                insert(doc, value)?;
            }
        }
        insert_later_until(Version::MAX)
    }
}

/// Returns how many changes the table has recorded.
fn catch_up_attributes(images: &Images<TableView>, index: &mut AttributeIndex) -> Result<u64, StateError> {
    let (uid, schema) = (images.collection.uid, images.schema());
    let (mut updated, mut count) = (BTreeSet::new(), 0);
    let ascending = |steps: Vec<u64>| {
        steps.into_iter().scan(0, |doc: &mut DocId, step| {
            *doc = doc.checked_add(step)?;
            Some(*doc)
        })
    };
    for entry in images
        .table
        .range(keys::changed_documents(uid, 0)..=keys::changed_documents(uid, u64::MAX))
    {
        let changed: ChangedDocuments = open_message("changed documents", &entry?.1)?;
        count += (changed.updated.len() + changed.removed.len()) as u64;
        updated.extend(ascending(changed.updated).filter(|doc| Some(*doc) <= index.last_key()));
        for doc in ascending(changed.removed) {
            index.remove(doc);
            updated.remove(&doc);
        }
    }
    if updated.len() as u64 * UPDATED_ONE_IN > images.collection.image_count {
        (*index, updated) = Default::default();
    }
    index.clear(updated.iter().copied());
    for doc in updated {
        index.update(doc, &BTreeMap::new(), &images.attributes(doc)?);
    }
    for document in images.scan(
        index.last_key().map_or(0, |last| last + 1),
        &Vec::from_iter(stored::filterable(schema)),
    ) {
        let Document {
            doc, record, values, ..
        } = document?;
        index.insert_image(doc, &record.id, inserted(&record), &values::filterable(schema, &values));
    }
    Ok(count)
}
