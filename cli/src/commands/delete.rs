//! `omma delete`: deletes images.

use clap::Args;
use omma_client::filter;
use omma_client::proto::{Filter, JobState};
use serde_json::json;

use super::nothing_found::{print_attribute_hint, required_attributes};
use super::{Context, missing_counts};
use crate::args::RequiredCollectionArg;
use crate::exit::CliError;
use crate::job_progress;
use crate::text::format_count;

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
    #[command(flatten)]
    collection_arg: RequiredCollectionArg,
}

pub(crate) async fn run(context: &Context, args: DeleteArgs) -> Result<(), CliError> {
    let omma = context.connect().await?;
    let collection = &args.collection_arg.collection;
    let (deleted_count, not_found_count) = if let Some(filter) = args.filter {
        let response = omma.delete_matching_images(collection, filter.clone()).await?;
        // Warn if the filter uses a computed value that some images do not have yet. The deletion may miss them.
        missing_counts::print_warnings(&response.missing_counts);
        let mut job = response.job.unwrap_or_default();
        if job.state() != JobState::Done {
            job = job_progress::follow_job(&omma, job.job_id).await?;
            // The description is not needed, but this call returns an error if the job has failed or was canceled.
            job_progress::describe_job_result(&omma, &job).await?;
        }
        let deleted_count = job.done_count;
        if deleted_count == 0 {
            // Nothing matched, so tell the user if the filter names an unknown attribute or uses the wrong type.
            // Ignore errors: the hint is optional, and an API key with write permission may lack read permission.
            let _ = print_attribute_hint(&omma, collection, required_attributes(&filter)).await;
        }
        (deleted_count, 0)
    } else {
        let requested_count = args.ids.len() as u64;
        let deleted_count = u64::from(omma.delete_images(collection, args.ids).await?);
        (deleted_count, requested_count.saturating_sub(deleted_count))
    };

    let not_found_note = if not_found_count > 0 {
        format!("; {not_found_count} did not exist")
    } else {
        String::new()
    };
    let render_text = || {
        format!(
            "Deleted {}{not_found_note}.",
            format_count(deleted_count, "image", "images")
        )
    };
    context
        .output
        .print_result(|| json!({ "deleted_count": deleted_count }), render_text)
}
