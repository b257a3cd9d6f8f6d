//! `omma subscription …`: stored queries, and the images that match them.

use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;

use clap::{Args, Subcommand};
use futures::TryStreamExt;
use omma_client::proto::filter::Condition;
use omma_client::proto::{BoundingBox, CreateSubscriptionRequest, Filter, ListEventsRequest, Subscription};
use omma_client::{Omma, filter};
use omma_sync::{Limits, scale_to_fit};
use serde_json::json;

use super::Context;
use super::search::{crop, number};
use crate::args::InCollection;
use crate::exit::CliError;
use crate::output::{note, print};
use crate::table::Table;
use crate::text::proto_duration;

#[derive(Debug, Subcommand)]
pub(crate) enum SubscriptionCommand {
    /// Create a subscription: each image that is stored or updated from now on and matches becomes an event
    Create(Box<CreateArgs>),
    /// List the subscriptions of a collection
    List(InCollection),
    /// Print the events of a subscription as they come, a line of JSON each
    ///
    /// Each event has a cursor. A reader that passes its last one to --cursor misses nothing, or gets {"missed":true}.
    Follow(FollowArgs),
    /// Delete a subscription and its events
    Delete(Named),
}

#[derive(Debug, Args)]
pub(crate) struct Named {
    /// Name of the subscription, with the same characters as the name of a collection.
    name: String,
    #[command(flatten)]
    within: InCollection,
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("target"))]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    subscription: Named,
    /// Watch for images that look like this picture file.
    #[arg(group = "target")]
    picture: Option<PathBuf>,
    /// Watch for images that show this.
    #[arg(long, short, group = "target", value_name = "WORDS")]
    text: Option<String>,
    /// Watch for images that look like this stored image.
    #[arg(long, group = "target", value_name = "ID")]
    id: Option<String>,
    /// Only this part of the picture or stored image; see `omma search --help`.
    #[arg(long = "box", value_name = "LEFT,TOP,WIDTH,HEIGHT", value_parser = crop)]
    crop: Option<BoundingBox>,
    /// The collection's model or field to compare; as for a search if left out.
    #[arg(long = "model", visible_alias = "field", value_name = "NAME")]
    field: Option<String>,
    /// Only images whose attributes satisfy this filter. It may stand alone.
    #[arg(required_unless_present = "target")]
    #[arg(long = "where", value_name = "FILTER", value_parser = |text: &str| filter::parse(text).map(|_| text.to_owned()))]
    filter: Option<String>,
    /// The lowest score of a match, -1 to 1.
    #[arg(long, value_name = "SCORE", allow_negative_numbers = true, value_parser = number(-1.0, 1.0))]
    min_score: Option<f32>,
    /// The lowest relevance of a match, 0 to 1. Without this and --min-score it is 0.5: really alike.
    #[arg(long, value_name = "RELEVANCE", value_parser = number(0.0, 1.0))]
    min_relevance: Option<f32>,
    /// How long events are kept: up to 90 days.
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = humantime::parse_duration)]
    retention: Duration,
}

#[derive(Debug, Args)]
pub(crate) struct FollowArgs {
    #[command(flatten)]
    subscription: Named,
    /// Go on after the event with this cursor. If left out: from the oldest event that is kept.
    #[arg(long, allow_hyphen_values = true)]
    cursor: Option<String>,
    /// Leave out the events until now.
    #[arg(long, conflicts_with = "cursor")]
    only_new: bool,
    /// End after the events that there are now.
    #[arg(long)]
    no_wait: bool,
    /// Also print the attributes that each image has by now.
    #[arg(long)]
    attributes: bool,
}

pub(crate) async fn run(context: &Context, command: SubscriptionCommand) -> Result<(), CliError> {
    let omma = context.connect().await?;
    match command {
        SubscriptionCommand::Create(args) => {
            let collection = args.subscription.within.collection.clone();
            let created = omma.create_subscription(request(*args).await?).await?;
            let name = &created.name;
            let least = created.min_score;
            let next = format!("`omma subscription follow {name} -c {collection}` prints them");
            let which = if created.field.is_empty() {
                "that satisfy the filter".to_owned()
            } else {
                format!("with a score of {least:.3} or more")
            };
            let text = || format!("From now on, images {which} are events of {name}. {next}.");
            context.output.result(|| json!(created), text)
        }
        SubscriptionCommand::List(within) => {
            let all = omma.list_subscriptions(&within.collection).await?;
            let text = || {
                if all.is_empty() {
                    format!("{} has no subscriptions.", within.collection)
                } else {
                    table(&all)
                }
            };
            context.output.result(|| json!({ "subscriptions": all }), text)
        }
        SubscriptionCommand::Follow(args) => follow(&omma, args).await,
        SubscriptionCommand::Delete(Named { name, within }) => {
            omma.delete_subscription(&within.collection, &name).await?;
            let text = || format!("Deleted the subscription {name} and its events.");
            context.output.result(|| json!({ "name": name, "deleted": true }), text)
        }
    }
}

async fn request(args: CreateArgs) -> Result<CreateSubscriptionRequest, CliError> {
    let picture = match &args.picture {
        Some(path) => scale_to_fit(
            tokio::fs::read(path).await.map_err(CliError::reading(path))?.into(),
            &Limits::default(),
        ),
        None => Default::default(),
    };
    Ok(CreateSubscriptionRequest {
        collection: args.subscription.within.collection,
        subscription: args.subscription.name,
        image: picture,
        text: args.text.unwrap_or_default(),
        image_id: args.id.unwrap_or_default(),
        r#box: args.crop,
        field: args.field.unwrap_or_default(),
        filter: args.filter.map(|text| Filter::from(Condition::Text(text))),
        min_score: args.min_score,
        min_relevance: args.min_relevance,
        retention: Some(args.retention.try_into().unwrap_or_default()),
        ..Default::default()
    })
}

fn table(all: &[Subscription]) -> String {
    let mut table = Table::new(&["subscription", "watches for", "field", ">min score", "kept", "where"]);
    for one in all {
        let target = match (one.text.as_str(), one.image_id.as_str()) {
            _ if one.field.is_empty() => "any image".to_owned(),
            ("", "") => "a picture".to_owned(),
            ("", id) => format!("the image {id}"),
            (text, _) => format!("{text:?}"),
        };
        let kept = humantime::format_duration(proto_duration(one.retention.as_ref())).to_string();
        let filter = json!(one.filter).as_str().unwrap_or_default().to_owned();
        let least = if one.field.is_empty() {
            String::new()
        } else {
            format!("{:.3}", one.min_score)
        };
        table.row([one.name.clone(), target, one.field.clone(), least, kept, filter]);
    }
    table.render()
}

async fn follow(omma: &Omma, args: FollowArgs) -> Result<(), CliError> {
    let FollowArgs {
        subscription: Named { name, within },
        cursor,
        only_new,
        no_wait,
        attributes,
    } = args;
    let collection = within.collection;
    let cursor = cursor.unwrap_or_default();
    let request = ListEventsRequest {
        collection,
        subscription: name,
        cursor,
        only_new,
        include_attributes: attributes,
        ..Default::default()
    };
    let mut pages = pin!(omma.follow_events(request.clone()));
    let mut cursor = request.cursor.clone();
    loop {
        let page = match no_wait {
            true => {
                omma.list_events(ListEventsRequest {
                    cursor,
                    ..request.clone()
                })
                .await?
            }
            false => pages.try_next().await?.unwrap_or_default(),
        };
        if page.missed {
            note("omma: some events after the cursor are not kept any more");
            print(&json!({ "missed": true }).to_string())?;
        }
        page.events
            .iter()
            .try_for_each(|event| print(&json!(event).to_string()))?;
        if no_wait && page.events.is_empty() {
            return Ok(());
        }
        cursor = page.cursor;
    }
}
