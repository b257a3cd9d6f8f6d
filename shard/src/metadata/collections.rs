//! Creates, restores, changes and deletes collections. Pure.

use crate::metadata::effect::live_entry;
use omma_common::ids::check_collection_name;
use omma_common::schema::{self, Schema};
use omma_proto::internal::v1::{
    CollectionEntry, MarkCollectionDeleting, Metadata, MetadataRefusal, RemoveCollection, RestoreCollection,
    SubscriptionEntry, UpdateCollection,
};
use omma_proto::v1::{Collection, JobState};

use super::effect::{Applied, done, live_collection, position};
use super::{aliases, fields, jobs, subscriptions};

/// Creates a collection whose fields have their states. The first job of one that is backfilling is the caller's to start.
pub(super) fn create(metadata: &mut Metadata, new: Option<Collection>) -> Applied {
    let new = new.filter(|new| check_collection_name(&new.name).is_ok() && !new.fields.is_empty());
    let new = new.ok_or(MetadataRefusal::Invalid)?;
    let at = match position(metadata, &new.name) {
        Err(at) => at,
        Ok(at) if metadata.collections[at].deleting => return Err(MetadataRefusal::CollectionDeleting),
        Ok(_) => return Err(MetadataRefusal::CollectionExists),
    };
    aliases::check_free(metadata, &new.name)?;
    // The coordinator adds counts and digest when it answers.
    let (uid, (image_count, thumbnail_bytes, memory_bytes, digest, recalls)) =
        (metadata.next_collection_uid, Default::default());
    let empty = Collection {
        uid,
        fields: Vec::new(),
        image_count,
        thumbnail_bytes,
        memory_bytes,
        digest,
        recalls,
        ..new.clone()
    };
    let mut entry = CollectionEntry {
        collection: Some(empty),
        ..Default::default()
    };
    new.fields
        .into_iter()
        .try_for_each(|field| fields::insert(&mut entry, &metadata.models, field).map(drop))?;
    fields::choose_default(&mut entry, &new.default_field)?;
    let collection = entry.collection.clone().unwrap_or_default();
    fields::check_projections(&collection)?;
    for field in Schema::from(&collection)
        .added()
        .filter(|field| field.background && field.is_ready())
    {
        jobs::start_backfill(metadata, &collection, field.id, collection.create_time);
    }
    metadata.next_collection_uid += 1;
    metadata.collections.insert(at, entry);
    done(collection, true)
}

/// Creates a collection unless it exists with the same settings, and gives it its default field and its subscriptions.
pub(super) fn restore(metadata: &mut Metadata, restore: RestoreCollection) -> Applied {
    // A copy, because a refused command must change nothing.
    let (mut changed, wanted) = (metadata.clone(), restore.collection.unwrap_or_default());
    match create(&mut changed, Some(wanted.clone())) {
        Ok(_) | Err(MetadataRefusal::CollectionExists) => {}
        Err(refusal) => return Err(refusal),
    }
    if !schema::differences(live_collection(&mut changed, &wanted.name)?, &wanted).is_empty() {
        return Err(MetadataRefusal::CollectionExists);
    }
    fields::choose_default(live_entry(&mut changed, &wanted.name)?, &wanted.default_field)?;
    let collection = live_collection(&mut changed, &wanted.name)?.clone();
    for entry in restore.subscriptions {
        let field = entry
            .subscription
            .as_ref()
            .and_then(|own| Schema::from(&collection).named(&own.field));
        let field_id = if entry.embedding.is_empty() {
            0
        } else {
            field.ok_or(MetadataRefusal::FieldNotFound)?.id
        };
        subscriptions::restore(
            &mut changed,
            SubscriptionEntry {
                collection_uid: collection.uid,
                field_id,
                ..entry
            },
        )?;
    }
    *metadata = changed;
    done(collection, true)
}

pub(super) fn update(metadata: &mut Metadata, update: UpdateCollection) -> Applied {
    let entry = live_entry(metadata, &update.name)?;
    let before = entry.clone();
    if let Some(name) = update.default_field {
        fields::choose_default(entry, &name)?;
    }
    let collection = entry.collection.get_or_insert_default();
    if let Some(attribute) = update.expiry_attribute {
        collection.expiry_attribute = attribute;
    }
    if let Some(url) = update.picture_url {
        collection.picture_url = url;
    }
    if let Some(tenant) = update.tenant {
        collection.tenant = tenant;
    }
    if let Some(names) = update.text_attributes {
        collection.text_attributes = names.values;
    }
    collection.target_recall = update.target_recall.or(collection.target_recall);
    collection.keep_gps |= update.keep_gps;
    done(collection.clone(), *entry != before)
}

pub(super) fn mark_deleting(metadata: &mut Metadata, mark: &MarkCollectionDeleting) -> Applied {
    let name = mark.name.as_str();
    aliases::check_free(metadata, name)?;
    if metadata.aliases.iter().any(|alias| alias.collection == name) {
        return Err(MetadataRefusal::HasAlias);
    }
    let at = position(metadata, name).map_err(|_| MetadataRefusal::CollectionNotFound)?;
    let entry = &mut metadata.collections[at];
    let changed = !std::mem::replace(&mut entry.deleting, true);
    let collection = entry.collection.clone().unwrap_or_default();
    jobs::end_all(
        metadata,
        |job| job.collection_uid == collection.uid,
        JobState::Cancelled,
        mark.time,
    );
    metadata
        .subscriptions
        .retain(|entry| entry.collection_uid != collection.uid);
    done(collection, changed)
}

/// Removes a collection once no group has images of it. Groups that are added later take their slots from groups that have
/// dropped it.
pub(super) fn remove(metadata: &mut Metadata, remove: &RemoveCollection) -> Applied {
    let RemoveCollection {
        collection_uid: uid,
        last_group_id: last,
    } = *remove;
    let is_it = |e: &CollectionEntry| e.deleting && e.collection.as_ref().is_some_and(|c| c.uid == uid);
    match metadata.collections.iter().position(is_it) {
        Some(_) if metadata.groups.iter().any(|g| g.group_id > last) => Err(MetadataRefusal::StaleEpoch),
        Some(at) => {
            let collection = metadata.collections.remove(at).collection.unwrap_or_default();
            // A collection that gets the same name, perhaps with other readers, must not show them.
            metadata.jobs.retain(|job| job.collection_uid != uid);
            done(collection, true)
        }
        // Another deletion has already removed it.
        None => done(Collection::default(), false),
    }
}
