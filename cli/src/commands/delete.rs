//! `omma delete`: deletes images.

use clap::Args;
use omma_client::filter;
use omma_client::proto::Filter;
use serde_json::json;

use super::Context;
use super::nothing_found::{compared, tell_wrong_name};
use crate::args::InCollection;
use crate::exit::CliError;
use crate::output::note;
use crate::text::count;

#[derive(Debug, Args)]
pub(crate) struct DeleteArgs {
    /// Ids of the images. Unknown ids are ignored.
    #[arg(required_unless_present = "filter", num_args = 1..=omma_common::limits::MAX_IDS)]
    ids: Vec<String>,
    /// Delete all images whose attributes satisfy this filter; see `omma search --help`. `omma count` shows beforehand
    /// how many. If a shard node or a coordinator fails meanwhile, all of them are deleted, but the reported number may be too low.
    #[arg(long = "where", value_name = "FILTER", value_parser = filter::parse, conflicts_with = "ids")]
    filter: Option<Filter>,
    #[command(flatten)]
    within: InCollection,
}

pub(crate) async fn run(context: &Context, args: DeleteArgs) -> Result<(), CliError> {
    let omma = context.connect().await?;
    let collection = &args.within.collection;
    let (deleted, absent) = if let Some(filter) = args.filter {
        let progress = |deleted, left| {
            if left > 0 {
                note(format!("omma: {deleted} deleted, {left} to go"));
            }
        };
        let deleted = omma.delete_matching(collection, filter.clone(), progress).await?;
        if deleted == 0 {
            tell_wrong_name(&omma, collection, compared(&filter)).await?;
        }
        (deleted, 0)
    } else {
        let asked = args.ids.len() as u64;
        let deleted = u64::from(omma.delete_images(collection, args.ids).await?);
        (deleted, asked.saturating_sub(deleted))
    };
    let absent = if absent > 0 { format!("; {absent} did not exist") } else { String::new() };
    let sentence = || format!("Deleted {}{absent}.", count(deleted, "image", "images"));
    context.output.result(|| json!({ "deleted_count": deleted }), sentence)
}
