//! `omma update`: sets and removes attributes.

use clap::{ArgGroup, Args};
use omma_cli_common::flags::CollectionArg;
use omma_cli_common::text::{format_count, sanitize_for_terminal};
use omma_client::attributes::{parse_timestamp, string, timestamp};
use omma_client::proto::{AttributeUpdate, AttributeValue, Filter, JobState, UpdateMatchingImagesRequest, WriteEffect};
use omma_client::{Omma, attribute_update, filter};
use omma_common::file_attributes;
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use omma_terminal::job_progress;
use omma_terminal::output::print_note;
use serde_json::json;

use super::missing_counts;
use super::nothing_found::{print_attribute_hint, required_attributes};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("images").required(true))]
#[command(group = ArgGroup::new("change").required(true).multiple(true))]
pub(crate) struct UpdateArgs {
    /// IDs of the images.
    #[arg(group = "images", num_args = 1..=omma_common::limits::MAX_IDS)]
    ids: Vec<String>,
    /// Update all images that match this filter (see `omma search --help`). The update runs as a background job, which
    /// continues if this command is interrupted (see `omma jobs`).
    #[arg(long = "where", group = "images", value_name = "FILTER", value_parser = filter::parse)]
    filter: Option<Filter>,
    /// Update all images in a background job.
    #[arg(long, group = "images")]
    all: bool,
    /// Add or overwrite an attribute. VALUE is parsed as JSON or a timestamp if possible, and is a string otherwise.
    /// May be repeated.
    #[arg(long, group = "change", value_name = "NAME=VALUE", value_parser = parse_assignment)]
    set: Vec<(String, AttributeValue)>,
    /// Remove an attribute that you have set. File metadata, such as a caption, cannot be removed. May be repeated.
    /// Requires --collection.
    #[arg(long, group = "change", value_name = "NAME", requires = "collection")]
    remove: Vec<String>,
    /// Update each of the given IDs only if its image matches this filter. Images that do not match count as failed.
    #[arg(long = "if", value_name = "FILTER", value_parser = filter::parse, conflicts_with_all = ["filter", "all"])]
    condition: Option<Filter>,
    /// Only update the image if it still has this ETag, as shown by `omma get --json`.
    #[arg(
        long,
        value_name = "ETAG",
        value_parser = clap::builder::NonEmptyStringValueParser::new(),
        conflicts_with_all = ["filter", "all"]
    )]
    if_match: Option<String>,
    /// Version of this change in the source system. Images with the same or a greater version are skipped as stale.
    #[arg(long, value_name = "N", conflicts_with_all = ["filter", "all"])]
    external_version: Option<u64>,
    #[command(flatten)]
    collection_arg: CollectionArg,
}

fn parse_assignment(text: &str) -> Result<(String, AttributeValue), &'static str> {
    let (name, text) = text.split_once('=').ok_or("expected NAME=VALUE, such as price=9.5")?;
    let value = serde_json::from_str(text)
        .ok()
        .or_else(|| parse_timestamp(text).map(timestamp));
    Ok((name.to_owned(), value.unwrap_or_else(|| string(text))))
}

pub(crate) async fn run(context: &Context, args: UpdateArgs) -> Result<(), CliError> {
    let omma = context.connect().await?;
    // File attributes are metadata that the server extracts from the image file, such as a caption.
    for name in args.remove.iter().filter(|name| file_attributes::is_known(name)) {
        print_note(format!(
            "{name} is also a file attribute. --remove only removes a value that you have set: a value that comes from \
             the image's file stays, and filters still match it. To override it, use --set {name}=VALUE."
        ));
    }

    if args.ids.is_empty() {
        update_by_filter(context, &omma, args).await
    } else {
        update_by_ids(context, &omma, args).await
    }
}

async fn update_by_ids(context: &Context, omma: &Omma, args: UpdateArgs) -> Result<(), CliError> {
    let update = |id: &String| AttributeUpdate {
        remove: args.remove.clone(),
        condition: args.condition.clone(),
        if_match: args.if_match.clone().unwrap_or_default(),
        external_version: args.external_version,
        ..attribute_update(id, args.set.clone())
    };
    let mut updated_count = 0u64;
    let mut unchanged_count = 0u64;
    let mut stale_count = 0u64;
    let mut failures = Vec::new();
    for outcome in omma
        .update_attributes(&args.collection_arg.collection, args.ids.iter().map(update).collect())
        .await?
    {
        match outcome.result {
            Ok(WriteEffect::Unchanged) => unchanged_count += 1,
            Ok(WriteEffect::Stale) => stale_count += 1,
            Ok(_) => updated_count += 1,
            Err(error) => {
                print_note(sanitize_for_terminal(&format!("failed: {}: {error}", outcome.id)));
                failures.push(json!({ "id": outcome.id, "error": omma_terminal::json::error_object(&error) }));
            }
        }
    }

    let mut summary = format!("Updated {}", format_count(updated_count, "image", "images"));
    if unchanged_count > 0 {
        summary += &format!("; {unchanged_count} unchanged");
    }
    if stale_count > 0 {
        summary += &format!("; {stale_count} skipped as stale");
    }
    let render_json = || {
        json!({
            "updated_count": updated_count,
            "unchanged_count": unchanged_count,
            "stale_count": stale_count,
            "failed": failures,
        })
    };
    context.output.print_result(render_json, || format!("{summary}."))?;
    if failures.is_empty() {
        Ok(())
    } else {
        Err(CliError::Incomplete(failures.len()))
    }
}

async fn update_by_filter(context: &Context, omma: &Omma, args: UpdateArgs) -> Result<(), CliError> {
    let request = UpdateMatchingImagesRequest {
        collection: args.collection_arg.collection.clone(),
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
        job = job_progress::follow_job(omma, job.job_id).await?;
    }

    let message = job_progress::describe_job_result(omma, &job).await?;
    if job.done_count == 0
        && let Some(filter) = args.filter
    {
        // No image was updated, so check whether the filter names an unknown attribute or compares different types.
        // Ignore errors, because this check reads images, and the API key may only have permission to write.
        let _ = print_attribute_hint(omma, &args.collection_arg.collection, required_attributes(&filter)).await;
    }

    context
        .output
        .print_result(|| json!({ "updated_count": job.done_count }), || message)
}
