//! Scans the documents (stored images) and the tombstones of a collection together, in the order of the Raft log.

use omma_cluster::uid::HasUid;
use omma_common::ids::FieldId;
use omma_proto_internal::v1::Tombstone;
use omma_raft::store::TableView;

use crate::error::StateError;
use crate::images::Document;
use crate::images::store::documents::DocumentReader;
use crate::images::store::keys::Version;
use crate::images::store::tombstones::scan_tombstones;

/// What a collection stores for one image ID.
pub(super) enum Entry {
    Document(Document),
    Tombstone(Tombstone),
}

impl Entry {
    /// The position in the Raft log of the write that created the entry. No two entries have the same key.
    pub(super) fn key(&self) -> Version {
        match self {
            Self::Document(document) => document.doc,
            Self::Tombstone(tombstone) => tombstone.key,
        }
    }

    pub(super) fn image_id(&self) -> &str {
        match self {
            Self::Document(document) => &document.record.id,
            Self::Tombstone(tombstone) => &tombstone.id,
        }
    }
}

/// Reads the entry with this key, if it exists. For a document, also loads the values of `fields`.
pub(super) fn read_entry(
    images: &DocumentReader<TableView>,
    key: Version,
    fields: &[FieldId],
) -> Result<Option<Entry>, StateError> {
    let Some(record) = images.record(key)? else {
        return Ok(images.tombstone(key)?.map(Entry::Tombstone));
    };
    let document = images.load_document(key, record, fields.iter().copied())?;
    Ok(Some(Entry::Document(document)))
}

/// Iterates over the entries from `first_key` on, in ascending order. Loads each document's values of `fields`.
pub(super) fn scan_entries(
    images: &DocumentReader<TableView>,
    first_key: Version,
    fields: &[FieldId],
) -> impl Iterator<Item = Result<Entry, StateError>> + use<> {
    let mut documents = images.scan(first_key, fields).peekable();
    let mut tombstones = scan_tombstones(images.table, images.collection.uid(), first_key).peekable();
    std::iter::from_fn(move || {
        let is_document_next = match (documents.peek(), tombstones.peek()) {
            (Some(Ok(document)), Some(Ok(tombstone))) => document.doc < tombstone.key,
            // An error is reported at once, so that no cursor can move past the entry that caused it.
            (Some(Err(_)), _) | (_, None) => true,
            (None, _) | (_, Some(Err(_))) => false,
        };
        if is_document_next {
            Some(documents.next()?.map(Entry::Document))
        } else {
            Some(tombstones.next()?.map(Entry::Tombstone))
        }
    })
}
