//! Finds collections in the metadata.

use omma_proto::v1::Collection;
use omma_proto_internal::v1::{CollectionEntry, Metadata, MetadataRejection};

/// Searches the collections, which are sorted by name. As in [`slice::binary_search`], `Err` holds the insertion point.
pub(crate) fn collection_position(metadata: &Metadata, name: &str) -> Result<usize, usize> {
    metadata
        .collections
        .binary_search_by(|entry| collection_name(entry).cmp(name))
}

fn collection_name(entry: &CollectionEntry) -> &str {
    entry.collection.as_ref().map_or("", |collection| &collection.name)
}

/// Returns the entry of the collection `name`.
///
/// # Errors
/// Fails if the collection does not exist.
pub(crate) fn live_entry<'a>(
    metadata: &'a mut Metadata,
    name: &str,
) -> Result<&'a mut CollectionEntry, MetadataRejection> {
    let position = collection_position(metadata, name).map_err(|_| MetadataRejection::CollectionNotFound)?;
    Ok(&mut metadata.collections[position])
}

/// Returns the collection `name`.
///
/// # Errors
/// Fails if the collection does not exist.
pub(crate) fn live_collection<'a>(
    metadata: &'a mut Metadata,
    name: &str,
) -> Result<&'a mut Collection, MetadataRejection> {
    let entry = live_entry(metadata, name)?;
    entry.collection.as_mut().ok_or(MetadataRejection::CollectionNotFound)
}

/// Returns the entries of all collections that have data in the shard groups: first the live ones, then the deleted
/// ones.
pub(crate) fn stored_entries(metadata: &Metadata) -> impl Iterator<Item = &CollectionEntry> {
    let deleted_entries = metadata.deleted_collections.iter().flat_map(|deleted| &deleted.entry);
    metadata.collections.iter().chain(deleted_entries)
}

/// Returns the live collections, and then the deleted ones that still have data in the shard groups.
/// All of them use memory, disk space, models and weights.
pub fn stored_collections(metadata: &Metadata) -> impl Iterator<Item = &Collection> {
    stored_entries(metadata).flat_map(|entry| &entry.collection)
}
