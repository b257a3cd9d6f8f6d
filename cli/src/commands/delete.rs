//! `omma delete`: deletes images.

use clap::Args;
use omma_client::filter;
use omma_client::proto::{Filter, JobState};
use serde_json::json;

use super::nothing_found::{compared, tell_wrong_name};
use super::{Context, missing_counts};
use crate::args::InCollection;
use crate::exit::CliError;
use crate::job_progress;
use crate::text::count;

#[derive(Debug, Args)]
pub(crate) struct DeleteArgs {
    /// Ids of the images. Unknown ids are ignored.
    #[arg(required_unless_present = "filter", num_args = 1..=omma_common::limits::MAX_IDS)]
    ids: Vec<String>,
    /// Delete all images whose attributes satisfy this filter; see `omma search --help`. `omma count` shows beforehand
    /// how many. A job of the cluster deletes them, and goes on if this command is interrupted: see `omma jobs`. If a shard
    /// node fails meanwhile, the reported number may be too low.
    #[arg(long = "where", value_name = "FILTER", value_parser = filter::parse, conflicts_with = "ids")]
    filter: Option<Filter>,
    #[command(flatten)]
    within: InCollection,
}

pub(crate) async fn run(context: &Context, args: DeleteArgs) -> Result<(), CliError> {
    let omma = context.connect().await?;
    let collection = &args.within.collection;
    let (deleted, absent) = if let Some(filter) = args.filter {
        let response = omma.delete_matching_images(collection, filter.clone()).await?;
        missing_counts::print_warnings(&response.missing_counts);
        let mut job = response.job.unwrap_or_default();
        if job.state() != JobState::Done {
            job = job_progress::follow(&omma, job.job_id).await?;
            job_progress::outcome(&omma, &job).await?;
        }
        let deleted = job.done_count;
        if deleted == 0 {
            // This is only a hint, and a key that may write need not be allowed to read.
            let _ = tell_wrong_name(&omma, collection, compared(&filter)).await;
        }
        (deleted, 0)
    } else {
        let asked = args.ids.len() as u64;
        let deleted = u64::from(omma.delete_images(collection, args.ids).await?);
        (deleted, asked.saturating_sub(deleted))
    };
    let absent = if absent > 0 {
        format!("; {absent} did not exist")
    } else {
        String::new()
    };
    let sentence = || format!("Deleted {}{absent}.", count(deleted, "image", "images"));
    context.output.result(|| json!({ "deleted_count": deleted }), sentence)
}
