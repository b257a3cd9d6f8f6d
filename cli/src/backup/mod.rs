//! `omma backup` and `omma restore`: copy collections to a folder or an object store, and into any cluster.

mod fields;
mod manifest;
mod part;
mod read;
mod restore;
mod send;
mod series;
mod summary;
mod take;

use std::num::NonZeroUsize;
use std::path::PathBuf;

use clap::{ArgGroup, Args};
use manifest::{GroupManifest, Manifest};
use omma_client::Omma;
pub(crate) use restore::{RestoreArgs, run as run_restore};
use serde_json::json;
use series::Origin;
use summary::Summary;

use crate::commands::Context;
use crate::exit::CliError;
use crate::store::{BackupLocation, Purpose, Store};
use crate::text::count;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("what").required(true))]
pub(crate) struct BackupArgs {
    /// Name or alias of the collection.
    #[arg(group = "what")]
    collection: Option<String>,
    /// Back up all collections and aliases.
    #[arg(long, group = "what")]
    all: bool,
    /// Destination: a folder, or s3://BUCKET/PREFIX. The environment variables AWS_… set the credentials, region and
    /// endpoint of a bucket.
    ///
    /// If the destination has an interrupted backup of the same collections, the command continues it.
    #[arg(long = "to", value_name = "PLACE")]
    to: PathBuf,
    /// Put the backup into a new folder PLACE/TIME. When it is finished, delete all but the newest N backups there.
    ///
    /// Only backups count that --keep made of the same collection, or with --all, in the same cluster. Unfinished ones are
    /// deleted when nothing was written to them for a day.
    #[arg(long, value_name = "N", value_parser = parse_keep)]
    keep: Option<NonZeroUsize>,
}

fn parse_keep(text: &str) -> Result<NonZeroUsize, &'static str> {
    text.parse().map_err(|_| "give a whole number of at least 1")
}

pub(crate) async fn run(context: &Context, args: BackupArgs) -> Result<(), CliError> {
    let place = Store::open(
        BackupLocation::parse(&args.to).map_err(CliError::Usage)?,
        Purpose::Writing,
    )
    .await?;
    // With --keep, each backup has a folder of its own.
    let _lock = if args.keep.is_none() { place.lock()? } else { None };
    if manifest::finished(&place).await?.is_some() {
        let text = format!(
            "{} already has a finished backup: choose another destination",
            place.location
        );
        return Err(CliError::Failed(text));
    }
    // A manifest here would block all later backups of the series.
    if args.keep.is_none()
        && series::newest_finished(&place)
            .await
            .is_ok_and(|newest| newest.is_some())
    {
        let text = format!(
            "{} has a series of backups: add --keep, or choose another destination",
            place.location
        );
        return Err(CliError::Failed(text));
    }
    let omma = context.connect().await?;
    let begun = match &args.collection {
        Some(name) => Some(take::begin(&omma, name).await?),
        None => None,
    };
    let origin = match &begun {
        Some(begun) => Origin::collection(begun),
        // This call refuses a key for only some collections, to which lists would not show the others.
        None => Origin::cluster(omma.status().await?.cluster_id),
    };
    series::check_origin(&place, &origin).await?;
    let newest = match args.keep {
        Some(keep) => Some(series::Newest::begin(&place, &origin, keep).await?),
        None => None,
    };
    let store = newest.as_ref().map_or(&place, |newest| &newest.store);
    let Summary { mut json, text } = match begun {
        Some(begun) => summary(store, &take::collection(&omma, store, begun).await?),
        None => back_up_all(&omma, store, &origin.cluster_id).await?,
    };
    json["location"] = store.location.to_string().into();
    // The backup is reported even if older ones cannot be deleted.
    let deleted = match &newest {
        Some(newest) => newest.delete_older(&place).await,
        None => Ok(()),
    };
    let printed = context.output.result(|| json, || text);
    deleted.and(printed)
}

fn summary(store: &Store, manifest: &Manifest) -> Summary {
    let Manifest {
        images, digest, groups, ..
    } = manifest;
    let collection = &manifest.collection().name;
    let group = |g: &GroupManifest| json!({ "group_id": g.group_id, "applied_index": g.applied_index });
    let groups: Vec<_> = groups.iter().map(group).collect();
    Summary {
        json: json!({ "collection": collection, "images": images, "digest": digest, "groups": groups }),
        text: format!(
            "{} of {collection:?} in {}, digest {digest}.",
            count(*images, "image", "images"),
            store.location
        ),
    }
}

async fn back_up_all(omma: &Omma, store: &Store, cluster_id: &str) -> Result<Summary, CliError> {
    let (whole, taken) = take::all(omma, store, cluster_id).await?;
    let images = taken.iter().map(|manifest| manifest.images).sum();
    let collections: Vec<_> = taken.iter().map(|manifest| summary(store, manifest).json).collect();
    Ok(Summary {
        json: json!({ "images": images, "collections": collections, "aliases": whole.aliases }),
        text: format!(
            "{} with {}, and {} in {}.",
            count(taken.len() as u64, "collection", "collections"),
            count(images, "image", "images"),
            count(whole.aliases.len() as u64, "alias", "aliases"),
            store.location
        ),
    })
}
