//! The result types of metadata commands, and the lookup of collections by name.

use omma_proto::v1::Collection;
use omma_proto_internal::v1::{CollectionEntry, Metadata, MetadataRejection};

/// The effect of an accepted command.
pub(crate) struct Effect {
    /// The collection that the command applies to, or an empty one if there is none.
    pub(crate) collection: Collection,
    /// The background job that the command started, or an existing job that does the same work. 0 if there is none.
    pub(crate) job_id: u64,
    /// Whether the metadata changed.
    pub(crate) changed: bool,
}

impl Effect {
    /// Returns the effect of a command that changed the metadata, and started no job.
    pub(crate) fn changed(collection: Collection) -> Self {
        Self {
            changed: true,
            ..Self::unchanged(collection)
        }
    }

    /// Returns the effect of a command that changed nothing.
    pub(crate) fn unchanged(collection: Collection) -> Self {
        Self {
            collection,
            job_id: 0,
            changed: false,
        }
    }

    /// Returns the effect of a command that started no job, and may or may not have changed the metadata.
    pub(crate) fn without_job(collection: Collection, changed: bool) -> Self {
        Self {
            collection,
            job_id: 0,
            changed,
        }
    }
}

/// The effect of a command, or the reason why it was rejected.
pub(crate) type CommandResult = Result<Effect, MetadataRejection>;

/// The result of a command that returns no collection: whether the metadata changed, or why the command was rejected.
pub(crate) type ChangeResult = Result<bool, MetadataRejection>;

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
