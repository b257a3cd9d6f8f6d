//! Commands that create and update collections.
//!
//! A *field* holds one value for each image, such as an embedding. The *default field* is the vector field that a
//! search uses if it names none.

use omma_cluster::schema::Schema;
use omma_cluster::uid::CollectionUid;
use omma_common::ids::check_collection_name;
use omma_proto::v1::Collection;
use omma_proto_internal::v1::{CollectionEntry, Metadata, MetadataRejection, UpdateCollection};

use crate::default_field::choose_default;
use crate::effect::{CommandResult, Effect};
use crate::lookup::{collection_position, live_entry};
use crate::{aliases, fields, jobs};

/// Creates a collection.
///
/// A background field is computed after each write, by a backfill job that never ends. This function starts that job
/// for each background field in the state `READY`. A field in the state `BACKFILLING`, for example from a backup, keeps
/// that state, and the caller must start its job.
///
/// # Errors
/// Fails if the name is invalid or taken, or if the fields are invalid or exceed a limit.
pub(crate) fn create(metadata: &mut Metadata, requested: Option<Collection>) -> CommandResult {
    let requested = requested.ok_or(MetadataRejection::Invalid)?;
    if requested.fields.is_empty() {
        return Err(MetadataRejection::Invalid);
    }
    let position = position_for_new_name(metadata, &requested.name)?;

    let uid = metadata.next_collection_uid;
    let next_uid = uid.checked_add(1).ok_or(MetadataRejection::Invalid)?;
    let mut entry = entry_without_fields(&requested, CollectionUid(uid));
    for field in requested.fields {
        fields::insert(&mut entry, &metadata.models, field)?;
    }
    choose_default(&mut entry, &requested.default_field)?;
    let collection = entry.collection.clone().unwrap_or_default();
    fields::check_weights_size(&collection)?;

    for field in Schema::from(&collection).user_fields() {
        if field.background && field.is_ready() {
            jobs::start_backfill(metadata, &collection, field.id, collection.create_time);
        }
    }
    metadata.next_collection_uid = next_uid;
    metadata.collections.insert(position, entry);
    Ok(Effect::changed(collection))
}

/// Returns the position at which to insert a collection called `name`.
///
/// # Errors
/// Fails if the name is invalid, or belongs to a collection or an alias.
pub(crate) fn position_for_new_name(metadata: &Metadata, name: &str) -> Result<usize, MetadataRejection> {
    check_collection_name(name).map_err(|_| MetadataRejection::Invalid)?;
    aliases::check_not_alias(metadata, name)?;
    match collection_position(metadata, name) {
        Ok(_) => Err(MetadataRejection::CollectionExists),
        Err(position) => Ok(position),
    }
}

/// Returns a new entry with the settings of `requested`. Statistics are not stored: the coordinator adds them to
/// responses.
fn entry_without_fields(requested: &Collection, uid: CollectionUid) -> CollectionEntry {
    let collection = Collection {
        uid: uid.0,
        fields: Vec::new(),
        image_count: Default::default(),
        thumbnail_bytes: Default::default(),
        memory_bytes: Default::default(),
        digest: Default::default(),
        recalls: Default::default(),
        restore: None,
        ..requested.clone()
    };
    CollectionEntry {
        collection: Some(collection),
        ..Default::default()
    }
}

/// Changes the settings that are present in `update`. `keep_gps` and `namespaced` can only be turned on.
///
/// # Errors
/// Fails if the collection does not exist, or if the new default field is not one of its vector
/// fields.
pub(crate) fn update(metadata: &mut Metadata, update: UpdateCollection) -> CommandResult {
    let entry = live_entry(metadata, &update.name)?;
    let old_entry = entry.clone();
    if let Some(name) = update.default_field {
        choose_default(entry, &name)?;
    }

    let collection = entry.collection.get_or_insert_default();
    if let Some(attribute) = update.expiry_attribute {
        collection.expiry_attribute = attribute;
    }
    if let Some(url) = update.image_url {
        collection.image_url = url;
    }
    if let Some(tenant) = update.tenant {
        collection.tenant = tenant;
    }
    if let Some(names) = update.text_attributes {
        collection.text_attributes = names.values;
    }
    if let Some(languages) = update.languages {
        collection.languages = languages.values;
    }
    if let Some(synonyms) = update.synonyms {
        collection.synonyms = synonyms.values;
    }
    if let Some(declarations) = update.attribute_types {
        collection.attribute_types = declarations.values;
    }
    collection.target_recall = update.target_recall.or(collection.target_recall);
    collection.tombstone_retention = update.tombstone_retention.or(collection.tombstone_retention);
    collection.keep_gps |= update.keep_gps;
    collection.namespaced |= update.namespaced;

    let updated_collection = collection.clone();
    let has_changed = *entry != old_entry;
    Ok(Effect::without_job(updated_collection, has_changed))
}
