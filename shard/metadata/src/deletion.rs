//! Commands that delete, undelete and purge collections.
//!
//! ```text
//! live ── delete ──▶ retained ── purge, purge_expired ──▶ purging ── remove ──▶ gone
//!      ◀─ undelete ─
//! ```
//!
//! Deleting and undeleting only move an entry between two lists of the metadata. The shard groups store images by the
//! collection's UID, which never changes, so they replicate and reshard a retained collection like any other. They drop
//! its images only after the state `purging` has been committed. An undelete therefore recovers all images, or fails.

use omma_cluster::uid::{CollectionUid, HasUid};
use omma_proto::v1::Collection;
use omma_proto_internal::v1::{
    DeleteCollection, DeletedCollectionEntry, DeletedCollectionSelector, Metadata, MetadataRejection, PurgeCollection,
    PurgeExpiredCollections, RemoveCollection, UndeleteCollection,
};
use prost_types::Timestamp;

use crate::effect::{ChangeResult, CommandResult, Effect};
use crate::lookup::collection_position;
use crate::{aliases, collections, jobs, models};

fn collection_of(deleted: &DeletedCollectionEntry) -> Option<&Collection> {
    deleted.entry.as_ref()?.collection.as_ref()
}

/// Returns the UID of a deleted collection.
pub fn uid_of(deleted: &DeletedCollectionEntry) -> CollectionUid {
    collection_of(deleted).map(Collection::uid).unwrap_or_default()
}

/// Whether a request for the collection `uid` must be rejected because of a deletion. `live_at_version` is the
/// metadata version at which the request's sender saw the collection live. If `metadata` is older than that, any
/// deletion that it lists has since been undone.
pub fn is_deleted_since(metadata: &Metadata, uid: CollectionUid, live_at_version: u64) -> bool {
    live_at_version < metadata.version && is_listed_as_deleted(metadata, uid)
}

/// Whether the collection `uid` is among the deleted collections that `metadata` still lists.
pub fn is_listed_as_deleted(metadata: &Metadata, uid: CollectionUid) -> bool {
    metadata
        .deleted_collections
        .binary_search_by_key(&uid, |deleted| uid_of(deleted))
        .is_ok()
}

/// Whether a collection is still retained, although its retention period has ended by `now`.
pub fn has_expired(deleted: &DeletedCollectionEntry, now: Timestamp) -> bool {
    let purge_time = deleted.deletion.as_ref().and_then(|deletion| deletion.purge_time);
    !deleted.purging && purge_time.is_some_and(|time| (time.seconds, time.nanos) <= (now.seconds, now.nanos))
}

/// Deletes a collection: frees its name, and stops its jobs.
///
/// # Errors
/// Fails if the collection does not exist or has an alias, or if the name is an alias.
pub(crate) fn delete(metadata: &mut Metadata, deletion: DeleteCollection) -> CommandResult {
    let name = deletion.name.as_str();
    aliases::check_not_alias(metadata, name)?;
    if metadata.aliases.iter().any(|alias| alias.collection == name) {
        return Err(MetadataRejection::HasAlias);
    }
    let position = collection_position(metadata, name).map_err(|_| MetadataRejection::CollectionNotFound)?;
    let collection = metadata.collections[position].collection.clone().unwrap_or_default();

    let suspended_jobs = jobs::suspend(metadata, collection.uid(), deletion.time);
    let entry = metadata.collections.remove(position);
    metadata.deleted_collections.push(DeletedCollectionEntry {
        entry: Some(entry),
        purging: deletion.purge_time.is_none(),
        deletion: Some(deletion),
        suspended_jobs,
    });
    metadata.deleted_collections.sort_by_key(|deleted| uid_of(deleted));
    Ok(Effect::changed(collection))
}

/// Returns the position of the only retained collection that `selector` matches.
fn select(metadata: &Metadata, selector: &DeletedCollectionSelector) -> Result<usize, MetadataRejection> {
    let is_match = |collection: &Collection| {
        collection.name == selector.name
            && (selector.uid == 0 || selector.uid() == collection.uid())
            && selector
                .tenant
                .as_ref()
                .is_none_or(|tenant| *tenant == collection.tenant)
    };
    let mut matches = metadata
        .deleted_collections
        .iter()
        .enumerate()
        .filter(|(_, deleted)| !deleted.purging && collection_of(deleted).is_some_and(is_match));

    let (position, _) = matches.next().ok_or(MetadataRejection::CollectionNotFound)?;
    if matches.next().is_some() {
        return Err(MetadataRejection::AmbiguousName);
    }
    Ok(position)
}

/// Makes a retained collection live again.
///
/// # Errors
/// Fails unless the selector matches exactly one retained collection, or if the new name is invalid or taken.
pub(crate) fn undelete(metadata: &mut Metadata, undelete: UndeleteCollection) -> CommandResult {
    let deleted_position = select(metadata, &undelete.selector.unwrap_or_default())?;
    let live_position = collections::position_for_new_name(metadata, &undelete.new_name)?;

    let deleted = metadata.deleted_collections.remove(deleted_position);
    let mut entry = deleted.entry.unwrap_or_default();
    entry.collection.get_or_insert_default().name = undelete.new_name;
    let collection = entry.collection.clone().unwrap_or_default();
    metadata.collections.insert(live_position, entry);
    jobs::reinstate(metadata, &collection, deleted.suspended_jobs);
    Ok(Effect::changed(collection))
}

/// Begins to purge a retained collection.
///
/// # Errors
/// Fails unless the selector matches exactly one retained collection.
pub(crate) fn purge(metadata: &mut Metadata, purge: PurgeCollection) -> CommandResult {
    let position = select(metadata, &purge.selector.unwrap_or_default())?;
    let deleted = &mut metadata.deleted_collections[position];
    deleted.purging = true;
    Ok(Effect::changed(collection_of(deleted).cloned().unwrap_or_default()))
}

/// Begins to purge all expired collections. The command has a time instead of UIDs, so that a delayed command spares a
/// collection that has been undeleted and deleted again.
///
/// # Errors
/// Fails if the command has no time.
pub(crate) fn purge_expired(metadata: &mut Metadata, purge: PurgeExpiredCollections) -> ChangeResult {
    let now = purge.time.ok_or(MetadataRejection::Invalid)?;
    let mut has_changed = false;
    for deleted in &mut metadata.deleted_collections {
        if has_expired(deleted, now) {
            deleted.purging = true;
            has_changed = true;
        }
    }
    Ok(has_changed)
}

/// Completes a purge, after all shard groups up to `last_group_id` have dropped the collection's images. A group that
/// is added after this command cannot have any of these images, because it gets its data from those groups.
///
/// # Errors
/// `StaleEpoch` (the command is outdated) if a newer group exists, which may still have images of the collection.
pub(crate) fn remove(metadata: &mut Metadata, remove: &RemoveCollection) -> CommandResult {
    let uid = remove.uid();
    let is_purged = |deleted: &DeletedCollectionEntry| deleted.purging && uid_of(deleted) == uid;
    let Some(position) = metadata.deleted_collections.iter().position(is_purged) else {
        // A concurrent purge has already removed it.
        return Ok(Effect::unchanged(Collection::default()));
    };
    if metadata
        .groups
        .iter()
        .any(|group| group.group_id > remove.last_group_id)
    {
        return Err(MetadataRejection::StaleEpoch);
    }

    let deleted = metadata.deleted_collections.remove(position);
    metadata.jobs.retain(|job| job.uid() != uid);
    metadata.subscriptions.retain(|entry| entry.uid() != uid);
    crate::erasure::request_after_purge(metadata);

    let collection = collection_of(&deleted).cloned().unwrap_or_default();
    if deleted.deletion.is_some_and(|deletion| deletion.delete_unused_models) {
        for field in &collection.fields {
            // This fails without any effect if the field has no model, or if its model is still in use.
            let _ = models::delete(metadata, &field.model);
        }
    }
    Ok(Effect::changed(collection))
}

#[cfg(test)]
mod tests;
