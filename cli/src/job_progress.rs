//! Follows a job, and describes it.

use std::time::Duration;

use indicatif::ProgressBar;
use omma_client::proto::{Collection, FieldState, Job, JobKind, JobState};
use omma_client::{ClientError, Omma, SearchOptions, query};
use omma_common::schema::{FieldView, Schema};
use omma_common::shutdown::Shutdown;
use tokio::time::{Instant, sleep};

use crate::exit::CliError;
use crate::output::note;
use crate::progress;
use crate::text::{count, printable, proto_duration, thousands};

/// Pause between two lines of progress where no bar can be shown, such as in a log.
const LINE_EVERY: Duration = Duration::from_secs(30);
/// Longest time that a waiting job gets to notice new pictures, and the pause between two looks at it.
const WAKE_TIME: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(250);

/// Shows the progress of a job until it has ended or can do no more for now. A signal ends only the waiting.
pub(crate) async fn follow(omma: &Omma, job_id: u64) -> Result<Job, CliError> {
    let bar = progress::styled(0, "[{bar:32}] {msg}");
    let outcome = tokio::select! {
        job = wait(omma, job_id, &bar) => job.map_err(CliError::from),
        () = Shutdown::on_signals().begun() => Err(CliError::Interrupted),
    };
    bar.finish_and_clear();
    if outcome.is_err() {
        note(format!(
            "Job {job_id} goes on in the cluster. `omma jobs wait {job_id}` follows it, and `omma jobs cancel {job_id}` ends it."
        ));
    }
    outcome
}

async fn wait(omma: &Omma, job_id: u64, bar: &ProgressBar) -> Result<Job, ClientError> {
    let mut last_line = Instant::now();
    let mut last_obstacle = None;
    let mut waits_since = None;
    let mut show = |job: &Job| {
        bar.set_length((job.done_count + job.remaining_count).max(1));
        bar.set_position(job.done_count);
        bar.set_message(printable(&progress_line(job)));
        if bar.is_hidden() && last_line.elapsed() >= LINE_EVERY {
            last_line = Instant::now();
            note(format!("Job {job_id}: {}", progress_line(job)));
        }
        if let Some(text) = obstacle(job).filter(|text| last_obstacle.as_ref() != Some(text)) {
            bar.suspend(|| note(&text));
            last_obstacle = Some(text);
        }
    };
    loop {
        let job = omma.wait_for_job(job_id, &mut show).await?;
        let is_settled = job.state() != JobState::Waiting
            || waits_since.get_or_insert_with(Instant::now).elapsed() >= WAKE_TIME
            || is_up_to_date(&job, &omma.get_collection(&job.collection).await?);
        if is_settled {
            return Ok(job);
        }
        sleep(POLL).await;
    }
}

/// Whether a waiting job has noticed the latest writes: only the images that it has skipped lack its field.
fn is_up_to_date(job: &Job, collection: &Collection) -> bool {
    Schema::from(collection).named(&job.field).is_none_or(|field| {
        let possible = field
            .computed_from()
            .map_or(collection.image_count(), |input| input.image_count());
        let lacking = possible.saturating_sub(field.image_count());
        lacking == job.skipped_count && (lacking > 0 || field.state() == FieldState::Ready)
    })
}

/// Why a job makes no progress.
pub(crate) fn obstacle(job: &Job) -> Option<String> {
    let Job {
        job_id,
        last_error: problem,
        ..
    } = job;
    match job.state() {
        JobState::Paused => Some(format!(
            "Job {job_id} is paused: `omma jobs resume {job_id}` resumes it."
        )),
        JobState::Queued if problem.is_empty() => {
            Some(format!("Job {job_id} is queued behind job {}.", job.blocking_job_id))
        }
        JobState::Queued => Some(format!("Job {job_id} is queued: {problem} with `omma jobs`.")),
        _ => (!problem.is_empty()).then(|| format!("Job {job_id} has a problem, and tries again: {problem}")),
    }
}

/// "7 has failed: …", and how to go on.
pub(crate) fn failure(Job { job_id, last_error, .. }: &Job) -> String {
    format!(
        "{job_id} has failed: {}. `omma jobs resume {job_id}` starts it again.",
        printable(last_error)
    )
}

/// "1,200 of 5,000 images, 35/s, 2 min left"
fn progress_line(job: &Job) -> String {
    if job.state() == JobState::Queued {
        return "queued".into();
    }
    if job.kind() == JobKind::FindDuplicates && job.remaining_count == 0 && job.done_count > 0 {
        return "forming the groups".into();
    }
    let all = count(job.done_count + job.remaining_count, "image", "images");
    let parts = [Some(format!("{} of {all}", thousands(job.done_count))), rate(job)];
    parts
        .into_iter()
        .chain([time_left(job).map(|time| time + " left")])
        .flatten()
        .collect::<Vec<_>>()
        .join(", ")
}

/// Images per second, if the job is running.
pub(crate) fn rate(job: &Job) -> Option<String> {
    match job.images_per_second {
        rate if rate >= 10.0 => Some(format!("{}/s", thousands(rate.round() as u64))),
        rate => (rate > 0.0).then(|| format!("{rate:.1}/s")),
    }
}

/// The estimate, as roughly as it deserves.
pub(crate) fn time_left(job: &Job) -> Option<String> {
    Some(match proto_duration(Some(job.time_left.as_ref()?)).as_secs().max(1) {
        seconds @ ..100 => format!("{seconds} s"),
        seconds @ ..6000 => format!("{} min", (seconds + 30) / 60),
        seconds => format!("{:.1} h", seconds as f64 / 3600.0),
    })
}

/// Says what a job has come to that is no longer running. A cancelled or failed one is an error.
pub(crate) async fn outcome(omma: &Omma, job: &Job) -> Result<String, CliError> {
    let done = count(job.done_count, "image", "images");
    match (job.state(), job.kind()) {
        (JobState::Cancelled, _) => Err(CliError::Failed(format!(
            "job {} was cancelled after {done}",
            job.job_id
        ))),
        (JobState::Failed, _) => Err(CliError::Failed(format!("job {}", failure(job)))),
        (_, JobKind::Backfill) => {
            // Only an answer tells which model takes words. There is none if no model does, or if the key may not search.
            let answer = omma
                .search(&job.collection, query::text("dog", 1), &SearchOptions::default())
                .await;
            let for_words = answer.ok().and_then(|answer| answer.fields.into_iter().next());
            Ok(filled(job, &omma.get_collection(&job.collection).await?, for_words))
        }
        (_, JobKind::FindDuplicates) => Ok(match job.skipped_count {
            0 => format!("Looked at {done}: all that were new or changed."),
            skipped => format!(
                "Looked at {done}: all that were new or changed. {} could not be compared, so copies may be missing: \
                 `omma jobs skipped {}` says why. Without a thumbnail, only identical ones are found.",
                count(skipped, "image", "images"),
                job.job_id
            ),
        }),
        (_, JobKind::UpdateMatching) if job.skipped_count > 0 => {
            let skipped = count(job.skipped_count, "image", "images");
            Err(CliError::Failed(format!(
                "updated {done}, but not {skipped} whose attributes would exceed a limit"
            )))
        }
        (_, JobKind::UpdateMatching) => Ok(format!("Updated {done}.")),
        _ => Ok(format!("Deleted {done}.")),
    }
}

/// `for_words`: the field that answers searches by words.
fn filled(job: &Job, collection: &Collection, for_words: Option<String>) -> String {
    let name = &collection.name;
    let model = &job.field;
    let default = &collection.default_field;
    let schema = Schema::from(collection);
    let Some(field) = schema.named(model) else {
        return format!("Job {} is done, but {name} no longer has {model}.", job.job_id);
    };
    let all = count(collection.image_count(), "image", "images");
    let mut lines = vec![match collection.image_count().saturating_sub(field.image_count()) {
        0 => format!(
            "{model} has seen every image in {name} ({}).",
            thousands(field.image_count())
        ),
        _ => format!(
            "{model} has seen {} of {all} in {name}.",
            thousands(field.image_count())
        ),
    }];
    if job.skipped_count > 0 && field.is_text() {
        let skipped = count(
            job.skipped_count,
            "image needs its picture",
            "images need their pictures",
        );
        lines.push(format!(
            "{skipped}: text is too small in thumbnails. The next `omma index` sends just those again."
        ));
    } else if job.skipped_count > 0 {
        let skipped = count(job.skipped_count, "image has", "images have");
        lines.push(format!(
            "{skipped} no thumbnail. The next `omma index` sends just those pictures again."
        ));
        lines.push(format!(
            "`omma jobs skipped {}` lists them, also those whose thumbnail is unusable.",
            job.job_id
        ));
    }
    if field.background && job.state() == JobState::Waiting {
        lines.push(format!("Job {} follows new pictures in the background.", job.job_id));
    }
    let others: Vec<_> = schema
        .added()
        .filter(|other| other.name != *model && other.is_vector() && other.has_model())
        .collect();
    if default == model && field.base().regions_field().is_none() && schema.added().any(FieldView::is_regions) {
        lines.push(format!(
            "It has no regions yet: `omma collection update {name} --regions on` adds them."
        ));
    }
    lines.push(match others.as_slice() {
        _ if field.is_text() => format!("Searches find the words that it reads, and filters know them by the name {model}."),
        _ if field.is_scalar() => format!("Filters and orders know it now by the name {model}."),
        _ if !field.attributes.is_empty() => format!("Filters and orders know {} now.", field.attributes.join(", ")),
        _ if field.is_regions() => "Searches by a picture now also find things inside the images, and say where.".to_owned(),
        _ if default != model && field.state() == FieldState::Backfilling => format!(
            "Until then, {default} stays the default; `omma collection update {name} --default-model {model}` switches now."
        ),
        _ if default != model => format!("The default is {default}; `omma search --model {model}` uses this one."),
        _ if let Some(other) = for_words.filter(|other| other != model) => {
            format!("It is the default now, but takes no words: those still go to {other}.")
        }
        _ if field.projection.is_some() => "It is the default now.".into(),
        [old] if !field.background => format!(
            "It is the default now. `omma collection drop-model {name} {}` frees the space of the other model.",
            old.name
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
    fn progress_has_what_is_known() {
        let mut job = Job {
            done_count: 1200,
            remaining_count: 3800,
            ..Job::default()
        };
        assert_eq!(progress_line(&job), "1,200 of 5,000 images");
        (job.images_per_second, job.time_left) = (35.2, Duration::from_secs(108).try_into().ok());
        assert_eq!(progress_line(&job), "1,200 of 5,000 images, 35/s, 2 min left");
    }

    #[test]
    fn a_waiting_job_that_has_not_seen_the_latest_writes_is_waited_for() {
        let is_up_to_date = |seen, skipped_count, state: FieldState| {
            let field = Field {
                name: "a".into(),
                image_count: Some(seen),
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
