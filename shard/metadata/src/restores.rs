//! Commands that begin and finish the restore of a backup.
//!
//! While a restore is unfinished, the collection is marked with the backup's ID, and only that restore may write to it.
//! A *subscription* is a stored query that is matched against new writes.

use omma_cluster::schema::{self, Schema};
use omma_cluster::uid::HasUid;
use omma_common::backup::unfinished_restore;
use omma_common::ids::FieldId;
use omma_proto::v1::{Collection, RestoreStatus};
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{FinishRestore, Metadata, MetadataRejection, RestoreCollection, SubscriptionEntry};

use crate::default_field::choose_default;
use crate::effect::{CommandResult, Effect};
use crate::lookup::{live_collection, live_entry};
use crate::{collections, subscriptions};

/// Creates a collection from a backup, unless it already exists with the same settings. Then restores its default field
/// and its subscriptions, and marks it with the backup's ID, if there is one. Repeating this has no effect.
///
/// # Errors
/// `CollectionExists` if the existing collection has different settings, and `RestoreUnfinished` if another backup is
/// being restored into it. Also fails if the collection or a subscription cannot be created.
pub(crate) fn begin(metadata: &mut Metadata, restore: RestoreCollection) -> CommandResult {
    let backup = restore.collection.unwrap_or_default();
    let status = (!restore.backup_id.is_empty()).then_some(RestoreStatus {
        backup_id: restore.backup_id,
        is_finished: false,
    });
    if let Ok(existing) = live_collection(metadata, &backup.name)
        && unfinished_restore(existing).is_some()
    {
        if existing.restore != status {
            return Err(MetadataRejection::RestoreUnfinished);
        }
        return Ok(Effect::unchanged(existing.clone()));
    }

    // Work on a copy, because a rejected command must change nothing.
    let mut updated_metadata = metadata.clone();
    match collections::create(&mut updated_metadata, Some(backup.clone())) {
        Ok(_) | Err(MetadataRejection::CollectionExists) => {}
        Err(rejection) => return Err(rejection),
    }
    if !schema::incompatible_settings(live_collection(&mut updated_metadata, &backup.name)?, &backup).is_empty() {
        return Err(MetadataRejection::CollectionExists);
    }
    choose_default(live_entry(&mut updated_metadata, &backup.name)?, &backup.default_field)?;

    let collection = live_collection(&mut updated_metadata, &backup.name)?;
    collection.namespaced |= backup.namespaced;
    collection.restore = status;
    let collection = collection.clone();
    for mut entry in restore.subscriptions {
        entry.collection_uid = collection.uid;
        entry.field_id = subscribed_field_id(&collection, &entry)?;
        subscriptions::restore(&mut updated_metadata, entry)?;
    }

    *metadata = updated_metadata;
    Ok(Effect::changed(collection))
}

/// Returns the ID of the field in `collection` with which a subscription compares its query embedding, or 0 if it has
/// no query embedding. The field is looked up by name, because a restore may assign different IDs.
fn subscribed_field_id(collection: &Collection, entry: &SubscriptionEntry) -> Result<FieldId, MetadataRejection> {
    if entry.embedding.is_empty() {
        return Ok(0);
    }
    let field = entry
        .subscription
        .as_ref()
        .and_then(|subscription| Schema::from(collection).field_by_name(&subscription.field))
        .ok_or(MetadataRejection::FieldNotFound)?;
    Ok(field.id)
}

/// Marks a restore as finished, and fences off its delayed batches. Repeating this has no effect.
///
/// The fence is `last_field_id`, the version of the collection's schema, which this command raises. Once a shard group
/// has seen the new version, it rejects every upsert that was prepared with the old one.
///
/// # Errors
/// Fails if the collection does not exist, or if its latest restore did not use this backup.
pub(crate) fn finish(metadata: &mut Metadata, finish: &FinishRestore) -> CommandResult {
    let entry = metadata
        .collections
        .find_mut(|entry| subscriptions::has_uid(entry, finish.uid()))
        .ok_or(MetadataRejection::CollectionNotFound)?;
    let collection = entry.collection.get_or_insert_default();
    let status = collection
        .restore
        .as_mut()
        .filter(|status| status.backup_id == finish.backup_id)
        .ok_or(MetadataRejection::NotRestoring)?;
    if status.is_finished {
        return Ok(Effect::unchanged(collection.clone()));
    }

    entry.last_field_id = entry.last_field_id.checked_add(1).ok_or(MetadataRejection::Invalid)?;
    status.is_finished = true;
    Ok(Effect::changed(collection.clone()))
}

/// Rejects a command that would start a job in a collection, or change its fields, while its restore is unfinished.
pub(crate) fn check_command(metadata: &Metadata, command: &Command) -> Result<(), MetadataRejection> {
    let is_target = |collection: &Collection| match command {
        Command::StartUpdate(start) => start.uid() == collection.uid(),
        Command::StartDeletion(start) => start.uid() == collection.uid(),
        Command::StartDuplicates(start) => start.uid() == collection.uid(),
        Command::AddField(add) => add.collection == collection.name,
        Command::DropField(drop) => drop.collection == collection.name,
        _ => false,
    };
    let mut collections = metadata.collections.iter().flat_map(|entry| &entry.collection);
    if collections.any(|collection| unfinished_restore(collection).is_some() && is_target(collection)) {
        return Err(MetadataRejection::RestoreUnfinished);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use omma_cluster::uid::CollectionUid;
    use omma_proto_internal::v1::metadata_outcome::Outcome;
    use omma_proto_internal::v1::{AddField, DropField, StartDeletion, StartDuplicates, StartUpdate};

    use super::*;
    use crate::testing;

    const UID: CollectionUid = CollectionUid(1);

    fn begin_command(backup_id: &str) -> Command {
        Command::RestoreCollection(RestoreCollection {
            collection: Some(testing::collection("a")),
            subscriptions: Vec::new(),
            backup_id: backup_id.into(),
        })
    }

    fn finish_command(backup_id: &str) -> Command {
        Command::FinishRestore(FinishRestore {
            collection_uid: UID.0,
            backup_id: backup_id.into(),
        })
    }

    /// Applies `command`, and returns whether it changed the metadata.
    fn run(metadata: &mut Metadata, command: Command) -> Result<bool, MetadataRejection> {
        let before = metadata.clone();
        match testing::apply_at(metadata, before.version + 1, command).outcome {
            Some(Outcome::Rejection(rejection)) => {
                assert_eq!(*metadata, before);
                Err(rejection.try_into().unwrap())
            }
            _ => Ok(*metadata != before),
        }
    }

    #[test]
    fn only_the_same_backup_continues_or_finishes_a_restore() {
        let metadata = &mut testing::empty_cluster();
        assert_eq!(run(metadata, begin_command("one")), Ok(true));
        assert_eq!(run(metadata, begin_command("one")), Ok(false));
        for other in ["two", ""] {
            let rejections = [begin_command(other), finish_command(other)].map(|command| run(metadata, command));
            let expected = [MetadataRejection::RestoreUnfinished, MetadataRejection::NotRestoring];
            assert_eq!(rejections, expected.map(Err));
        }

        let schema_version = metadata.collections[0].last_field_id;
        assert_eq!(run(metadata, finish_command("one")), Ok(true));
        assert_eq!(run(metadata, finish_command("one")), Ok(false));
        assert!(metadata.collections[0].last_field_id > schema_version);
    }

    #[test]
    fn jobs_and_field_changes_wait_for_the_end_of_a_restore() {
        let commands = [
            Command::StartUpdate(StartUpdate {
                collection_uid: UID.0,
                ..Default::default()
            }),
            Command::StartDeletion(StartDeletion {
                collection_uid: UID.0,
                ..Default::default()
            }),
            Command::StartDuplicates(StartDuplicates {
                collection_uid: UID.0,
                ..Default::default()
            }),
            Command::AddField(AddField {
                collection: "a".into(),
                ..Default::default()
            }),
            Command::DropField(DropField {
                collection: "a".into(),
                ..Default::default()
            }),
        ];
        for command in commands {
            let metadata = &mut testing::empty_cluster();
            run(metadata, begin_command("one")).unwrap();
            assert_eq!(
                run(metadata, command.clone()),
                Err(MetadataRejection::RestoreUnfinished)
            );
            run(metadata, finish_command("one")).unwrap();
            assert_ne!(run(metadata, command), Err(MetadataRejection::RestoreUnfinished));
        }
    }
}
