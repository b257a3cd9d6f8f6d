//! Reads documents from the replica's key-value table.
//!
//! A document is a stored image. It consists of a *record* (image ID, content digest and creation time) and one *value*
//! for each field. Values are stored column by column, so a read pays only for the fields that it requests.
//!
//! The *version* of a field value is the position in the Raft log of the write that stored it. A document's ID (`doc`)
//! is the version of the write that created the document.

use std::collections::BTreeMap;

use bytes::Bytes;
use omma_cluster::embeddings::Embeddings;
use omma_cluster::schema::inheritance::ImageBeforeWrite;
use omma_cluster::schema::stored;
use omma_cluster::schema::values::{self, Values};
use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::file_attributes::Attributes;
use omma_common::ids::FieldId;
use omma_proto_internal::v1::{StoredCollection, StoredRecord, StoredSchema, StoredValue, UpsertMode, UpsertRecord};
use omma_raft::format::{damaged, read_message, read_payload, read_u64};
use omma_raft::store::{Lookup, TableView};
use prost::encoding::decode_varint;

use super::keys::{self, DocId, Version};
use crate::error::StateError;

/// A stored image with some or all of its values.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Document {
    /// The image's document ID.
    pub doc: DocId,
    /// The image's record, which holds its ID.
    pub record: StoredRecord,
    /// The values that were read, by field.
    pub values: Values,
    /// The version at which each entry of `values` was written. Has the same keys as `values`.
    pub versions: BTreeMap<FieldId, Version>,
}

impl Document {
    fn add(&mut self, field: FieldId, value: StoredValue) {
        self.versions.insert(field, value.version);
        self.values.insert(field, value.bytes);
    }

    /// Borrows the document as the existing state that a write replaces or updates.
    pub fn as_image_before_write(&self) -> ImageBeforeWrite<'_> {
        ImageBeforeWrite {
            record: &self.record,
            values: &self.values,
        }
    }

    /// Iterates over the loaded values with their versions.
    pub(in crate::images) fn stored_values(&self) -> impl Iterator<Item = (FieldId, StoredValue)> {
        // A wrong version would remove the wrong embeddings from an index, and corrupt the digest.
        assert!(
            self.versions.keys().eq(self.values.keys()),
            "each value must have a version"
        );

        self.versions
            .values()
            .zip(&self.values)
            .map(|(&version, (&field, bytes))| {
                let bytes = bytes.clone();
                (field, StoredValue { version, bytes })
            })
    }

    /// A hash that changes when the document is replaced or any filterable value is rewritten.
    ///
    /// Expiry uses it to skip images that changed after they were found. All filterable values must be loaded.
    pub(in crate::images) fn versions_digest(&self, schema: &StoredSchema) -> u64 {
        self.hash_versions(stored::filterable_field_ids(schema))
    }

    /// A hash that changes whenever the image is replaced, or any of its values changes. All of them must be loaded.
    pub fn state_digest(&self) -> u64 {
        self.hash_versions(self.versions.keys().copied())
    }

    fn hash_versions(&self, fields: impl Iterator<Item = FieldId>) -> u64 {
        let versions = fields.filter_map(|field| Some([field.into(), *self.versions.get(&field)?]));
        let bytes: Vec<u8> = versions
            .flatten()
            .chain([self.doc])
            .flat_map(u64::to_le_bytes)
            .collect();
        xxhash_rust::xxh3::xxh3_64(&bytes)
    }

    /// Converts the document to a write that restores it. All of its values must be loaded.
    pub(in crate::images) fn into_upsert(self) -> UpsertRecord {
        let StoredRecord {
            id,
            content_digest,
            create_micros,
            external_version,
            last_job_id,
        } = self.record;
        UpsertRecord {
            id,
            mode: UpsertMode::Restore.into(),
            values: self.values,
            content_digest,
            create_micros,
            external_version,
            last_job_id: Some(last_job_id),
            ..UpsertRecord::default()
        }
    }
}

/// The schema of a collection. A dropped collection has an empty schema.
pub fn schema_of(collection: &StoredCollection) -> &StoredSchema {
    static EMPTY: StoredSchema = StoredSchema {
        last_field_id: 0,
        fields: BTreeMap::new(),
        quantization: 0,
        index: 0,
    };
    collection.schema.as_ref().unwrap_or(&EMPTY)
}

/// The newest update or deletion by filter that the group knows for a collection, or 0.
pub fn last_job_id(collection: &StoredCollection) -> u64 {
    collection.jobs.as_ref().map_or(0, |jobs| jobs.last_job_id)
}

/// Number of images that have a value for `field`.
pub fn count_images_with_field(collection: &StoredCollection, field: FieldId) -> u64 {
    collection.totals.get(&field).map_or(0, |totals| totals.image_count)
}

/// Reads a document's value for `field`, if it has one.
pub(in crate::images) fn read_field_value(
    table: &impl Lookup,
    uid: CollectionUid,
    field: FieldId,
    doc: DocId,
) -> Result<Option<StoredValue>, StateError> {
    table
        .look_up(&keys::value(uid, field, doc))?
        .map(|value| decode_value(doc, &value))
        .transpose()
}

/// A reader for the images of one collection. `table` may be a snapshot, or a table with staged changes.
pub(in crate::images) struct DocumentReader<'a, T> {
    pub(in crate::images) table: &'a T,
    /// Must be from the same point in time as `table`, so that the schema and counts describe its contents.
    pub(in crate::images) collection: &'a StoredCollection,
}

impl<'a, T: Lookup> DocumentReader<'a, T> {
    pub(in crate::images) fn schema(&self) -> &'a StoredSchema {
        schema_of(self.collection)
    }

    /// The fields for which at least one image has a value.
    pub(in crate::images) fn all_fields(&self) -> impl Iterator<Item = FieldId> + use<'a, T> {
        // `totals` holds the statistics of each field, and has no entry for a field without values.
        self.collection.totals.keys().copied()
    }

    /// Looks up the document ID of an image ID.
    pub(in crate::images) fn find_doc_id(&self, id: &str) -> Result<Option<DocId>, StateError> {
        // Each replica removes the records of a dropped collection at its own pace, so they must not affect any result.
        if self.collection.dropped {
            return Ok(None);
        }
        self.table
            .look_up(&keys::id(self.collection.uid(), id))?
            .map(|value| Ok(read_u64("id entry", &value)?))
            .transpose()
    }

    /// Reads the record of a document, or returns `None` if the document does not exist.
    pub(in crate::images) fn record(&self, doc: DocId) -> Result<Option<StoredRecord>, StateError> {
        self.table
            .look_up(&keys::record(self.collection.uid(), doc))?
            .map(|value| Ok(read_message("record", &value)?))
            .transpose()
    }

    /// Reads a record that must exist, because `doc` came from [`Self::find_doc_id`] or from an index of the same
    /// snapshot.
    ///
    /// # Errors
    /// A missing record is reported as corruption.
    pub(in crate::images) fn existing_record(&self, doc: DocId) -> Result<StoredRecord, StateError> {
        let reason = "an ID entry or an index refers to a record that does not exist";
        self.record(doc)?.ok_or_else(|| damaged("record", reason).into())
    }

    /// Reads a document's value for `field`, if it has one.
    pub(in crate::images) fn value(&self, field: FieldId, doc: DocId) -> Result<Option<StoredValue>, StateError> {
        // Skip the lookup if no image has a value for this field.
        if !self.collection.totals.contains_key(&field) {
            return Ok(None);
        }
        read_field_value(self.table, self.collection.uid(), field, doc)
    }

    /// Builds a document from its record, and loads its values for `fields`.
    pub(in crate::images) fn load_document(
        &self,
        doc: DocId,
        record: StoredRecord,
        fields: impl IntoIterator<Item = FieldId>,
    ) -> Result<Document, StateError> {
        let mut document = Document {
            doc,
            record,
            ..Document::default()
        };
        for field in fields {
            if !document.values.contains_key(&field)
                && let Some(value) = self.value(field, doc)?
            {
                document.add(field, value);
            }
        }
        Ok(document)
    }

    /// Looks up an image by ID, and loads its values for `fields`.
    pub(in crate::images) fn find(
        &self,
        id: &str,
        fields: impl IntoIterator<Item = FieldId>,
    ) -> Result<Option<Document>, StateError> {
        self.find_doc_id(id)?
            .map(|doc| self.load_document(doc, self.existing_record(doc)?, fields))
            .transpose()
    }

    /// Reads the filterable attributes of a document.
    pub(in crate::images) fn attributes(&self, doc: DocId) -> Result<Attributes, StateError> {
        let document = self.load_document(
            doc,
            StoredRecord::default(),
            stored::filterable_field_ids(self.schema()),
        )?;
        Ok(values::filterable_attributes(self.schema(), &document.values))
    }
}

impl DocumentReader<'_, TableView> {
    /// Iterates over the documents starting at `first_doc`, in ascending order, with their values for `fields`.
    pub(in crate::images) fn scan(&self, first_doc: DocId, fields: &[FieldId]) -> DocumentIter {
        let new_document = |doc, record| Document {
            doc,
            record,
            ..Document::default()
        };
        self.scan_into(first_doc, fields, new_document, Document::add)
    }

    /// Like [`Self::scan`], but builds any type of document from its record and its values.
    ///
    /// This is a merge join of one range scan per field, so it needs no point lookups.
    pub(in crate::images) fn scan_into<D: 'static>(
        &self,
        first_doc: DocId,
        fields: &[FieldId],
        new_document: impl Fn(DocId, StoredRecord) -> D + Send + 'static,
        add_value: fn(&mut D, FieldId, StoredValue),
    ) -> DocumentIter<D> {
        let table = self.table;
        let uid = self.collection.uid();
        let mut columns: Vec<_> = fields
            .iter()
            .filter(|field| self.collection.totals.contains_key(field))
            .map(|&field| (field, scan_field_values(table, uid, field, first_doc).peekable()))
            .collect();

        let records = table.range(keys::record(uid, first_doc)..=keys::record(uid, DocId::MAX));
        Box::new(records.map(move |entry| {
            let (key, record) = entry?;
            let doc = keys::trailing_u64(&key)?;
            let mut document = new_document(doc, read_message("record", &record)?);
            for (field, column) in &mut columns {
                // Take the column's next entry if it belongs to this document, or if it is an error to report.
                let next = column.next_if(|next| next.as_ref().map_or(true, |(value_doc, _)| *value_doc == doc));
                if let Some(next) = next {
                    let (_, value) = next?;
                    add_value(&mut document, *field, value);
                }
            }
            Ok(document)
        }))
    }

    /// Iterates over the documents from `first_doc` on, in ascending order, without loading their values.
    pub(in crate::images) fn scan_without_values(&self, first_doc: DocId) -> DocumentIter {
        self.scan(first_doc, &[])
    }

    /// Iterates over the documents before `end`, newest first, without loading their values.
    pub(in crate::images) fn scan_reverse(&self, end: DocId) -> DocumentIter {
        let range = keys::record(self.collection.uid(), 0)..keys::record(self.collection.uid(), end);
        Box::new(self.table.range_descending(range).map(|entry| {
            let (key, record) = entry?;
            Ok(Document {
                doc: keys::trailing_u64(&key)?,
                record: read_message("record", &record)?,
                ..Document::default()
            })
        }))
    }
}

/// The iterator returned by [`DocumentReader::scan`] and [`DocumentReader::scan_reverse`].
pub(in crate::images) type DocumentIter<D = Document> = Box<dyn Iterator<Item = Result<D, StateError>> + Send>;

/// Iterates over the values of one field with their document IDs, from document `first_doc` on.
pub(in crate::images) fn scan_field_values(
    table: &TableView,
    uid: CollectionUid,
    field: FieldId,
    first_doc: DocId,
) -> impl Iterator<Item = Result<(DocId, StoredValue), StateError>> + Send + use<> {
    table
        .range(keys::value(uid, field, first_doc)..=keys::value(uid, field, DocId::MAX))
        .map(|entry| {
            let (key, value) = entry?;
            let doc = keys::trailing_u64(&key)?;
            Ok((doc, decode_value(doc, &value)?))
        })
}

/// Verifies and decodes a stored value: a varint with the offset of its version from `doc`, followed by its bytes.
pub(in crate::images) fn decode_value(doc: DocId, stored: &[u8]) -> Result<StoredValue, StateError> {
    let mut rest = read_payload("value", stored)?;
    let version = decode_varint(&mut rest).ok().and_then(|offset| doc.checked_add(offset));
    Ok(StoredValue {
        version: version.ok_or_else(|| damaged("value", "it has no version"))?,
        bytes: Bytes::copy_from_slice(rest),
    })
}

/// Decodes the embeddings in a field value.
pub(in crate::images) fn decode_embeddings(value: &Bytes) -> Result<Embeddings, StateError> {
    Embeddings::from_value(value).map_err(|error| damaged("embedding", error.to_string()).into())
}

/// Reads the entry at `key`, verifies its checksum and returns its payload. `entry_name` names the entry in error
/// messages.
pub(in crate::images) fn read_stored_value(
    table: &TableView,
    key: &[u8],
    entry_name: &str,
) -> Result<Option<Bytes>, StateError> {
    table
        .get(key)?
        .map(|value| Ok(read_payload(entry_name, &value).map(Bytes::copy_from_slice)?))
        .transpose()
}
