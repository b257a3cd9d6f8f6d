//! Waits for background jobs, and formats their progress and outcome.
//!
//! A backfill job computes a field, such as a model's embeddings, for the images that lack it. A backfill that has no
//! work for now is in the `Waiting` state, and continues when more images are written. Backfills work from the
//! stored thumbnails, because the cluster does not keep original files.

use std::time::Duration;

use futures::future::LocalBoxFuture;
use indicatif::ProgressBar;
use omma_cli_common::text::{duration_from_proto, format_count, format_thousands, sanitize_for_terminal};
use omma_client::proto::{Collection, FieldState, Job, JobKind, JobState};
use omma_client::{ClientError, Omma, SearchOptions, query};
use omma_cluster::schema::{FieldView, Schema};
use omma_common::shutdown::Shutdown;
use tokio::time::{Instant, sleep};

use crate::exit::CliError;
use crate::output::print_note;
use crate::progress;

/// The interval between progress lines when standard error is not a terminal.
const LOG_INTERVAL: Duration = Duration::from_secs(30);
/// The maximum time to wait for a job in the `Waiting` state to pick up recent writes.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Shows a job's progress until it finishes or has no more work for now. Ctrl-C stops waiting, but not the job.
///
/// # Errors
/// Fails if the job cannot be read, or on Ctrl-C.
pub fn follow_job(omma: &Omma, job_id: u64) -> LocalBoxFuture<'_, Result<Job, CliError>> {
    Box::pin(async move {
        let bar = progress::bar_with_template(0, "[{bar:32}] {msg}");
        let outcome = tokio::select! {
            job = wait_until_idle(omma, job_id, &bar, None) => job.map_err(CliError::from),
            () = Shutdown::on_signals().wait() => Err(CliError::Interrupted),
        };
        bar.finish_and_clear();
        if outcome.is_err() {
            print_note(format!(
                "Job {job_id} continues in the background. Use `omma jobs wait {job_id}` or \
                 `omma jobs cancel {job_id}`."
            ));
        }
        outcome
    })
}

/// Shows a job's progress on `bar` until the job finishes or has no more work for now.
///
/// Prints the job's [`stall_reason`] whenever it changes, starting from `last_stall_reason`.
///
/// # Errors
/// Fails if the job cannot be read.
pub fn wait_until_idle<'a>(
    omma: &'a Omma,
    job_id: u64,
    bar: &'a ProgressBar,
    mut last_stall_reason: Option<String>,
) -> LocalBoxFuture<'a, Result<Job, ClientError>> {
    Box::pin(async move {
        let mut last_log_time = Instant::now();
        let mut waiting_since = None;
        let mut show_progress = |job: &Job| {
            bar.set_length(total_count(job).max(1));
            bar.set_position(total_count(job) - job.remaining_count);
            bar.set_message(sanitize_for_terminal(&progress_line(job)));
            if bar.is_hidden() && last_log_time.elapsed() >= LOG_INTERVAL {
                last_log_time = Instant::now();
                print_note(format!("Job {job_id}: {}", progress_line(job)));
            }
            if let Some(text) = stall_reason(job)
                && last_stall_reason.as_ref() != Some(&text)
            {
                print_note(&text);
                last_stall_reason = Some(text);
            }
        };

        loop {
            let job = omma.wait_for_job(job_id, &mut show_progress).await?;
            // A job in the `Waiting` state may not have noticed the latest writes yet. Give it some time to process
            // them.
            let should_stop = job.state() != JobState::Waiting
                || waiting_since.get_or_insert_with(Instant::now).elapsed() >= CATCH_UP_TIMEOUT
                || is_up_to_date(&job, &omma.get_collection(&job.collection).await?);
            if should_stop {
                return Ok(job);
            }
            sleep(POLL_INTERVAL).await;
        }
    })
}

/// Returns whether a waiting job has processed the latest writes. This is the case if the only images without the
/// job's field are those that the job has skipped.
fn is_up_to_date(job: &Job, collection: &Collection) -> bool {
    Schema::from(collection).field_by_name(&job.field).is_none_or(|field| {
        // A field that is derived from another field can only be computed for the images that have that input.
        let eligible_count = field
            .computed_from()
            .map_or(collection.image_count(), |input| input.image_count());
        let missing_count = eligible_count.saturating_sub(field.image_count());
        // If no image lacks the field, also wait until the cluster has marked the field as ready.
        missing_count == job.skipped_count && (missing_count > 0 || field.state() == FieldState::Ready)
    })
}

/// Explains why a job is not making progress, or returns `None` if it is.
pub fn stall_reason(job: &Job) -> Option<String> {
    let Job { job_id, last_error, .. } = job;
    match job.state() {
        JobState::Paused => Some(format!(
            "Job {job_id} is paused. Run `omma jobs resume {job_id}` to continue."
        )),
        JobState::Queued if last_error.is_empty() => {
            Some(format!("Job {job_id} is queued behind job {}.", job.blocking_job_id))
        }
        // For a queued job, `last_error` names the blocking job, and ends with "resume or cancel it".
        JobState::Queued => Some(format!("Job {job_id} is queued: {last_error} with `omma jobs`.")),
        _ if last_error.is_empty() => None,
        _ => Some(format!("Job {job_id} is retrying after an error: {last_error}")),
    }
}

/// Describes a failed job and how to resume it. The message starts with the job ID, so callers prefix it with "job".
pub fn describe_failure(Job { job_id, last_error, .. }: &Job) -> String {
    format!(
        "{job_id} has failed: {}. Run `omma jobs resume {job_id}` to retry.",
        sanitize_for_terminal(last_error)
    )
}

/// Returns the number of images that a job covers.
fn total_count(job: &Job) -> u64 {
    // The images that a backfill has skipped count neither as done nor as remaining.
    let skipped_count = if job.kind() == JobKind::Backfill {
        job.skipped_count
    } else {
        0
    };
    job.done_count + job.remaining_count + skipped_count
}

/// Formats a job's progress, such as "1,200 of 5,000 images, 35/s, 2 min left".
fn progress_line(job: &Job) -> String {
    if job.state() == JobState::Queued {
        return "queued".into();
    }
    if job.kind() == JobKind::FindDuplicates && job.remaining_count == 0 && job.done_count > 0 {
        return "grouping duplicates".into();
    }

    let total = format_count(total_count(job), "image", "images");
    let mut parts = vec![format!("{} of {total}", format_thousands(job.done_count))];
    if let Some(throughput) = format_throughput(job) {
        parts.push(throughput);
    }
    if let Some(time) = format_time_left(job) {
        parts.push(format!("{time} left"));
    }
    parts.join(", ")
}

/// Formats the job's throughput in images per second, if it is running.
pub fn format_throughput(job: &Job) -> Option<String> {
    match job.images_per_second {
        rate if rate >= 10.0 => Some(format!("{}/s", format_thousands(rate.round() as u64))),
        rate => (rate > 0.0).then(|| format!("{rate:.1}/s")),
    }
}

/// Formats the estimated remaining time, rounded to a single unit.
pub fn format_time_left(job: &Job) -> Option<String> {
    let seconds = duration_from_proto(Some(job.time_left.as_ref()?)).as_secs().max(1);
    let text = if seconds < 100 {
        format!("{seconds} s")
    } else if seconds < 100 * 60 {
        let rounded_minutes = (seconds + 30) / 60;
        format!("{rounded_minutes} min")
    } else {
        format!("{:.1} h", seconds as f64 / 3600.0)
    };
    Some(text)
}

/// Describes the result of a job that is no longer running.
///
/// # Errors
/// Fails if the job was cancelled or has failed.
pub fn describe_job_result<'a>(omma: &'a Omma, job: &'a Job) -> LocalBoxFuture<'a, Result<String, CliError>> {
    Box::pin(async move {
        let processed_images = format_count(job.done_count, "image", "images");
        match (job.state(), job.kind()) {
            (JobState::Cancelled, _) => Err(CliError::Failed(format!(
                "job {} was cancelled after {processed_images}",
                job.job_id
            ))),
            (JobState::Failed, _) => Err(CliError::Failed(format!("job {}", describe_failure(job)))),
            (_, JobKind::Backfill) => {
                // The summary tells the user which field text queries use. To find that out, search for an arbitrary
                // word, and read the field's name from the response. Errors are ignored: the search fails if no model
                // has a text encoder, or if the API key has no permission to search.
                let response = omma
                    .search(&job.collection, query::text("dog", 1), &SearchOptions::default())
                    .await;
                let text_query_field = response.ok().and_then(|response| response.fields.into_iter().next());
                Ok(describe_backfill(
                    job,
                    &omma.get_collection(&job.collection).await?,
                    text_query_field,
                ))
            }
            (_, JobKind::FindDuplicates) => Ok(match job.skipped_count {
                0 => format!("Scanned {processed_images} (new or changed)."),
                skipped => format!(
                    "Scanned {processed_images} (new or changed). {} could not be compared, so copies may be missing. \
                     Run `omma jobs skipped {}` for details. Without a thumbnail, only identical files are found.",
                    format_count(skipped, "image", "images"),
                    job.job_id
                ),
            }),
            (_, JobKind::UpdateMatching) if job.skipped_count > 0 => {
                let skipped = format_count(job.skipped_count, "image", "images");
                Err(CliError::Failed(format!(
                    "updated {processed_images}, but not {skipped} whose attributes would exceed a limit"
                )))
            }
            (_, JobKind::UpdateMatching) => Ok(format!("Updated {processed_images}.")),
            _ => Ok(format!("Deleted {processed_images}.")),
        }
    })
}

/// Summarizes a finished backfill and suggests next steps. `text_query_field` is the field that text queries use.
fn describe_backfill(job: &Job, collection: &Collection, text_query_field: Option<String>) -> String {
    let collection_name = &collection.name;
    let field_name = &job.field;
    let default_field = &collection.default_field;
    let schema = Schema::from(collection);
    let Some(field) = schema.field_by_name(field_name) else {
        return format!(
            "Job {} is done, but {collection_name} no longer has {field_name}.",
            job.job_id
        );
    };
    let total = format_count(collection.image_count(), "image", "images");
    let mut lines = vec![match collection.image_count().saturating_sub(field.image_count()) {
        0 => format!(
            "{field_name} has processed every image in {collection_name} ({}).",
            format_thousands(field.image_count())
        ),
        _ => format!(
            "{field_name} has processed {} of {total} in {collection_name}.",
            format_thousands(field.image_count())
        ),
    }];
    if job.skipped_count > 0 && field.is_ocr_text() {
        let skipped = format_count(
            job.skipped_count,
            "image needs its original file",
            "images need their original files",
        );
        lines.push(format!(
            "{skipped}, because text is too small in thumbnails. The next `omma index` uploads those files again."
        ));
    } else if job.skipped_count > 0 {
        let skipped = format_count(job.skipped_count, "image has", "images have");
        lines.push(format!(
            "{skipped} no thumbnail. The next `omma index` uploads those files again."
        ));
        lines.push(format!(
            "Run `omma jobs skipped {}` to list them, including images with an unusable thumbnail.",
            job.job_id
        ));
    }

    // A `background` field is always computed by its job, so that writes do not wait for it.
    if field.background && job.state() == JobState::Waiting {
        lines.push(format!("Job {} processes new images in the background.", job.job_id));
    }

    let other_models: Vec<_> = schema
        .user_fields()
        .filter(|other| other.name != *field_name && other.is_vector() && other.has_model())
        .collect();
    // Regions are parts of an image that have their own embeddings, and each model needs its own field for them. Tell
    // the user if another model has such a field, but the new default model does not.
    if default_field == field_name
        && field.base_field().regions_field().is_none()
        && schema.user_fields().any(FieldView::is_regions)
    {
        lines.push(format!(
            "It has no regions yet. Run `omma collection update -c {collection_name} --regions on` to add them."
        ));
    }

    // The last line says how to use the new field. The default field is the one that searches use unless they name one.
    lines.push(match other_models.as_slice() {
        _ if field.is_ocr_text() => {
            format!("The recognized text is now searchable, and available to filters as {field_name}.")
        }
        _ if field.is_objects() => {
            format!(
                "You can now filter by {field_name} (the labels in an image) and {field_name}.LABEL (their counts)."
            )
        }
        _ if field.is_scalar() => format!("You can now filter and sort by {field_name}."),
        _ if !field.attributes.is_empty() => format!("You can now filter and sort by {}.", field.attributes.join(", ")),
        _ if field.is_regions() => "Image queries now also find and locate objects inside images.".to_owned(),
        _ if default_field != field_name && field.state() == FieldState::Backfilling => format!(
            "Until then, {default_field} stays the default. \
             Run `omma collection update -c {collection_name} --default-model {field_name}` to switch now."
        ),
        _ if default_field != field_name => {
            format!("The default is {default_field}. Use `omma search --model {field_name}` for this one.")
        }
        _ if let Some(other) = text_query_field.filter(|other| other != field_name) => {
            format!("It is the default now. It has no text encoder, so text queries still use {other}.")
        }
        _ if field.projection.is_some() => "It is the default now.".into(),
        [old_model] if !field.background => format!(
            "It is the default now. Run `omma collection drop-model -c {collection_name} {}` to free the old model's \
             space.",
            old_model.name
        ),
        _ => "It is the default now.".into(),
    });
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use omma_client::proto::Field;

    use super::*;

    #[test]
    fn progress_omits_unknown_rate_and_time() {
        let mut job = Job {
            done_count: 1200,
            remaining_count: 3800,
            ..Job::default()
        };
        assert_eq!(progress_line(&job), "1,200 of 5,000 images");
        job.images_per_second = 35.2;
        job.time_left = Duration::from_secs(108).try_into().ok();
        assert_eq!(progress_line(&job), "1,200 of 5,000 images, 35/s, 2 min left");
    }

    #[test]
    fn skipped_images_stay_in_the_total_of_a_backfill() {
        let job = Job {
            kind: JobKind::Backfill.into(),
            done_count: 4,
            remaining_count: 170,
            skipped_count: 3,
            ..Job::default()
        };
        assert_eq!(progress_line(&job), "4 of 177 images");
    }

    #[test]
    fn job_with_unprocessed_writes_is_not_up_to_date() {
        let is_up_to_date = |processed_count, skipped_count, state: FieldState| {
            let field = Field {
                name: "a".into(),
                image_count: Some(processed_count),
                state: state.into(),
                ..Field::default()
            };
            let collection = Collection {
                image_count: Some(10),
                fields: vec![field],
                ..Collection::default()
            };
            is_up_to_date(
                &Job {
                    field: "a".into(),
                    skipped_count,
                    ..Job::default()
                },
                &collection,
            )
        };
        assert!(is_up_to_date(7, 3, FieldState::Backfilling) && is_up_to_date(10, 0, FieldState::Ready));
        assert!(!is_up_to_date(10, 3, FieldState::Backfilling) && !is_up_to_date(10, 0, FieldState::Backfilling));
        assert!(!is_up_to_date(9, 0, FieldState::Ready));
    }
}
