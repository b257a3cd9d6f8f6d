//! `omma subscription`: manages saved queries, and streams the events for images that match them.
//!
//! A subscription's `field` names the embeddings that its query is compared with. It is empty if the subscription has
//! only a filter, and no query image or text.

mod follow;
mod webhook;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use omma_cli_common::flags::{CollectionArg, RequiredCollectionArg, parse_timeout};
use omma_cli_common::text::{duration_from_proto, format_retention};
use omma_client::filter;
use omma_client::proto::filter::Condition;
use omma_client::proto::{BoundingBox, CreateSubscriptionRequest, Filter, Subscription};
use omma_sync::{ImageSizeLimits, scale_to_fit};
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use omma_terminal::table::{Column, Table};
use serde_json::json;

use self::follow::{FollowArgs, follow};
use super::search::{float_in_range, parse_box};

#[derive(Debug, Subcommand)]
pub(crate) enum SubscriptionCommand {
    /// Create a subscription, which emits an event for each new or updated image that matches
    Create(Box<CreateArgs>),
    /// List the subscriptions of a collection
    List(CollectionArg),
    /// Stream a subscription's events as JSON Lines, or send them to a webhook
    ///
    /// Each event has a cursor. Pass the last one to --cursor to resume without gaps. If events have expired in the
    /// meantime, the output contains {"missed":true}.
    Follow(FollowArgs),
    /// Delete a subscription and its events
    Delete {
        /// Name of the subscription.
        name: String,
        #[command(flatten)]
        collection_arg: RequiredCollectionArg,
    },
}

#[derive(Debug, Args)]
pub(crate) struct NameArgs {
    /// Name of the subscription. The rules for collection names apply.
    name: String,
    #[command(flatten)]
    collection_arg: CollectionArg,
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("target"))]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    subscription: NameArgs,
    /// Match images that are similar to this image file.
    #[arg(group = "target")]
    image: Option<PathBuf>,
    /// Match images that this text describes.
    #[arg(long, short, group = "target", value_name = "TEXT")]
    text: Option<String>,
    /// Treat dates in the text as ordinary words, instead of filtering by when the photo was taken.
    #[arg(long, requires = "text")]
    no_parse_dates: bool,
    /// Pass words such as "without" and "no" to the model, instead of counting the phrase after them against an image.
    #[arg(long, requires = "text")]
    no_parse_negations: bool,
    /// Match images that are similar to this stored image.
    #[arg(long, group = "target", value_name = "ID")]
    id: Option<String>,
    /// Use only this region of the query image (see `omma search --help`).
    #[arg(long = "box", value_name = "LEFT,TOP,WIDTH,HEIGHT", value_parser = parse_box)]
    crop: Option<BoundingBox>,
    /// Model or field to use. Defaults to the one that a search would use.
    #[arg(long = "model", visible_alias = "field", value_name = "NAME")]
    field: Option<String>,
    /// Only match images that satisfy this filter. Can be used without an image or text.
    #[arg(required_unless_present_any = ["target", "report_removals"])]
    #[arg(
        long = "where",
        value_name = "FILTER",
        value_parser = |text: &str| filter::parse(text).map(|_| text.to_owned())
    )]
    filter: Option<String>,
    /// Minimum score of a match, from -1 to 1.
    #[arg(long, value_name = "SCORE", allow_negative_numbers = true, value_parser = float_in_range(-1.0, 1.0))]
    min_score: Option<f32>,
    /// Minimum relevance of a match, from 0 to 1. Defaults to 0.5 unless --min-score is set.
    #[arg(long, value_name = "RELEVANCE", value_parser = float_in_range(0.0, 1.0))]
    min_relevance: Option<f32>,
    /// How long to keep events, up to 90 days.
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = humantime::parse_duration)]
    retention: Duration,
    /// Videos and cameras emit one event for each appearance. Matching frames belong to one appearance if they are
    /// consecutive, or at most this far apart.
    #[arg(long, value_name = "DURATION", default_value = "3s", value_parser = parse_timeout)]
    appearance_gap: Duration,
    /// Emit an event for each matching frame of a video or camera.
    #[arg(long, conflicts_with = "appearance_gap")]
    every_frame: bool,
    /// Emit one event for each matching file, even if it is a video or document, and none if it is renamed or updated.
    #[arg(long, conflicts_with_all = ["every_frame", "report_removals"])]
    once_per_file: bool,
    /// Make it a change feed, which also emits an event when a matching image is deleted, expires or stops matching.
    /// Without an image, text or filter, all images match. Implies --every-frame.
    #[arg(long, conflicts_with = "appearance_gap")]
    report_removals: bool,
}

pub(crate) async fn run(context: &Context, command: SubscriptionCommand) -> Result<(), CliError> {
    let omma = context.connect().await?;
    match command {
        SubscriptionCommand::Create(args) => {
            let collection = args.subscription.collection_arg.collection.clone();
            let subscription = omma.create_subscription(build_create_request(*args).await?).await?;
            let name = &subscription.name;
            let min_score = subscription.min_score;
            let hint = format!("Run `omma subscription follow {name} -c {collection}` to stream its events");
            let images = match &subscription.filter {
                _ if !subscription.field.is_empty() => format!("images with a score of {min_score:.3} or more"),
                Some(_) => "images that satisfy the filter".to_owned(),
                None => "all images".to_owned(),
            };
            let text = || format!("Created the subscription {name} for {images}. {hint}.");
            context.output.print_result(|| json!(subscription), text)
        }
        SubscriptionCommand::List(collection_arg) => {
            let subscriptions = omma.list_subscriptions(&collection_arg.collection).await?;
            let text = || {
                if subscriptions.is_empty() {
                    format!("{} has no subscriptions.", collection_arg.collection)
                } else {
                    subscription_table(&subscriptions)
                }
            };
            context
                .output
                .print_result(|| json!({ "subscriptions": subscriptions }), text)
        }
        SubscriptionCommand::Follow(args) => follow(&omma, args).await,
        SubscriptionCommand::Delete { name, collection_arg } => {
            omma.delete_subscription(&collection_arg.collection, &name).await?;
            let text = || format!("Deleted the subscription {name} and its events.");
            context
                .output
                .print_result(|| json!({ "name": name, "deleted": true }), text)
        }
    }
}

async fn build_create_request(args: CreateArgs) -> Result<CreateSubscriptionRequest, CliError> {
    let image = match &args.image {
        Some(path) => scale_to_fit(
            tokio::fs::read(path).await.map_err(CliError::read_error(path))?.into(),
            &ImageSizeLimits::default(),
        ),
        None => Default::default(),
    };
    Ok(CreateSubscriptionRequest {
        collection: args.subscription.collection_arg.collection,
        subscription: args.subscription.name,
        image,
        text: args.text.unwrap_or_default(),
        image_id: args.id.unwrap_or_default(),
        r#box: args.crop,
        field: args.field.unwrap_or_default(),
        filter: args.filter.map(|text| Filter::from(Condition::Text(text))),
        min_score: args.min_score,
        min_relevance: args.min_relevance,
        parse_dates: !args.no_parse_dates,
        parse_negations: !args.no_parse_negations,
        appearance_gap: args
            .appearance_gap
            .try_into()
            .ok()
            .filter(|_| !args.every_frame && !args.report_removals),
        report_removals: args.report_removals,
        once_per_file: args.once_per_file,
        retention: Some(args.retention.try_into().unwrap_or_default()),
        ..Default::default()
    })
}

fn subscription_table(subscriptions: &[Subscription]) -> String {
    let mut table = Table::new(&[
        Column::left("subscription"),
        Column::left("query"),
        Column::left("field"),
        Column::right("min score"),
        Column::left("retention"),
        Column::left("removals"),
        Column::left("filter"),
    ]);
    for subscription in subscriptions {
        let target = match (subscription.text.as_str(), subscription.image_id.as_str()) {
            _ if subscription.field.is_empty() => "any image".to_owned(),
            ("", "") => "an image file".to_owned(),
            ("", id) => format!("the image {id}"),
            (text, _) => format!("{text:?}"),
        };
        let retention = format_retention(duration_from_proto(subscription.retention.as_ref()));
        // A filter that was given as text, as with --where, serializes to that text.
        let filter = json!(subscription.filter).as_str().unwrap_or_default().to_owned();
        let min_score = if subscription.field.is_empty() {
            String::new()
        } else {
            format!("{:.3}", subscription.min_score)
        };
        table.add_row([
            subscription.name.clone(),
            target,
            subscription.field.clone(),
            min_score,
            retention,
            if subscription.report_removals { "yes" } else { "no" }.to_owned(),
            filter,
        ]);
    }
    table.render()
}
