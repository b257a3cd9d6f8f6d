//! What the commands on the metadata share: their results, and finding a collection.

use omma_proto::internal::v1::{CollectionEntry, Metadata, MetadataRefusal};
use omma_proto::v1::Collection;

/// What a command has done.
pub(super) struct Effect {
    /// The collection that it concerns, if any.
    pub(super) collection: Collection,
    /// The job that it has started or found; 0: none.
    pub(super) job_id: u64,
    pub(super) changed: bool,
}

pub(super) type Applied = Result<Effect, MetadataRefusal>;

/// The result of a command that starts no job.
pub(super) fn done(collection: Collection, changed: bool) -> Applied {
    Ok(Effect {
        collection,
        job_id: 0,
        changed,
    })
}

/// Whether a command without a collection changed anything.
pub(super) type Changed = Result<bool, MetadataRefusal>;

pub(super) fn position(metadata: &Metadata, name: &str) -> Result<usize, usize> {
    metadata.collections.binary_search_by(|e| name_of(e).cmp(name))
}

fn name_of(entry: &CollectionEntry) -> &str {
    entry.collection.as_ref().map_or("", |c| &c.name)
}

/// The entry of a collection that is not being deleted.
pub(super) fn live_entry<'a>(
    metadata: &'a mut Metadata,
    name: &str,
) -> Result<&'a mut CollectionEntry, MetadataRefusal> {
    let at = position(metadata, name).map_err(|_| MetadataRefusal::CollectionNotFound)?;
    Some(&mut metadata.collections[at])
        .filter(|entry| !entry.deleting)
        .ok_or(MetadataRefusal::CollectionDeleting)
}

/// A collection that is not being deleted.
pub(super) fn live_collection<'a>(
    metadata: &'a mut Metadata,
    name: &str,
) -> Result<&'a mut Collection, MetadataRefusal> {
    live_entry(metadata, name)?
        .collection
        .as_mut()
        .ok_or(MetadataRefusal::CollectionNotFound)
}
