//! `omma update`: sets and removes attributes.

use clap::{ArgGroup, Args};
use omma_client::attributes::{parse_timestamp, string, timestamp};
use omma_client::proto::{AttributeUpdate, AttributeValue, Filter, JobState, UpdateMatchingImagesRequest, WriteEffect};
use omma_client::{Omma, attribute_update, filter};
use omma_common::file_attributes;
use serde_json::json;

use super::nothing_found::{compared, tell_wrong_name};
use super::{Context, missing_counts};
use crate::args::InCollection;
use crate::exit::CliError;
use crate::job_progress;
use crate::output::note;
use crate::text::{count, printable};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("images").required(true), group = ArgGroup::new("change").required(true).multiple(true))]
pub(crate) struct UpdateArgs {
    /// Ids of the images.
    #[arg(group = "images", num_args = 1..=omma_common::limits::MAX_IDS)]
    ids: Vec<String>,
    /// Update all images whose attributes satisfy this filter; see `omma search --help`. A job of the cluster does that, and goes
    /// on if this command is interrupted: see `omma jobs`.
    #[arg(long = "where", group = "images", value_name = "FILTER", value_parser = filter::parse)]
    filter: Option<Filter>,
    /// Update all images, by a job.
    #[arg(long, group = "images")]
    all: bool,
    /// Add or overwrite an attribute; may be repeated. The value is JSON or a time if it can be read so, and otherwise a text.
    #[arg(long, group = "change", value_name = "NAME=VALUE", value_parser = assignment)]
    set: Vec<(String, AttributeValue)>,
    /// Remove an attribute that you have set; may be repeated. Values that come from an image's file, such as its caption, stay.
    #[arg(long, group = "change", value_name = "NAME")]
    remove: Vec<String>,
    /// Update each of the ids only if its image satisfies this filter. The others count as failed.
    #[arg(long = "if", value_name = "FILTER", value_parser = filter::parse, conflicts_with_all = ["filter", "all"])]
    condition: Option<Filter>,
    /// Update the image only if it still has this etag, which `omma get --json` shows.
    #[arg(long, value_name = "ETAG", value_parser = clap::builder::NonEmptyStringValueParser::new(), conflicts_with_all = ["filter", "all"])]
    if_match: Option<String>,
    #[command(flatten)]
    within: InCollection,
}

fn assignment(text: &str) -> Result<(String, AttributeValue), &'static str> {
    let (name, text) = text.split_once('=').ok_or("expected NAME=VALUE, such as price=9.5")?;
    let value = serde_json::from_str(text)
        .ok()
        .or_else(|| parse_timestamp(text).map(timestamp));
    Ok((name.to_owned(), value.unwrap_or_else(|| string(text))))
}

pub(crate) async fn run(context: &Context, args: UpdateArgs) -> Result<(), CliError> {
    let omma = context.connect().await?;
    for name in args.remove.iter().filter(|name| file_attributes::is_known(name)) {
        note(format!(
            "{name} is also a file attribute. --remove only removes a value that you have set: a value that comes from the \
             image's file stays, and filters still match it. To override it, use --set {name}=VALUE."
        ));
    }

    if args.ids.is_empty() {
        by_filter(context, &omma, args).await
    } else {
        by_ids(context, &omma, args).await
    }
}

async fn by_ids(context: &Context, omma: &Omma, args: UpdateArgs) -> Result<(), CliError> {
    let update = |id: &String| AttributeUpdate {
        remove: args.remove.clone(),
        condition: args.condition.clone(),
        if_match: args.if_match.clone().unwrap_or_default(),
        ..attribute_update(id, args.set.clone())
    };
    let mut updated = 0u64;
    let mut unchanged = 0u64;
    let mut failed = Vec::new();
    for outcome in omma
        .update_attributes(&args.within.collection, args.ids.iter().map(update).collect())
        .await?
    {
        match outcome.result {
            Ok(WriteEffect::Unchanged) => unchanged += 1,
            Ok(_) => updated += 1,
            Err(error) => {
                note(printable(&format!("failed: {}: {error}", outcome.id)));
                failed.push(json!({ "id": outcome.id, "error": crate::json::error(&error) }));
            }
        }
    }
    let others = if unchanged > 0 {
        format!("; {unchanged} unchanged")
    } else {
        String::new()
    };
    context.output.result(
        || json!({ "updated_count": updated, "unchanged_count": unchanged, "failed": failed }),
        || format!("Updated {}{others}.", count(updated, "image", "images")),
    )?;
    if failed.is_empty() {
        Ok(())
    } else {
        Err(CliError::Some(failed.len()))
    }
}

async fn by_filter(context: &Context, omma: &Omma, args: UpdateArgs) -> Result<(), CliError> {
    let request = UpdateMatchingImagesRequest {
        collection: args.within.collection.clone(),
        filter: args.filter.clone(),
        all_images: args.all,
        set: args.set.into_iter().collect(),
        remove: args.remove,
        ..Default::default()
    };
    let response = omma.update_matching_images(request).await?;
    missing_counts::print_warnings(&response.missing_counts);
    let mut job = response.job.unwrap_or_default();
    if job.state() != JobState::Done {
        job = job_progress::follow(omma, job.job_id).await?;
    }
    let sentence = job_progress::outcome(omma, &job).await?;
    if let Some(filter) = args.filter.filter(|_| job.done_count == 0) {
        // This is only a hint, and a key that may write need not be allowed to read.
        let _ = tell_wrong_name(omma, &args.within.collection, compared(&filter)).await;
    }
    context
        .output
        .result(|| json!({ "updated_count": job.done_count }), || sentence)
}
