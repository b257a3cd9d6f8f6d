//! The fields of collections. Pure.

use omma_common::ids::{FieldId, check_collection_name};
use omma_common::limits::{MAX_FIELDS, MAX_PROJECTION_BYTES_OF_COLLECTION, MAX_VECTOR_FIELDS};
use omma_common::models::computes;
use omma_common::schema::built_in::LAST_RESERVED;
use omma_common::schema::{FieldView, Schema};
use omma_proto::internal::v1::job_entry::Work;
use omma_proto::internal::v1::{AddField, CollectionEntry, DropField, JobEntry, Metadata, MetadataRefusal, Origin};
use omma_proto::v1::{Collection, Field, FieldState, JobState, Model, Projection};

use super::effect::{Applied, Effect, live_entry};
use super::{jobs, models, subscriptions};

/// Adds a field to the collection of `entry`, or finds that it has this one. Returns its id.
pub(super) fn insert(entry: &mut CollectionEntry, models: &[Model], new: Field) -> Result<FieldId, MetadataRefusal> {
    let collection = entry.collection.get_or_insert_default();
    let (schema, new) = (
        Schema::from(&*collection),
        Field {
            id: 0,
            image_count: None,
            ..new
        },
    );
    check(schema.view(&new), models, collection.without_thumbnails)?;
    if let Some(known) = schema
        .added()
        .find(|known| known.name == new.name || known.is_twin_of(&new))
    {
        let is_it = *known
            == Field {
                id: known.id,
                state: known.state,
                ..new.clone()
            };
        return if is_it {
            Ok(known.id)
        } else {
            Err(MetadataRefusal::FieldExists)
        };
    }
    let with_embeddings = schema
        .added()
        .chain([schema.view(&new)])
        .filter(|field| field.has_embeddings())
        .count();
    if collection.fields.len() >= MAX_FIELDS || with_embeddings > MAX_VECTOR_FIELDS {
        return Err(MetadataRefusal::TooManyFields);
    }
    let id = entry
        .last_field_id
        .max(LAST_RESERVED)
        .checked_add(1)
        .ok_or(MetadataRefusal::TooManyFields)?;
    entry.last_field_id = id;
    collection.fields.push(Field { id, ..new });
    Ok(id)
}

/// Checks what shard groups rely on. The coordinator has said what is wrong with a request, by metadata that may be older.
fn check(new: FieldView, models: &[Model], without_thumbnails: bool) -> Result<(), MetadataRefusal> {
    if !new.settings().input.is_empty() && new.input().is_none() {
        return Err(MetadataRefusal::FieldNotFound);
    }
    let is_its_model =
        |known: &Model| known.name == new.model && new.vector_space.iter().all(|space| computes(known, space));
    if (new.has_model() || (new.is_text() && new.is_computed())) && !models.iter().any(is_its_model) {
        return Err(MetadataRefusal::ModelNotFound);
    }
    let has_plain_input = new
        .input()
        .is_some_and(|input| input.is_vector() && input.input().is_none());
    let weights_fit = |projection: &Projection| {
        let (floats, rest) = (
            projection.size_bytes as usize / size_of::<f32>(),
            projection.size_bytes as usize % size_of::<f32>(),
        );
        has_plain_input && projection.weights.is_empty() && rest == 0 && new.may_have_weights(floats)
    };
    let is_valid = check_collection_name(&new.name).is_ok()
        && if new.has_embeddings() {
            new.vector_space.as_ref().is_some_and(models::is_valid_space)
        } else {
            new.attribute_names().next().is_some() && new.vector_space.is_none()
        }
        && (!new.describes_its_input() || has_plain_input)
        && (!new.background
            || new.describes_its_input()
            || (new.origin() == Origin::Picture && !without_thumbnails && !new.is_text()))
        && (!new.is_regions()
            || (has_plain_input && new.input().is_some_and(|input| input.vector_space == new.vector_space)))
        && new.projection.as_ref().is_none_or(weights_fit);
    if is_valid {
        Ok(())
    } else {
        Err(MetadataRefusal::Invalid)
    }
}

/// Those of all collections.
pub(crate) fn projections(metadata: &Metadata) -> impl Iterator<Item = &Projection> {
    metadata
        .collections
        .iter()
        .flat_map(|entry| &entry.collection)
        .flat_map(projections_of)
}

fn projections_of(collection: &Collection) -> impl Iterator<Item = &Projection> {
    collection.fields.iter().filter_map(|field| field.projection.as_ref())
}

/// Checks that the projections of a collection fit into its backup.
pub(super) fn check_projections(collection: &Collection) -> Result<(), MetadataRefusal> {
    let bytes: u64 = projections_of(collection).map(|projection| projection.size_bytes).sum();
    (bytes <= MAX_PROJECTION_BYTES_OF_COLLECTION)
        .then_some(())
        .ok_or(MetadataRefusal::TooManyProjections)
}

/// Adds a field, and starts the job that backfills it unless callers supply it.
pub(super) fn add(metadata: &mut Metadata, add: AddField) -> Applied {
    let mut new = add.field.ok_or(MetadataRefusal::Invalid)?;
    // A copy, because the field may be refused.
    let (mut entry, unnumbered) = (
        live_entry(metadata, &add.collection)?.clone(),
        Field { id: 0, ..new.clone() },
    );
    let view = Schema::from(&*entry.collection.get_or_insert_default()).view(&unnumbered);
    let is_computed = view.is_computed();
    new.set_state(if is_computed {
        FieldState::Backfilling
    } else {
        FieldState::Ready
    });
    let id = insert(&mut entry, &metadata.models, new)?;
    let collection = entry.collection.clone().unwrap_or_default();
    check_projections(&collection)?;
    let job_id = if is_computed {
        jobs::start_backfill(metadata, &collection, id, add.time)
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

/// Drops a field, with its regions and their jobs. The leaders of the shard groups then remove its values.
pub(super) fn drop(metadata: &mut Metadata, drop: &DropField) -> Applied {
    let before = live_entry(metadata, &drop.collection)?
        .collection
        .clone()
        .unwrap_or_default();
    let (schema, mut collection) = (Schema::from(&before), before.clone());
    let field = schema.named(&drop.field).ok_or(MetadataRefusal::FieldNotFound)?;
    let is_watched = subscriptions::of_collection(metadata, before.uid)
        .iter()
        .any(|entry| entry.field_id == field.id);
    if is_watched
        || schema
            .added()
            .filter_map(FieldView::computed_from)
            .any(|input| input.id == field.id)
    {
        return Err(MetadataRefusal::FieldNeeded);
    }
    if before.default_field == field.name {
        let can_take_over =
            |other: &FieldView| other.id != field.id && other.is_vector() && other.has_model() && other.is_ready();
        let next = field
            .computed_from()
            .or(schema.added().rfind(can_take_over))
            .ok_or(MetadataRefusal::FieldInUse)?;
        set_default(&mut collection, &next.name)?;
    }
    if before.embedding_field == field.name {
        collection.embedding_field.clear();
    }
    let dropped = Vec::from_iter(field.regions_field().into_iter().chain([field]).map(|field| field.id));
    collection.fields.retain(|field| !dropped.contains(&field.id));
    live_entry(metadata, &drop.collection)?.collection = Some(collection.clone());
    let backfills = |job: &JobEntry| matches!(job.work, Some(Work::Backfill(id)) if dropped.contains(&id));
    jobs::end_all(
        metadata,
        |job| job.collection_uid == before.uid && backfills(job),
        JobState::Cancelled,
        drop.time,
    );
    Ok(Effect {
        collection,
        job_id: 0,
        changed: true,
    })
}

fn set_default(collection: &mut Collection, name: &str) -> Result<(), MetadataRefusal> {
    let field = Schema::from(&*collection)
        .named(name)
        .filter(|field| field.is_vector())
        .ok_or(MetadataRefusal::FieldNotFound)?;
    (collection.default_field, collection.vector_space) = (field.name.clone(), field.vector_space.clone());
    Ok(())
}

/// Makes a field the default on somebody's word, which the jobs that run already must not overrule.
pub(super) fn choose_default(entry: &mut CollectionEntry, name: &str) -> Result<(), MetadataRefusal> {
    set_default(entry.collection.get_or_insert_default(), name)?;
    entry.default_chosen_at = entry.last_field_id;
    Ok(())
}

/// Notes that every image has the field `id`. The first time, it becomes the default if it can, unless that is a newer field or was
/// chosen later.
pub(super) fn complete(entry: &mut CollectionEntry, id: FieldId) {
    let collection = entry.collection.get_or_insert_default();
    let default = Schema::from(&*collection)
        .default_field()
        .map_or(0, |default| default.id);
    let Some(field) = collection
        .fields
        .iter_mut()
        .find(|field| field.id == id && field.state() == FieldState::Backfilling)
    else {
        return;
    };
    field.set_state(FieldState::Ready);
    if id > default.max(entry.default_chosen_at) {
        let name = field.name.clone();
        // A refusal says that it cannot be the default.
        let _ = set_default(collection, &name);
    }
}
