//! Commands that add and drop the fields of a collection.
//!
//! A *field* holds one value for each image. Clients supply the value, or it is computed from the image file or from
//! another field, its *input*. A *derived attribute* field, such as tags, computes attributes from the embeddings of
//! its input. A *backfill* is a job that computes a new field for the existing images.
//!
//! A *query sample* holds the embeddings of typical queries, for which a vector index is optimized.

use omma_cluster::schema::built_in::LAST_RESERVED_ID;
use omma_cluster::schema::{FieldView, Schema};
use omma_cluster::uid::HasUid;
use omma_common::ids::{FieldId, check_collection_name};
use omma_common::limits::{MAX_FIELDS, MAX_PROJECTION_BYTES_PER_COLLECTION, MAX_VECTOR_FIELDS};
use omma_common::models::supports_vector_space;
use omma_proto::v1::{Collection, Field, FieldState, JobState, Model, Weights};
use omma_proto_internal::v1::job_entry::Work;
use omma_proto_internal::v1::{
    AddField, CollectionEntry, DropField, JobEntry, Metadata, MetadataRejection, Origin, ReplaceMap,
};

use crate::default_field::set_default;
use crate::effect::{ChangeResult, CommandResult, Effect};
use crate::lookup::{live_entry, stored_collections};
use crate::{jobs, models, subscriptions};

/// Adds a field to the collection of `entry`, unless an identical field exists. Returns the field's ID. IDs are never
/// reused.
///
/// # Errors
/// `FieldExists` if a different field has the same name, or computes the same values. Also fails if the field is
/// invalid, or if the collection has too many fields.
pub(crate) fn insert(
    entry: &mut CollectionEntry,
    models: &[Model],
    mut new_field: Field,
) -> Result<FieldId, MetadataRejection> {
    new_field.id = 0;
    new_field.image_count = None;
    let collection = entry.collection.get_or_insert_default();
    let schema = Schema::from(&*collection);
    validate(schema.view(&new_field), models, collection)?;

    let existing = schema
        .user_fields()
        .find(|field| field.name == new_field.name || field.computes_same_values_as(&new_field));
    if let Some(existing) = existing {
        let new_field_with_existing_id = Field {
            id: existing.id,
            state: existing.state,
            // A request that restarts a backfill does not have to repeat the query sample.
            query_sample: new_field.query_sample.clone().or_else(|| existing.query_sample.clone()),
            ..new_field.clone()
        };
        if *existing != new_field_with_existing_id {
            return Err(MetadataRejection::FieldExists);
        }
        return Ok(existing.id);
    }

    let vector_field_count = schema
        .user_fields()
        .chain([schema.view(&new_field)])
        .filter(|field| field.has_embeddings())
        .count();
    if collection.fields.len() >= MAX_FIELDS || vector_field_count > MAX_VECTOR_FIELDS {
        return Err(MetadataRejection::TooManyFields);
    }

    let highest_id = entry.last_field_id.max(LAST_RESERVED_ID);
    let id = highest_id.checked_add(1).ok_or(MetadataRejection::TooManyFields)?;
    entry.last_field_id = id;
    collection.fields.push(Field { id, ..new_field });
    Ok(id)
}

/// Checks the invariants that shard groups rely on. The coordinator has already validated the request, with detailed
/// error messages, but its metadata may have been stale.
fn validate(field: FieldView, models: &[Model], collection: &Collection) -> Result<(), MetadataRejection> {
    // Reject a field whose definition names an input field that does not exist.
    if !field.definition().input.is_empty() && field.input().is_none() {
        return Err(MetadataRejection::FieldNotFound);
    }
    if field.regions.is_some() && field.objects_field().is_none() {
        return Err(MetadataRejection::FieldNotFound);
    }

    let needs_model = field.has_model() || (field.uses_recognition_model() && field.is_computed());
    let matches_field = |model: &Model| {
        model.name == field.model
            && field
                .vector_space
                .iter()
                .all(|space| supports_vector_space(model, space))
    };
    if needs_model && !models.iter().any(matches_field) {
        return Err(MetadataRejection::ModelNotFound);
    }

    // Field names follow the same rules as collection names.
    let is_valid = check_collection_name(&field.name).is_ok()
        && has_valid_output(field)
        && has_valid_input(field)
        && (!field.background || can_run_in_background(field, collection))
        && field.weights().is_none_or(|weights| has_valid_weights(field, weights));
    if !is_valid {
        return Err(MetadataRejection::Invalid);
    }
    Ok(())
}

/// Whether the field produces either embeddings in a valid vector space, or attributes.
fn has_valid_output(field: FieldView) -> bool {
    if field.has_embeddings() {
        field.vector_space.as_ref().is_some_and(models::is_valid_space)
    } else {
        field.attribute_names().next().is_some() && field.vector_space.is_none()
    }
}

/// Whether a field that is computed from another field has a suitable input field. A regions field, which embeds parts
/// of each image, must also use the vector space of its input.
fn has_valid_input(field: FieldView) -> bool {
    if field.is_derived_attribute() && !has_base_vector_input(field) {
        return false;
    }
    if field.is_regions() {
        return has_base_vector_input(field)
            && field
                .input()
                .is_some_and(|input| input.vector_space == field.vector_space);
    }
    true
}

/// Whether the field's input is a vector field that has no input itself.
fn has_base_vector_input(field: FieldView) -> bool {
    field
        .input()
        .is_some_and(|input| input.is_vector() && input.input().is_none())
}

/// Whether the field can be computed after a write, from a stored embedding or thumbnail.
fn can_run_in_background(field: FieldView, collection: &Collection) -> bool {
    field.is_derived_attribute()
        || (field.origin() == Origin::Content && !collection.without_thumbnails && !field.is_ocr_text())
}

/// Whether the size of the weights, such as a projection matrix, matches their field. The metadata may hold only a
/// reference to the weights, not their data.
fn has_valid_weights(field: FieldView, weights: &Weights) -> bool {
    let size_bytes = weights.size_bytes as usize;
    let supports_weights = if field.query_sample.is_some() {
        field.is_vector() && field.input().is_none()
    } else {
        has_base_vector_input(field)
    };
    supports_weights
        && weights.data.is_empty()
        && size_bytes.is_multiple_of(size_of::<f32>())
        && field.is_valid_weight_count(size_bytes / size_of::<f32>())
}

/// Returns the weights of all fields of all collections, including deleted ones.
pub fn all_weights(metadata: &Metadata) -> impl Iterator<Item = &Weights> {
    stored_collections(metadata).flat_map(collection_weights)
}

fn collection_weights(collection: &Collection) -> impl Iterator<Item = &Weights> {
    collection.fields.iter().filter_map(Field::weights)
}

/// Checks the total size of the weight matrices of a collection's fields. It is limited because backups include them.
///
/// # Errors
/// `TooManyProjections` if their total size exceeds [`MAX_PROJECTION_BYTES_PER_COLLECTION`].
pub(crate) fn check_weights_size(collection: &Collection) -> Result<(), MetadataRejection> {
    let total_bytes = collection_weights(collection)
        .map(|weights| weights.size_bytes)
        .fold(0, u64::saturating_add);
    if total_bytes > MAX_PROJECTION_BYTES_PER_COLLECTION {
        return Err(MetadataRejection::TooManyProjections);
    }
    Ok(())
}

/// Adds a field to an existing collection. If the field is computed rather than supplied by clients, starts its
/// backfill.
///
/// # Errors
/// Fails if the collection does not exist, or if [`insert`] or [`check_weights_size`] fails.
pub(crate) fn add(metadata: &mut Metadata, add: AddField) -> CommandResult {
    let mut field = add.field.ok_or(MetadataRejection::Invalid)?;
    field.id = 0;
    // Work on a copy, because a rejected command must change nothing.
    let mut entry = live_entry(metadata, &add.collection)?.clone();

    let schema = Schema::from(&*entry.collection.get_or_insert_default());
    let is_computed = schema.view(&field).is_computed();
    let state = if is_computed {
        FieldState::Backfilling
    } else {
        FieldState::Ready
    };
    field.set_state(state);

    let field_id = insert(&mut entry, &metadata.models, field)?;
    let collection = entry.collection.clone().unwrap_or_default();
    check_weights_size(&collection)?;

    let job_id = if is_computed {
        jobs::start_backfill(metadata, &collection, field_id, add.time)
    } else {
        0
    };
    *live_entry(metadata, &add.collection)? = entry;
    Ok(Effect {
        collection,
        job_id,
        changed: true,
    })
}

/// Replaces the layout and the cluster names of a map field. The shard nodes then delete the previous layout.
///
/// # Errors
/// `StaleEpoch` if the field is gone, or has another layout than the expected one. `Invalid` if the new layout does not
/// fit the field, or is larger than the previous one.
pub(crate) fn replace_map(metadata: &mut Metadata, replace: ReplaceMap) -> ChangeResult {
    let collection = metadata
        .collections
        .find_mut(|entry| subscriptions::has_uid(entry, replace.uid()))
        .and_then(|entry| entry.collection.as_mut())
        .ok_or(MetadataRejection::StaleEpoch)?;
    let is_expected = |field: &Field| {
        let has_digest = field
            .weights()
            .is_some_and(|layout| layout.digest == replace.previous_digest);
        field.id == replace.field_id && field.map.is_some() && has_digest
    };
    let position = collection
        .fields
        .iter()
        .position(is_expected)
        .ok_or(MetadataRejection::StaleEpoch)?;

    let old_field = &collection.fields[position];
    let new_field = Field {
        map: replace.settings.map(Box::new),
        ..old_field.clone()
    };
    let max_bytes = old_field.weights().map_or(0, |layout| layout.size_bytes);
    let view = Schema::from(&*collection).view(&new_field);
    let is_valid = |layout: &Weights| layout.size_bytes <= max_bytes && has_valid_weights(view, layout);
    if !new_field.weights().is_some_and(is_valid) {
        return Err(MetadataRejection::Invalid);
    }
    collection.fields[position] = new_field;
    Ok(true)
}

/// Drops a field, together with the regions field that has it as input, and cancels their backfills. The leaders of the
/// shard groups then remove the values.
///
/// # Errors
/// `FieldNeeded` if a subscription or another field depends on the field. `FieldInUse` if it is the default field and
/// no other field can replace it. Also fails if the collection or the field does not exist.
pub(crate) fn drop(metadata: &mut Metadata, drop: &DropField) -> CommandResult {
    let old_collection = live_entry(metadata, &drop.collection)?
        .collection
        .clone()
        .unwrap_or_default();
    let schema = Schema::from(&old_collection);
    let field = schema
        .field_by_name(&drop.field)
        .ok_or(MetadataRejection::FieldNotFound)?;

    let has_subscription = subscriptions::collection_subscriptions(metadata, old_collection.uid())
        .iter()
        .any(|entry| entry.field_id == field.id);
    let has_dependent_field = schema
        .user_fields()
        .filter_map(|other| other.computed_from().or(other.objects_field()))
        .any(|input| input.id == field.id);
    if has_subscription || has_dependent_field {
        return Err(MetadataRejection::FieldNeeded);
    }

    let mut collection = old_collection.clone();
    if old_collection.default_field == field.name {
        let can_be_default =
            |other: &FieldView| other.id != field.id && other.is_vector() && other.has_model() && other.is_ready();
        // The new default is the dropped field's input if it has one, and otherwise the newest suitable field.
        let next_default = field
            .computed_from()
            .or(schema.user_fields().rfind(can_be_default))
            .ok_or(MetadataRejection::FieldInUse)?;
        set_default(&mut collection, &next_default.name)?;
    }
    // `embedding_field` is the field that receives the embeddings that clients send without a field name.
    if old_collection.embedding_field == field.name {
        collection.embedding_field.clear();
    }

    let mut dropped_ids = vec![field.id];
    if let Some(regions) = field.regions_field() {
        dropped_ids.push(regions.id);
    }
    collection.fields.retain(|field| !dropped_ids.contains(&field.id));
    live_entry(metadata, &drop.collection)?.collection = Some(collection.clone());

    let backfills_dropped_field = |job: &JobEntry| {
        job.uid() == old_collection.uid() && matches!(job.work, Some(Work::Backfill(id)) if dropped_ids.contains(&id))
    };
    jobs::end_matching_jobs(metadata, backfills_dropped_field, JobState::Cancelled, drop.time);
    Ok(Effect::changed(collection))
}
