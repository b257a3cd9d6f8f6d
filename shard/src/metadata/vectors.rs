//! The named vectors of collections. Pure.

use omma_common::ids::{VectorId, check_collection_name};
use omma_common::limits::{MAX_DIMENSION, MAX_PROJECTIONS, MAX_VECTORS};
use omma_common::models::computes;
use omma_common::projection::source_of;
use omma_common::regions::regions_of;
use omma_proto::internal::v1::job_entry::Work;
use omma_proto::internal::v1::{AddVector, CollectionEntry, DropVector, Metadata, MetadataRefusal};
use omma_proto::v1::{Collection, JobState, Model, NamedVector, NewVector, Projection, VectorSpace, VectorState};

use super::state::{Applied, Effect, live_entry};
use super::{jobs, models, subscriptions};

pub(super) fn is_valid_space(space: &VectorSpace) -> bool {
    !space.id.is_empty() && (1..=MAX_DIMENSION).contains(&space.dimension)
}

/// Adds a vector to the collection of `entry`, or finds that it has this one. Returns its id.
pub(super) fn insert(
    entry: &mut CollectionEntry,
    models: &[Model],
    new: NewVector,
    state: VectorState,
) -> Result<VectorId, MetadataRefusal> {
    let (NewVector { name, model, vector_space, background, regions, projection }, collection) =
        (new, entry.collection.get_or_insert_default());
    let cannot_follow = background && (model.is_empty() || collection.without_thumbnails);
    if check_collection_name(&name).is_err() || !vector_space.as_ref().is_some_and(is_valid_space) || cannot_follow {
        return Err(MetadataRefusal::Invalid);
    }
    let is_its_model = |known: &Model| known.name == model && vector_space.iter().all(|space| computes(known, space));
    if !model.is_empty() && !models.iter().any(is_its_model) {
        return Err(MetadataRefusal::ModelNotFound);
    }
    let has_same_source = |known: &NamedVector| known.model == model && known.vector_space == vector_space;
    if regions && !collection.vectors.iter().any(has_same_source) {
        return Err(MetadataRefusal::VectorNotFound);
    }
    if let Some(projection) = &projection {
        let source = collection.vectors.iter().find(|known| known.name == projection.source);
        check_projection(projection, source.ok_or(MetadataRefusal::VectorNotFound)?, vector_space.as_ref())?;
    }
    let is_twin =
        |known: &NamedVector| (regions || !model.is_empty()) && known.regions == regions && has_same_source(known);
    if let Some(known) = collection.vectors.iter().find(|known| known.name == name || is_twin(known)) {
        let is_it = has_same_source(known)
            && known.projection == projection
            && (&known.name, known.background, known.regions) == (&name, background, regions);
        return if is_it { Ok(known.id) } else { Err(MetadataRefusal::VectorExists) };
    }
    if collection.vectors.len() >= MAX_VECTORS {
        return Err(MetadataRefusal::TooManyVectors);
    }
    let id = entry.last_vector_id.checked_add(1).ok_or(MetadataRefusal::TooManyVectors)?;
    entry.last_vector_id = id;
    collection.vectors.push(NamedVector {
        name,
        id,
        vector_space,
        model,
        state: state.into(),
        background,
        image_count: None,
        regions,
        projection,
    });
    Ok(id)
}

/// Checks that a projection maps the embeddings of `source` into `space`.
fn check_projection(
    projection: &Projection,
    source: &NamedVector,
    space: Option<&VectorSpace>,
) -> Result<(), MetadataRefusal> {
    let [from, to] =
        [source.vector_space.as_ref(), space].map(|space| space.map_or(0, |space| u64::from(space.dimension)));
    let fits = projection.numbers.is_empty() && projection.size_bytes == from * (1 + to) * size_of::<f32>() as u64;
    (fits && !source.regions && source.projection.is_none()).then_some(()).ok_or(MetadataRefusal::Invalid)
}

/// Those of all collections.
pub(crate) fn projections(metadata: &Metadata) -> impl Iterator<Item = &Projection> {
    let vectors = metadata.collections.iter().flat_map(|entry| &entry.collection).flat_map(|c| &c.vectors);
    vectors.filter_map(|vector| vector.projection.as_ref())
}

/// Checks that the cluster has room for the projections of a new or `changed` collection.
pub(super) fn check_projections(metadata: &Metadata, changed: &Collection) -> Result<(), MetadataRefusal> {
    let others =
        metadata.collections.iter().flat_map(|entry| &entry.collection).filter(|other| other.uid != changed.uid);
    let vectors = others.chain([changed]).flat_map(|collection| &collection.vectors);
    let sizes: Vec<u64> = vectors.filter_map(|vector| Some(vector.projection.as_ref()?.size_bytes)).collect();
    let has_room = sizes.len() <= MAX_PROJECTIONS.0 && sizes.iter().sum::<u64>() <= MAX_PROJECTIONS.1;
    has_room.then_some(()).ok_or(MetadataRefusal::TooManyProjections)
}

/// Adds a vector, and starts the job that fills it if it has a model or a projection.
pub(super) fn add(metadata: &mut Metadata, add: AddVector) -> Applied {
    let new = add.vector.ok_or(MetadataRefusal::Invalid)?;
    // A copy, because the job may be refused.
    let mut entry = live_entry(metadata, &add.collection)?.clone();
    let (is_computed, state) = match new.model.is_empty() && new.projection.is_none() {
        true => (false, VectorState::Ready),
        false => (true, VectorState::Filling),
    };
    let id = insert(&mut entry, &metadata.models, new, state)?;
    let collection = entry.collection.get_or_insert_default();
    // A restore creates its vectors as ready. One that is filled again must not take the default's place before that is done.
    let is_refilled = |v: &&mut NamedVector| v.id == id && v.name != collection.default_vector;
    collection.vectors.iter_mut().filter(is_refilled).for_each(|vector| vector.set_state(state));
    let collection = collection.clone();
    check_projections(metadata, &collection)?;
    let job_id = if is_computed { jobs::start(metadata, &collection, Work::FillVector(id), add.time)? } else { 0 };
    *live_entry(metadata, &add.collection)? = entry;
    Ok(Effect { collection, job_id, changed: true })
}

/// Drops a vector, with its regions, their jobs and perhaps its model. The leaders of the shard groups then remove its embeddings.
pub(super) fn drop(metadata: &mut Metadata, drop: &DropVector) -> Applied {
    let uid = live_entry(metadata, &drop.collection)?.collection.get_or_insert_default().uid;
    let watched: Vec<VectorId> =
        subscriptions::of_collection(metadata, uid).iter().map(|entry| entry.vector_id).collect();
    let collection = live_entry(metadata, &drop.collection)?.collection.get_or_insert_default();
    let at = collection.vectors.iter().position(|v| v.name == drop.vector).ok_or(MetadataRefusal::VectorNotFound)?;
    let mut sources = collection.vectors.iter().filter_map(|vector| source_of(vector, &collection.vectors));
    if watched.contains(&collection.vectors[at].id) || sources.any(|source| source.name == drop.vector) {
        return Err(MetadataRefusal::VectorNeeded);
    }
    if collection.default_vector == drop.vector {
        let can_take_over = |v: &&NamedVector| {
            v.name != drop.vector && !v.model.is_empty() && !v.regions && v.state() == VectorState::Ready
        };
        let source = source_of(&collection.vectors[at], &collection.vectors);
        let next =
            source.or(collection.vectors.iter().rfind(can_take_over)).ok_or(MetadataRefusal::VectorInUse)?.name.clone();
        set_default(collection, &next)?;
    }
    let dropped = collection.vectors.remove(at);
    let regions = regions_of(&dropped, &collection.vectors).map(|regions| regions.id);
    collection.vectors.retain(|vector| Some(vector.id) != regions);
    let collection = collection.clone();
    for work in regions.into_iter().chain([dropped.id]).map(|id| Some(Work::FillVector(id))) {
        jobs::end_all(
            metadata,
            |job| job.collection_uid == collection.uid && job.work == work,
            JobState::Cancelled,
            drop.time,
        );
    }
    models::release(metadata, &dropped.model);
    Ok(Effect { collection, job_id: 0, changed: true })
}

/// Makes a vector the default.
pub(super) fn set_default(collection: &mut Collection, name: &str) -> Result<(), MetadataRefusal> {
    let vector =
        collection.vectors.iter().find(|v| v.name == name && !v.regions).ok_or(MetadataRefusal::VectorNotFound)?;
    (collection.default_vector, collection.vector_space) = (vector.name.clone(), vector.vector_space.clone());
    Ok(())
}

/// Notes that every image has the vector `id`. The first time, it becomes the default, unless that is a newer vector or
/// it has regions.
pub(super) fn complete(collection: &mut Collection, id: VectorId) {
    let is_newer = collection.vectors.iter().all(|v| v.name != collection.default_vector || v.id < id);
    let Some(vector) = collection.vectors.iter_mut().find(|v| v.id == id && v.state() == VectorState::Filling) else {
        return;
    };
    vector.set_state(VectorState::Ready);
    if is_newer && !vector.regions {
        (collection.default_vector, collection.vector_space) = (vector.name.clone(), vector.vector_space.clone());
    }
}
