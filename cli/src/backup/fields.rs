//! Provides the models that a backup's fields need, and backfills the values that are missing from the backup.
//!
//! A field stores one kind of value for each image, such as an embedding or OCR text. Its values are either computed by
//! the cluster, usually with a model, or supplied by clients. The field's `source` names what produces the values.
//!
//! A vector space identifies a model's weights and preprocessing. Restored embeddings can only be used with a model
//! that has the same vector space, whatever its name is in this cluster.

use omma_client::Omma;
use omma_client::proto::{BackupMetadata, Collection, Field, FieldState, Model};
use omma_cluster::schema::{FieldView, Schema};
use omma_common::error::Reason;
use omma_common::models::{is_detector, is_ocr_model, recommended, strip_uncropped_suffix, supports_vector_space};
use omma_common::source;
use omma_models::upload;
use omma_terminal::exit::CliError;
use omma_terminal::output::print_note;

use super::manifest::collection_or_empty;

/// Returns a copy of `metadata` in which each model has the name that it has in this cluster.
///
/// Models that the cluster lacks are uploaded from the local cache, and it is an error if they are not cached. With
/// `without_models`, nothing is uploaded, and a field whose model is missing becomes a client-supplied field.
pub(super) async fn resolve_models(
    omma: &Omma,
    metadata: &BackupMetadata,
    without_models: bool,
) -> Result<BackupMetadata, CliError> {
    let mut cluster_models = omma.list_models().await?.models;
    let mut metadata = metadata.clone();
    let saved_collection = collection_or_empty(Some(&metadata)).clone();
    for (saved_field, field) in Schema::from(&saved_collection).user_fields().zip(
        metadata
            .collection
            .iter_mut()
            .flat_map(|collection| &mut collection.fields),
    ) {
        if saved_field.uses_recognition_model() {
            field.model = resolve_recognition_model(omma, saved_field, &mut cluster_models, without_models).await?;
            if field.model.is_empty() {
                // No job can compute the field.
                field.background = false;
                field.set_state(FieldState::Ready);
            }
            continue;
        }
        if !saved_field.has_model() {
            continue;
        }

        let is_compatible = |model: &Model| {
            saved_field
                .vector_space
                .iter()
                .all(|space| supports_vector_space(model, space))
        };
        if !without_models && !cluster_models.iter().any(is_compatible) {
            cluster_models.push(upload_field_model(omma, &saved_field, &cluster_models).await?);
        }
        match cluster_models.iter().find(|model| is_compatible(model)) {
            Some(model) => field.model.clone_from(&model.name),
            None => {
                // The cluster has no compatible model, so clients must supply this field's embeddings from now on.
                // A regions field (embeddings of parts of an image) keeps the source `REGIONS`, because that source
                // is how such a field is recognized.
                let source = if saved_field.is_regions() {
                    source::REGIONS
                } else {
                    source::CLIENT_SUPPLIED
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

/// Returns the name of the OCR model or detector to use for `field` in this cluster. Prefers the model of the same name,
/// but any model of that type works, because the restored text or objects do not depend on it. Returns an empty string
/// if the field is restored without a model.
async fn resolve_recognition_model(
    omma: &Omma,
    field: FieldView<'_>,
    cluster_models: &mut Vec<Model>,
    without_models: bool,
) -> Result<String, CliError> {
    let name = field.model.as_str();
    let is_suitable = if field.is_objects() { is_detector } else { is_ocr_model };
    let (model_type, example) = if field.is_objects() {
        ("a detector", "owlvit")
    } else {
        ("an OCR model", "ocr")
    };

    // An empty name means that the field already had no model when it was backed up.
    if name.is_empty() {
        return Ok(String::new());
    }

    if !without_models
        && !cluster_models.iter().any(is_suitable)
        && let Some(uploaded_model) = upload::upload_if_cached(omma, name, name).await?
    {
        cluster_models.push(uploaded_model);
    }

    let mut candidates = cluster_models.iter().filter(|model| is_suitable(model));
    let model_with_same_name = candidates.clone().find(|model| model.name == name);
    match model_with_same_name.or_else(|| candidates.next_back()) {
        Some(model) => Ok(model.name.clone()),
        None if !without_models => Err(CliError::Failed(format!(
            "the backup needs {model_type}, such as {name}. Nothing was restored. Run `omma model add {example}` \
             first, or restore with --without-models"
        ))),
        None => Ok(String::new()),
    }
}

/// Uploads the model for `field` from the local cache, and checks that it produces the field's vector space.
async fn upload_field_model(omma: &Omma, field: &Field, cluster_models: &[Model]) -> Result<Model, CliError> {
    let name = &field.model;
    let vector_space = field.vector_space.clone().unwrap_or_default();
    let space_id = &vector_space.id;
    let reason = match upload::upload_if_cached(omma, name, strip_uncropped_suffix(space_id)).await? {
        Some(model) if supports_vector_space(&model, &vector_space) => return Ok(model),
        Some(wrong_model) => {
            // The cluster reports a model's vector space only after the upload. This model has the wrong vector space,
            // so delete it again, unless the cluster already had it before.
            if cluster_models.iter().all(|model| model.name != wrong_model.name) {
                omma.delete_model(&wrong_model.name).await?;
            }
            "the local model with this name has a different vector space"
        }
        None => "this machine has not fetched it",
    };

    // `omma model add` can download Omma's recommended models by name. For any other model, it needs a folder.
    let model_arg = if recommended(name).is_some() { name } else { "FOLDER" };
    Err(CliError::Failed(format!(
        "the backup needs the model {name} with the vector space {space_id}. The cluster lacks it, and {reason}. \
         Nothing was restored. Run `omma model add {model_arg}` first, or restore with --without-models"
    )))
}

/// Warns about each field that has a model in the `saved` collection, but not in the `restored` one.
pub(super) fn warn_about_missing_models(saved: &Collection, restored: &Collection) {
    for (saved_field, restored_field) in Schema::from(saved)
        .user_fields()
        .zip(Schema::from(restored).user_fields())
    {
        if saved_field.uses_recognition_model() && saved_field.is_computed() && !restored_field.is_computed() {
            let task = if saved_field.is_objects() {
                "object detection"
            } else {
                "OCR"
            };
            print_note(format!(
                "omma: the cluster has no model for the field {}, so {task} will not run on new images",
                restored_field.name
            ));
        } else if saved_field.is_vector() && saved_field.has_model() && !restored_field.has_model() {
            print_note(format!(
                "omma: the cluster has no model for the field {} of {}, so it only accepts embeddings, not images or \
                 text. To get the model back, restore again without --without-models",
                restored_field.name, restored.name
            ));
        }
    }
}

/// Starts a backfill for each computed field that is incomplete. Returns the field names and their job IDs.
///
/// If the job quota is exceeded, the remaining fields stay incomplete, and a warning is printed.
pub(super) async fn start_backfills(omma: &Omma, name: &str) -> Result<Vec<(String, u64)>, CliError> {
    let collection = omma.get_collection(name).await?;
    let mut jobs = Vec::new();
    for field in Schema::from(&collection)
        .user_fields()
        .filter(|field| field.is_computed())
    {
        // Some fields are computed from another field, for example tags from an embedding. Such a field is complete
        // when it covers all images that have the input field.
        let eligible_count = field
            .computed_from()
            .map_or(collection.image_count(), |input| input.image_count());
        if field.is_ready() && field.image_count() >= eligible_count {
            continue;
        }

        // Adding an existing field again starts its backfill. The request must repeat the field's definition,
        // including its weight matrix if it has one, as a learned projection does.
        let mut settings = field.definition().clone();
        if let Some(weights) = settings.weights_mut() {
            *weights = omma.get_field_weights(name, &field.name).await?;
        }
        match omma.add_field(name, settings).await {
            Ok(response) => jobs.push((field.name.clone(), response.job_id)),
            Err(error) if error.reason() == Some(Reason::QuotaExceeded) => print_note(format!(
                "omma: some images of {name} lack the field {}, and its backfill could not be started: {error}. Add \
                 the field again to start it",
                field.name
            )),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(jobs)
}
