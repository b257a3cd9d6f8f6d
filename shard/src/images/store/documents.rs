//! Reads documents: records, and the values of their fields.

use std::collections::BTreeMap;

use bytes::Bytes;
use omma_common::embeddings::Embeddings;
use omma_common::file_attributes::Attributes;
use omma_common::ids::FieldId;
use omma_common::schema::stored;
use omma_common::schema::succession::Predecessor;
use omma_common::schema::values::{self, Values};
use omma_proto::internal::v1::{PutMode, PutRecord, StoredCollection, StoredRecord, StoredSchema, StoredValue};
use prost::encoding::decode_varint;

use super::keys::{self, DocId, Version};
use crate::format::{damaged, open, open_message, open_u64};
use crate::group::state_machine::StateError;
use crate::store::{Lookup, TableView};

/// A stored image with some or all of its values.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Document {
    pub(crate) doc: DocId,
    pub(crate) record: StoredRecord,
    pub(crate) values: Values,
    /// Of each of the values.
    pub(crate) versions: BTreeMap<FieldId, Version>,
}

impl Document {
    fn add(&mut self, field: FieldId, value: StoredValue) {
        self.versions.insert(field, value.version);
        self.values.insert(field, value.bytes);
    }

    pub(crate) fn as_predecessor(&self) -> Predecessor<'_> {
        Predecessor {
            record: &self.record,
            values: &self.values,
        }
    }

    /// Its values with their versions.
    pub(in crate::images) fn stored_values(&self) -> impl Iterator<Item = (FieldId, StoredValue)> {
        let versions = self.versions.values().zip(&self.values);
        versions.map(|(&version, (field, bytes))| {
            (
                *field,
                StoredValue {
                    version,
                    bytes: bytes.clone(),
                },
            )
        })
    }

    /// Changes with the document id, and with each value that filters see. It must have all of these.
    pub(in crate::images) fn versions_digest(&self, schema: &StoredSchema) -> u64 {
        let versions = stored::filterable(schema).filter_map(|field| Some([field.into(), *self.versions.get(&field)?]));
        let numbers: Vec<u8> = versions
            .flatten()
            .chain([self.doc])
            .flat_map(u64::to_le_bytes)
            .collect();
        xxhash_rust::xxh3::xxh3_64(&numbers)
    }

    /// The put that stores it again, if it has all its values.
    pub(in crate::images) fn into_put(self) -> PutRecord {
        let (
            StoredRecord {
                id,
                content_digest,
                create_micros,
            },
            mode,
        ) = (self.record, PutMode::Restore.into());
        PutRecord {
            id,
            mode,
            values: self.values,
            content_digest,
            create_micros,
            ..PutRecord::default()
        }
    }
}

/// The fields of a collection; none if it is dropped.
pub(crate) fn schema_of(collection: &StoredCollection) -> &StoredSchema {
    static NONE: StoredSchema = StoredSchema {
        last_id: 0,
        fields: BTreeMap::new(),
        quantization: 0,
    };
    collection.schema.as_ref().unwrap_or(&NONE)
}

/// Number of images that have a value of a field.
pub(crate) fn image_count_of(collection: &StoredCollection, field: FieldId) -> u64 {
    collection.totals.get(&field).map_or(0, |totals| totals.image_count)
}

/// The images of one collection in a `table`, which may be a snapshot or have changes staged.
pub(in crate::images) struct Images<'a, T> {
    pub(in crate::images) table: &'a T,
    /// From the same moment, so that its fields and counts are those of the table.
    pub(in crate::images) collection: &'a StoredCollection,
}

impl<'a, T: Lookup> Images<'a, T> {
    pub(in crate::images) fn schema(&self) -> &'a StoredSchema {
        schema_of(self.collection)
    }

    pub(in crate::images) fn all_fields(&self) -> impl Iterator<Item = FieldId> + use<'a, T> {
        self.collection.totals.keys().copied()
    }

    /// The document of an image id.
    pub(in crate::images) fn doc_of(&self, id: &str) -> Result<Option<DocId>, StateError> {
        // The records of a dropped collection vanish one by one, at other times on each replica.
        if self.collection.dropped {
            return Ok(None);
        }
        self.table
            .look_up(&keys::id(self.collection.uid, id))?
            .map(|value| open_u64("id entry", &value))
            .transpose()
    }

    pub(in crate::images) fn record(&self, doc: DocId) -> Result<Option<StoredRecord>, StateError> {
        self.table
            .look_up(&keys::record(self.collection.uid, doc))?
            .map(|value| open_message("record", &value))
            .transpose()
    }

    /// The record of a document that an id or an index of the same moment names.
    pub(in crate::images) fn known_record(&self, doc: DocId) -> Result<StoredRecord, StateError> {
        self.record(doc)?
            .ok_or_else(|| damaged("record", "an id or an index names one that does not exist"))
    }

    pub(in crate::images) fn value(&self, field: FieldId, doc: DocId) -> Result<Option<StoredValue>, StateError> {
        if !self.collection.totals.contains_key(&field) {
            return Ok(None);
        }
        self.table
            .look_up(&keys::value(self.collection.uid, field, doc))?
            .map(|value| open_value(doc, &value))
            .transpose()
    }

    /// The document with this record, and its values of some fields.
    pub(in crate::images) fn with_values(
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

    /// The image with this id, and its values of some fields.
    pub(in crate::images) fn find(
        &self,
        id: &str,
        fields: impl IntoIterator<Item = FieldId>,
    ) -> Result<Option<Document>, StateError> {
        self.doc_of(id)?
            .map(|doc| self.with_values(doc, self.known_record(doc)?, fields))
            .transpose()
    }

    /// What filters see of a document.
    pub(in crate::images) fn attributes(&self, doc: DocId) -> Result<Attributes, StateError> {
        let document = self.with_values(doc, StoredRecord::default(), stored::filterable(self.schema()))?;
        Ok(values::filterable(self.schema(), &document.values))
    }
}

impl Images<'_, TableView> {
    /// The documents from `first` on, in order, with their values of some `fields`. It reads the values in order, too.
    pub(in crate::images) fn scan(&self, first: DocId, fields: &[FieldId]) -> Documents {
        let (table, uid) = (self.table, self.collection.uid);
        let fields = fields.iter().filter(|field| self.collection.totals.contains_key(field));
        let mut columns: Vec<_> = fields
            .map(|&field| (field, values_from(table, uid, field, first).peekable()))
            .collect();
        Box::new(
            table
                .range(keys::record(uid, first)..=keys::record(uid, DocId::MAX))
                .map(move |entry| {
                    let (key, record) = entry?;
                    let (doc, record) = (keys::trailing_key(&key)?, open_message("record", &record)?);
                    let mut document = Document {
                        doc,
                        record,
                        ..Document::default()
                    };
                    for (field, column) in &mut columns {
                        if let Some(own) = column.next_if(|next| next.as_ref().map_or(true, |(of, _)| *of == doc)) {
                            document.add(*field, own?.1);
                        }
                    }
                    Ok(document)
                }),
        )
    }

    /// The documents before `end`, the newest first, without values.
    pub(in crate::images) fn scan_back(&self, end: DocId) -> Documents {
        let range = keys::record(self.collection.uid, 0)..keys::record(self.collection.uid, end);
        Box::new(self.table.range_descending(range).map(|entry| {
            let (key, record) = entry?;
            Ok(Document {
                doc: keys::trailing_key(&key)?,
                record: open_message("record", &record)?,
                ..Document::default()
            })
        }))
    }
}

/// See [`Images::scan`].
pub(in crate::images) type Documents = Box<dyn Iterator<Item = Result<Document, StateError>> + Send>;

/// The values of a field with their documents, from document `first` on.
pub(in crate::images) fn values_from(
    table: &TableView,
    uid: u64,
    field: FieldId,
    first: DocId,
) -> impl Iterator<Item = Result<(DocId, StoredValue), StateError>> + Send + use<> {
    table
        .range(keys::value(uid, field, first)..=keys::value(uid, field, DocId::MAX))
        .map(|entry| {
            let (key, value) = entry?;
            let doc = keys::trailing_key(&key)?;
            Ok((doc, open_value(doc, &value)?))
        })
}

/// A value is stored after the distance of its version from its document.
pub(in crate::images) fn open_value(doc: DocId, stored: &[u8]) -> Result<StoredValue, StateError> {
    let mut rest = open("value", stored)?;
    let version = decode_varint(&mut rest)
        .ok()
        .and_then(|distance| doc.checked_add(distance));
    Ok(StoredValue {
        version: version.ok_or_else(|| damaged("value", "it has no version"))?,
        bytes: Bytes::copy_from_slice(rest),
    })
}

/// The embeddings in a stored value.
pub(in crate::images) fn open_embeddings(value: &Bytes) -> Result<Embeddings, StateError> {
    Embeddings::from_value(value).map_err(|problem| damaged("embedding", problem.to_string()))
}

/// The payload of the value at a table key. Errors name it as `what`.
pub(in crate::images) fn payload(table: &TableView, key: &[u8], what: &str) -> Result<Option<Bytes>, StateError> {
    table
        .get(key)?
        .map(|value| open(what, &value).map(Bytes::copy_from_slice))
        .transpose()
}
