//! Finds the fields whose backfill has stopped, and the commands that resume it.
//!
//! A field stays in the state `Backfilling` until every image has a value. Only its job shows whether that is underway.

use omma_client::Omma;
use omma_client::proto::{Collection, Job, JobState};
use omma_cluster::schema::{FieldView, Schema};
use omma_common::models::is_uncropped_space;

/// A field that some images lack, and that no job is computing.
pub(super) struct IncompleteField {
    pub(super) collection: String,
    pub(super) name: String,
    /// A sentence that says how to complete the field.
    pub(super) advice: String,
}

/// Returns the incomplete fields of `collections`. Returns none if the jobs cannot be listed.
pub(super) async fn find(omma: &Omma, collections: &[Collection]) -> Vec<IncompleteField> {
    let mut candidates = Vec::new();
    for collection in collections {
        for field in Schema::from(collection).user_fields() {
            if needs_backfill(collection, field) {
                candidates.push((collection, field));
            }
        }
    }
    if candidates.is_empty() {
        return Vec::new();
    }
    let Ok(jobs) = omma.list_jobs(None).await else {
        return Vec::new();
    };

    candidates
        .into_iter()
        .filter_map(|(collection, field)| {
            Some(IncompleteField {
                advice: resume_advice(&collection.name, field, &jobs)?,
                collection: collection.name.clone(),
                name: field.name.clone(),
            })
        })
        .collect()
}

fn needs_backfill(collection: &Collection, field: FieldView) -> bool {
    // A background field stays ready after its first backfill, but relies on its job for new images.
    !field.is_ready() || (field.background && field.image_count() < collection.image_count())
}

/// Explains how to resume the field's backfill, or returns `None` if it has not stopped. `jobs` is sorted newest first.
fn resume_advice(collection: &str, field: FieldView, jobs: &[Job]) -> Option<String> {
    let latest_job = jobs
        .iter()
        .find(|job| job.collection == collection && job.field == field.name);
    let command = match latest_job.map(|job| (job.job_id, job.state())) {
        Some((job_id, JobState::Paused | JobState::Failed)) => format!("omma jobs resume {job_id}"),
        Some((_, JobState::Cancelled)) | None if field.projection.is_some() => {
            return Some("Drop it, and run `omma learn` again.".into());
        }
        Some((_, JobState::Cancelled)) | None => add_command(collection, field),
        Some(_) => return None,
    };
    Some(format!("Run `{command}` to resume its backfill."))
}

/// Returns the command that adds `field` again, which starts a job for the images that lack it.
fn add_command(collection: &str, field: FieldView) -> String {
    if let Some(objects) = field.objects_field() {
        let mode = if field.background { "background" } else { "on" };
        return format!(
            "omma collection update -c {collection} --regions {mode} --regions-from {}",
            objects.name
        );
    }

    let (subcommand, arguments) = if field.uses_recognition_model() || (field.is_vector() && field.has_model()) {
        ("add-model", add_model_arguments(field))
    } else {
        ("add-field", add_field_arguments(field))
    };
    let background = if field.background { " --background" } else { "" };
    format!("omma collection {subcommand} -c {collection} {arguments}{background}")
}

fn add_model_arguments(field: FieldView) -> String {
    let mut arguments = vec![field.model.as_str()];
    if field.name != field.model {
        arguments.extend(["--as", field.name.as_str()]);
    }
    if field.is_vector() && !is_uncropped_space(field.space_id()) {
        arguments.push("--as-published");
    }
    if field.has_ocr_prefilter() {
        arguments.push("--prefilter");
    }
    let object_arguments = field.objects.as_ref().map(|settings| {
        let quoted_labels = settings.labels.join(",").replace('\'', r"'\''");
        format!("--labels '{quoted_labels}' --min-score {}", settings.min_score())
    });
    arguments.extend(object_arguments.as_deref());
    arguments.join(" ")
}

/// Returns the arguments of `add-field`. Tags and cluster names are omitted, because an existing field keeps its own.
fn add_field_arguments(field: FieldView) -> String {
    let mut arguments = vec![field.name.as_str()];
    if field.name != field.source {
        arguments.extend(["--source", field.source.as_str()]);
    }
    if !field.input.is_empty() {
        arguments.extend(["--input", field.input.as_str()]);
    }
    if !field.label_attribute().is_empty() {
        arguments.extend(["--labels", field.label_attribute()]);
    }
    arguments.join(" ")
}

#[cfg(test)]
mod tests {
    use omma_client::proto::Field;

    use super::*;

    #[test]
    fn the_latest_job_decides_how_to_resume() {
        let collection = Collection {
            fields: vec![Field {
                name: "animal".into(),
                source: "tags".into(),
                input: "siglip2".into(),
                ..Field::default()
            }],
            ..Collection::default()
        };
        let field = Schema::from(&collection).field_by_name("animal").unwrap();
        let job = |state: JobState| Job {
            job_id: 7,
            collection: "photos".into(),
            field: "animal".into(),
            state: state.into(),
            ..Job::default()
        };
        let advice = |jobs: &[Job]| resume_advice("photos", field, jobs).unwrap_or_default();

        assert_eq!(advice(&[job(JobState::Running), job(JobState::Cancelled)]), "");
        assert!(advice(&[job(JobState::Paused)]).contains("`omma jobs resume 7`"));
        assert!(advice(&[job(JobState::Cancelled)]).contains("animal --source tags --input siglip2"));
        assert_eq!(advice(&[]), advice(&[job(JobState::Cancelled)]));
    }
}
