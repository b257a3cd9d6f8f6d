//! Gives a restored collection its named vectors, and the cluster their models.

use omma_client::proto::{Collection, Model, NamedVector, NewVector, VectorSpace};
use omma_client::{CollectionChanges, CollectionOptions, Omma};
use omma_common::ids::FIRST_VECTOR;
use omma_common::limits::MAX_VECTORS;
use omma_common::models::{computes, own_space_id, recommended};
use omma_common::projection::{is_supplied, source_of};

use super::settings::{Settings, Vector};
use crate::exit::CliError;
use crate::handover;
use crate::output::note;

/// Name and vector space of the vector that stands in for a first vector that was dropped.
const PLACEHOLDER: &str = "dropped-before-the-backup";

/// The vectors to create. Hands over the models that the cluster lacks, if this machine has them. Others are an error,
/// unless their vectors may be restored `without_models`.
pub(super) async fn prepare(
    omma: &Omma,
    settings: &Settings,
    without_models: bool,
) -> Result<Vec<NewVector>, CliError> {
    let (known, mut vectors) = (omma.list_models().await?.models, Vec::new());
    for vector in settings.vectors() {
        let mut model = known.iter().find(|model| computes(model, &vector.space())).cloned();
        if model.is_none() && !vector.model.is_empty() && !without_models {
            model = Some(hand_over(omma, &vector, &known).await?);
        }
        vectors.push(NewVector {
            vector_space: Some(vector.space()),
            background: vector.background && model.is_some(),
            model: model.map(|model| model.name).unwrap_or_default(),
            name: vector.name,
            regions: vector.regions,
            projection: vector.projection,
        });
    }
    Ok(vectors)
}

async fn hand_over(omma: &Omma, vector: &Vector, known: &[Model]) -> Result<Model, CliError> {
    let Vector { model: name, vector_space: space, .. } = vector;
    let why = match handover::if_at_hand(omma, name, own_space_id(space)).await? {
        Some(model) if computes(&model, &vector.space()) => return Ok(model),
        Some(other) => {
            // Only loading it could show its vector space.
            if known.iter().all(|model| model.name != other.name) {
                omma.delete_model(&other.name).await?;
            }
            "the one of this name on this machine is another"
        }
        None => "this machine has not fetched it",
    };
    let source = if recommended(name).is_some() { name } else { "FOLDER" };
    Err(CliError::Failed(format!(
        "the backup needs the model {name} with the vector space {space}. The cluster lacks it, and {why}. Nothing was \
         restored. Run `omma model add {source}` first, or restore with --without-models"
    )))
}

/// Creates the collection with these `vectors`, from [`prepare`].
pub(super) async fn create(
    omma: &Omma,
    name: &str,
    settings: &Settings,
    mut vectors: Vec<NewVector>,
) -> Result<Collection, CliError> {
    // Callers may still send embeddings without a name for the dropped first vector. No other one may get them.
    let lacks_first = settings.vectors().iter().all(|vector| vector.id != FIRST_VECTOR) && vectors.len() < MAX_VECTORS;
    if lacks_first {
        let vector_space = Some(VectorSpace { id: PLACEHOLDER.into(), dimension: 1 });
        vectors.insert(0, NewVector { name: PLACEHOLDER.into(), vector_space, ..NewVector::default() });
    }
    let made = omma.create_collection_with(name, CollectionOptions { vectors, ..settings.options() }).await?;
    if !lacks_first {
        return Ok(made);
    }
    set_default(omma, &made, settings).await?;
    Ok(omma.drop_vector(name, PLACEHOLDER).await?)
}

/// Sets the default vector, and says which vectors have lost their models.
pub(super) async fn adjust(omma: &Omma, into: &Collection, settings: &Settings) -> Result<(), CliError> {
    for (was, is) in settings.vectors().iter().zip(&into.vectors) {
        // Backups of format 1 do not name their model, but the ids of encoders' vector spaces tell that there was one.
        if is.model.is_empty()
            && (!was.model.is_empty() || (was.name.is_empty() && was.vector_space.starts_with("omma-enc-")))
        {
            note(format!(
                "omma: the cluster has no model for the vector {} of {}, so that takes only embeddings, and neither \
                 pictures nor words. `omma collection add-model` adds a model that does",
                is.name, into.name
            ));
        }
    }
    set_default(omma, into, settings).await
}

async fn set_default(omma: &Omma, into: &Collection, settings: &Settings) -> Result<(), CliError> {
    let wanted = settings.default_vector();
    if wanted != into.default_vector && into.vectors.iter().any(|vector| vector.name == wanted) {
        let changes = CollectionChanges { default_vector: Some(wanted.to_owned()), ..CollectionChanges::default() };
        omma.update_collection(&into.name, changes).await?;
    }
    Ok(())
}

/// Starts a job for each model that has not seen all restored images. Returns the vectors' names with the jobs' ids.
pub(super) async fn fill(omma: &Omma, name: &str) -> Result<Vec<(String, u64)>, CliError> {
    let (collection, mut jobs) = (omma.get_collection(name).await?, Vec::new());
    for vector in &collection.vectors {
        if !is_supplied(vector)
            && vector.image_count()
                < source_of(vector, &collection.vectors).map_or(collection.image_count(), NamedVector::image_count)
        {
            let NamedVector { name: own_name, model, background, vector_space, regions, projection, .. } =
                vector.clone();
            let projection =
                if projection.is_some() { Some(omma.get_projection(name, &own_name).await?) } else { None };
            let again = NewVector { name: own_name, model, background, vector_space, regions, projection };
            jobs.push((vector.name.clone(), omma.add_vector(name, again).await?.job_id));
        }
    }
    Ok(jobs)
}
