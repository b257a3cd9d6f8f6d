//! Gives the cluster the models of a backup's fields, and has it compute the values that the backup lacks.

use omma_client::Omma;
use omma_client::proto::{BackupMetadata, Collection, Field, FieldState, Model};
use omma_common::error::Reason;
use omma_common::models::{computes, own_space_id, reads_text, recommended};
use omma_common::schema::{Schema, source};

use super::manifest::collection_of;
use crate::exit::CliError;
use crate::handover;
use crate::output::note;

/// The metadata with the names that their models have in this cluster. Hands over the models that it lacks, if this machine has
/// them. Others are an error, unless their fields may be restored `without_models`: they are then supplied ones.
pub(super) async fn with_models(
    omma: &Omma,
    metadata: &BackupMetadata,
    without_models: bool,
) -> Result<BackupMetadata, CliError> {
    let mut known = omma.list_models().await?.models;
    let mut metadata = metadata.clone();
    let saved = collection_of(Some(&metadata)).clone();
    for (was, field) in Schema::from(&saved)
        .added()
        .zip(metadata.collection.iter_mut().flat_map(|own| &mut own.fields))
    {
        if was.is_text() {
            field.model = reader(omma, &was.model, &mut known, without_models).await?;
            continue;
        }
        let is_its = |model: &Model| was.vector_space.iter().all(|space| computes(model, space));
        if was.has_model() && !without_models && !known.iter().any(is_its) {
            known.push(hand_over(omma, &was, &known).await?);
        }
        match known.iter().find(|model| is_its(model)) {
            _ if !was.has_model() => {}
            Some(model) => field.model.clone_from(&model.name),
            None => {
                let source = if was.is_regions() {
                    source::REGIONS
                } else {
                    source::SUPPLIED
                }
                .to_owned();
                *field = Field {
                    source,
                    model: String::new(),
                    background: false,
                    state: FieldState::Ready.into(),
                    ..field.clone()
                };
            }
        }
    }
    Ok(metadata)
}

/// The name in this cluster for a model that reads text. Any other one will do, since it only reads further pictures.
async fn reader(omma: &Omma, name: &str, known: &mut Vec<Model>, without_models: bool) -> Result<String, CliError> {
    if !name.is_empty() && !without_models && !known.iter().any(reads_text) {
        known.extend(handover::if_at_hand(omma, name, name).await?);
    }
    match known
        .iter()
        .filter(|model| reads_text(model))
        .max_by_key(|model| model.name == name)
    {
        Some(model) if !name.is_empty() => Ok(model.name.clone()),
        None if !name.is_empty() && !without_models => Err(CliError::Failed(format!(
            "the backup needs a model that reads text, like {name}. Nothing was restored. Run `omma model add ocr` first, or \
             restore with --without-models"
        ))),
        _ => Ok(String::new()),
    }
}

async fn hand_over(omma: &Omma, field: &Field, known: &[Model]) -> Result<Model, CliError> {
    let name = &field.model;
    let wanted = field.vector_space.clone().unwrap_or_default();
    let space = &wanted.id;
    let why = match handover::if_at_hand(omma, name, own_space_id(space)).await? {
        Some(model) if computes(&model, &wanted) => return Ok(model),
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

/// Says which fields of the `saved` collection have no model in the `restored` one.
pub(super) fn tell_of_lost_models(saved: &Collection, restored: &Collection) {
    for (was, is) in Schema::from(saved).added().zip(Schema::from(restored).added()) {
        if was.is_text() && was.is_computed() && !is.is_computed() {
            note(format!(
                "omma: the cluster has no model for the field {}, so the text in further pictures is not read",
                is.name
            ));
        } else if was.is_vector() && was.has_model() && !is.has_model() {
            note(format!(
                "omma: the cluster has no model for the field {} of {}, so that takes only embeddings, and neither \
                 pictures nor words. To get the model back, restore again without --without-models",
                is.name, restored.name
            ));
        }
    }
}

/// Starts a job for each computed field that is not ready, or that restored images lack. Returns the field names with the job ids.
///
/// A backup can have more unfinished fields than the cluster may have jobs. Such a field is restored as it was, with a warning.
pub(super) async fn backfill(omma: &Omma, name: &str) -> Result<Vec<(String, u64)>, CliError> {
    let collection = omma.get_collection(name).await?;
    let mut jobs = Vec::new();
    for field in Schema::from(&collection).added().filter(|field| field.is_computed()) {
        let possible_count = field
            .computed_from()
            .map_or(collection.image_count(), |input| input.image_count());
        if field.is_ready() && field.image_count() >= possible_count {
            continue;
        }

        let mut settings = field.settings().clone();
        if let Some(projection) = &mut settings.projection {
            *projection = omma.get_projection(name, &field.name).await?;
        }
        match omma.add_field(name, settings).await {
            Ok(added) => jobs.push((field.name.clone(), added.job_id)),
            Err(error) if error.reason() == Some(Reason::QuotaExceeded) => note(format!(
                "omma: some images of {name} lack the field {}, and its backfill could not be started: {error}. Add the field \
                 again to start it",
                field.name
            )),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(jobs)
}
