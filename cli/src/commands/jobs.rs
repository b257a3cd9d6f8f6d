//! `omma jobs`: lists and controls background jobs.
//!
//! A job updates or deletes images by filter, finds duplicates, or backfills a field: it computes a value, such as a
//! new model's embedding, for every image that is already stored.

use clap::{Args, Subcommand};
use omma_cli_common::text::format_thousands;
use omma_client::Omma;
use omma_client::proto::{Job, JobKind, JobState};
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use omma_terminal::job_progress::{
    describe_failure, describe_job_result, follow_job, format_throughput, format_time_left, stall_reason,
};
use omma_terminal::json;
use omma_terminal::table::{Column, Table};
use serde_json::json;

#[derive(Debug, Args)]
pub(crate) struct JobsArgs {
    #[command(subcommand)]
    command: Option<JobCommand>,
    /// List only the jobs of this collection.
    #[arg(long, short, value_name = "NAME")]
    collection: Option<String>,
}

#[derive(Debug, Subcommand)]
enum JobCommand {
    /// Show a job's progress until it finishes or has no more work for now
    ///
    /// Ctrl-C leaves the job running. The command fails if the job fails or is cancelled.
    Wait(JobId),
    /// List the images that a job has skipped, and why
    Skipped(JobId),
    /// Pause a job (takes effect within a few seconds)
    Pause(JobId),
    /// Resume a paused or failed job
    Resume(JobId),
    /// Cancel a job without undoing its completed work
    Cancel(JobId),
}

#[derive(Debug, Args)]
struct JobId {
    /// Job ID, as shown by `omma jobs`.
    job: u64,
}

pub(crate) async fn run(context: &Context, args: JobsArgs) -> Result<(), CliError> {
    let omma = context.connect().await?;
    let job = match args.command {
        None => {
            let jobs = omma.list_jobs(args.collection.as_deref()).await?;
            let render_text = || {
                if jobs.is_empty() {
                    "There are no jobs.".into()
                } else {
                    job_table(&jobs)
                }
            };
            return context.output.print_result(|| json!({ "jobs": jobs }), render_text);
        }
        Some(JobCommand::Wait(JobId { job: job_id })) => {
            // Check first that the job exists. If `follow_job` failed on an unknown ID, it would wrongly tell the user
            // that the job continues in the background.
            let job = follow_job(&omma, omma.get_job(job_id).await?.job_id).await?;
            let text = describe_job_result(&omma, &job).await?;
            return context.output.print_result(|| json!(job), || text);
        }
        Some(JobCommand::Skipped(JobId { job: job_id })) => return list_skipped(context, &omma, job_id).await,
        Some(JobCommand::Pause(JobId { job: job_id })) => omma.pause_job(job_id).await?,
        Some(JobCommand::Resume(JobId { job: job_id })) => omma.resume_job(job_id).await?,
        Some(JobCommand::Cancel(JobId { job: job_id })) => omma.cancel_job(job_id).await?,
    };
    context
        .output
        .print_result(|| json!(job), || job_table(std::slice::from_ref(&job)))
}

async fn list_skipped(context: &Context, omma: &Omma, job_id: u64) -> Result<(), CliError> {
    let first_page_token = "";
    let mut page = omma.list_skipped_images(job_id, first_page_token).await?;
    let mut images = page.images;
    while !page.next_page_token.is_empty() {
        page = omma.list_skipped_images(job_id, &page.next_page_token).await?;
        images.extend(page.images);
    }

    let render_text = || {
        let mut table = Table::new(&[Column::left("id"), Column::left("reason")]);
        for image in &images {
            table.add_row([image.id.clone(), json::enum_name(image.reason()).replace('_', " ")]);
        }
        if images.is_empty() {
            format!("Job {job_id} has no skipped images.")
        } else {
            table.render()
        }
    };
    context.output.print_result(|| json!({ "images": images }), render_text)
}

/// Renders one row per job, followed by notes about jobs that are stalled or have failed.
fn job_table(jobs: &[Job]) -> String {
    let mut table = Table::new(&[
        Column::right("job"),
        Column::left("collection"),
        Column::left("kind"),
        Column::left("state"),
        Column::right("done"),
        Column::right("remaining"),
        Column::right("skipped"),
        Column::right("rate"),
        Column::right("time left"),
    ]);

    let mut notes = String::new();
    for job in jobs {
        let Job {
            job_id,
            collection,
            field,
            ..
        } = job;
        let has_ended = matches!(job.state(), JobState::Done | JobState::Cancelled);
        table.add_row([
            job_id.to_string(),
            collection.clone(),
            match job.kind() {
                JobKind::Backfill => format!("backfill {field}"),
                JobKind::FindDuplicates => "find duplicates".into(),
                JobKind::UpdateMatching => "update by filter".into(),
                _ => "delete by filter".into(),
            },
            json::enum_name(job.state()),
            format_thousands(job.done_count),
            if has_ended {
                String::new()
            } else {
                format_thousands(job.remaining_count)
            },
            if job.skipped_count == 0 {
                String::new()
            } else {
                format_thousands(job.skipped_count)
            },
            format_throughput(job).unwrap_or_default(),
            format_time_left(job).unwrap_or_default(),
        ]);

        // The cluster stores thumbnails, but no original files. A backfill has to skip an image without a thumbnail,
        // until `omma index` uploads the file again.
        if !has_ended && job.skipped_count > 0 && job.kind() == JobKind::Backfill {
            let skipped_count = format_thousands(job.skipped_count);
            notes += &format!(
                "\nJob {job_id} needs files for images without a thumbnail ({skipped_count}): run `omma index` again."
            );
        }
        if job.state() == JobState::Failed {
            notes += &format!("\nJob {}", describe_failure(job));
        } else if let Some(reason) = stall_reason(job) {
            notes += &format!("\n{reason}");
        }
    }
    table.render() + &notes
}
