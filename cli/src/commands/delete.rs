//! `omma delete`: deletes images.

use clap::Args;
use omma_cli_common::flags::RequiredCollectionArg;
use omma_cli_common::text::format_count;
use omma_client::proto::{Filter, JobState};
use omma_client::{Omma, filter};
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use omma_terminal::job_progress;
use serde_json::json;

use super::missing_counts;
use super::nothing_found::{print_attribute_hint, required_attributes};

#[derive(Debug, Args)]
pub(crate) struct DeleteArgs {
    /// IDs of the images. Unknown IDs are ignored.
    #[arg(required_unless_present = "filter", num_args = 1..=omma_common::limits::MAX_IDS)]
    ids: Vec<String>,
    /// Delete all images that match this filter (see `omma search --help`).
    ///
    /// Use `omma count` to preview how many match. The deletion runs as a background job, which continues if this
    /// command is interrupted (see `omma jobs`). If a shard node fails during the job, the reported count may be too
    /// low.
    #[arg(long = "where", value_name = "FILTER", value_parser = filter::parse, conflicts_with = "ids")]
    filter: Option<Filter>,
    /// Version of this deletion in the source system. Images with the same or a greater version are skipped as stale.
    /// The version is recorded even for unknown IDs, so that older writes cannot create them.
    #[arg(long, value_name = "N", conflicts_with = "filter")]
    external_version: Option<u64>,
    #[command(flatten)]
    collection_arg: RequiredCollectionArg,
}

#[derive(Debug, Default)]
struct Counts {
    deleted: u64,
    stale: u64,
    not_found: u64,
}

pub(crate) async fn run(context: &Context, args: DeleteArgs) -> Result<(), CliError> {
    let omma = context.connect().await?;
    let collection = &args.collection_arg.collection;
    let counts = match args.filter {
        Some(filter) => delete_by_filter(&omma, collection, filter).await?,
        None => delete_by_ids(&omma, collection, args.ids, args.external_version).await?,
    };

    let mut summary = format!("Deleted {}", format_count(counts.deleted, "image", "images"));
    if counts.not_found > 0 {
        summary += &format!("; {} did not exist", counts.not_found);
    }
    if counts.stale > 0 {
        summary += &format!("; {} skipped as stale", counts.stale);
    }
    let render_json = || json!({ "deleted_count": counts.deleted, "stale_count": counts.stale });
    context.output.print_result(render_json, || format!("{summary}."))
}

async fn delete_by_ids(
    omma: &Omma,
    collection: &str,
    mut ids: Vec<String>,
    external_version: Option<u64>,
) -> Result<Counts, CliError> {
    ids.sort_unstable();
    ids.dedup();
    let requested_count = ids.len() as u64;

    let (deleted, stale) = if let Some(version) = external_version {
        let versions = ids.into_iter().map(|id| (id, version)).collect();
        let outcome = omma.delete_versioned(collection, versions).await?;
        (outcome.deleted_count, outcome.stale_count)
    } else {
        (omma.delete_images(collection, ids).await?, 0)
    };
    Ok(Counts {
        deleted: deleted.into(),
        stale: stale.into(),
        not_found: requested_count.saturating_sub(u64::from(deleted + stale)),
    })
}

async fn delete_by_filter(omma: &Omma, collection: &str, filter: Filter) -> Result<Counts, CliError> {
    let response = omma.delete_matching_images(collection, filter.clone()).await?;
    // Warn if the filter uses a computed value that some images do not have yet. The deletion may miss them.
    missing_counts::print_warnings(&response.missing_counts);

    let mut job = response.job.unwrap_or_default();
    if job.state() != JobState::Done {
        job = job_progress::follow_job(omma, job.job_id).await?;
        // The description is not needed, but this call returns an error if the job has failed or was canceled.
        job_progress::describe_job_result(omma, &job).await?;
    }

    if job.done_count == 0 {
        // Nothing matched, so tell the user if the filter names an unknown attribute or uses the wrong type.
        // Ignore errors: the hint is optional, and an API key with write permission may lack read permission.
        let _ = print_attribute_hint(omma, collection, required_attributes(&filter)).await;
    }
    Ok(Counts {
        deleted: job.done_count,
        ..Counts::default()
    })
}
