//! `omma backup` and `omma restore`: save collections to a folder or an object store, and load them into any cluster.
//!
//! With `--keep`, the destination holds a series of backups in timestamped folders, and the oldest ones are deleted.

mod create;
mod fields;
mod manifest;
mod part;
mod read;
mod restore;
mod send;
mod series;
mod summary;

use std::num::NonZeroUsize;
use std::path::PathBuf;

use clap::Args;
use manifest::Manifest;
use omma_client::Omma;
pub(crate) use restore::{RestoreArgs, run as run_restore};
use serde_json::json;
use series::BackupOrigin;
use summary::Summary;

use crate::args::CollectionArg;
use crate::commands::Context;
use crate::exit::CliError;
use crate::store::{AccessMode, Store, StoreLocation};
use crate::text::format_count;

#[derive(Debug, Args)]
pub(crate) struct BackupArgs {
    #[command(flatten)]
    collection_arg: CollectionArg,
    /// Back up all collections and aliases. Overrides --collection.
    #[arg(long)]
    all: bool,
    /// Destination: a folder, or s3://BUCKET/PREFIX. Use the AWS_* environment variables to set the S3 credentials,
    /// region and endpoint.
    ///
    /// If the destination contains an interrupted backup of the same collections, it is resumed.
    #[arg(long = "to", value_name = "LOCATION")]
    to: PathBuf,
    /// Write the backup to a new folder LOCATION/TIMESTAMP, and then delete all but the newest N backups in LOCATION.
    ///
    /// Only backups that were made with --keep, of the same cluster and of the same collection (or --all), are
    /// deleted. Unfinished backups are deleted after a day without writes.
    #[arg(long, value_name = "N", value_parser = parse_keep)]
    keep: Option<NonZeroUsize>,
}

fn parse_keep(text: &str) -> Result<NonZeroUsize, &'static str> {
    text.parse().map_err(|_| "expected an integer of at least 1")
}

pub(crate) async fn run(context: &Context, args: BackupArgs) -> Result<(), CliError> {
    let destination = Store::open(
        StoreLocation::parse(&args.to).map_err(CliError::Usage)?,
        AccessMode::Writing,
    )
    .await?;

    // With --keep, each run writes to a new folder, so no lock is needed.
    let _lock = if args.keep.is_none() { destination.lock()? } else { None };
    if manifest::read_root(&destination).await?.is_some() {
        let text = format!(
            "{} already has a finished backup: choose another destination",
            destination.location
        );
        return Err(CliError::Failed(text));
    }

    // Reject a run without --keep if the destination already holds a series. The run would write its manifest into
    // the destination's root folder, and the check above would then reject all later runs with --keep.
    if args.keep.is_none()
        && series::newest_finished_backup(&destination)
            .await
            .is_ok_and(|newest| newest.is_some())
    {
        let text = format!(
            "{} has a series of backups: add --keep, or choose another destination",
            destination.location
        );
        return Err(CliError::Failed(text));
    }

    let omma = context.connect().await?;
    // With --all, no snapshots are taken yet: `back_up_all` takes them for one collection at a time.
    let snapshots = if args.all {
        None
    } else {
        Some(create::take_snapshots(&omma, &args.collection_arg.collection).await?)
    };
    // The origin identifies the cluster and collection being backed up. --keep only deletes backups of the same origin.
    let origin = match &snapshots {
        Some(snapshots) => BackupOrigin::for_collection(snapshots),
        // Reading the cluster status fails if the API key is limited to some collections. This is intended: a backup
        // with such a key would silently omit the other collections.
        None => BackupOrigin::for_cluster(omma.status().await?.cluster_id),
    };
    series::check_origin(&destination, &origin).await?;

    let series_backup = match args.keep {
        Some(keep) => Some(series::NewBackup::begin(&destination, &origin, keep).await?),
        None => None,
    };
    let store = series_backup
        .as_ref()
        .map_or(&destination, |series_backup| &series_backup.store);
    let Summary { mut json, text } = match snapshots {
        Some(snapshots) => summary(store, &create::back_up_collection(&omma, store, snapshots).await?),
        None => back_up_all(&omma, store, &origin.cluster_id).await?,
    };
    json["location"] = store.location.to_string().into();

    // The backup is reported even if older ones cannot be deleted.
    let cleanup_result = match &series_backup {
        Some(series_backup) => series_backup.delete_older(&destination).await,
        None => Ok(()),
    };
    let print_result = context.output.print_result(|| json, || text);
    cleanup_result.and(print_result)
}

fn summary(store: &Store, manifest: &Manifest) -> Summary {
    let Manifest {
        images, digest, groups, ..
    } = manifest;
    let collection = &manifest.collection().name;
    let groups: Vec<_> = groups
        .iter()
        .map(|group| json!({ "group_id": group.group_id, "applied_index": group.applied_index }))
        .collect();
    Summary {
        json: json!({ "collection": collection, "images": images, "digest": digest, "groups": groups }),
        text: format!(
            "{} of {collection:?} in {}, digest {digest}.",
            format_count(*images, "image", "images"),
            store.location
        ),
    }
}

async fn back_up_all(omma: &Omma, store: &Store, cluster_id: &str) -> Result<Summary, CliError> {
    let (cluster_manifest, manifests) = create::back_up_all(omma, store, cluster_id).await?;
    let images = manifests.iter().map(|manifest| manifest.images).sum();
    let collections: Vec<_> = manifests.iter().map(|manifest| summary(store, manifest).json).collect();
    Ok(Summary {
        json: json!({ "images": images, "collections": collections, "aliases": cluster_manifest.aliases }),
        text: format!(
            "{} with {}, and {} in {}.",
            format_count(manifests.len() as u64, "collection", "collections"),
            format_count(images, "image", "images"),
            format_count(cluster_manifest.aliases.len() as u64, "alias", "aliases"),
            store.location
        ),
    })
}
