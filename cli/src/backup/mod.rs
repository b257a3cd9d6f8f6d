//! `omma backup` and `omma restore`: save collections to a folder or an object store, and load them into any cluster.
//!
//! The destination is a content-addressed *repository*, as in restic. Images are stored in immutable files (`pack`), and
//! each backup lists all the images that belong to it (`manifest`). Backups share packs, but do not form a chain.

mod create;
mod fields;
mod index;
mod layout;
mod locks;
mod manage;
mod manifest;
mod pack;
mod packer;
mod privacy;
mod prune;
mod read;
mod repack;
mod repository;
mod restore;
mod rewrite;
mod selection;
mod send;
mod summary;
mod target;
mod verify;

use std::num::NonZeroUsize;
use std::path::PathBuf;

use clap::Args;
use create::NewBackup;
use layout::BackupId;
use locks::Lock;
use manage::{RepositoryCommand, parse_keep};
use omma_cli_common::flags::CollectionArg;
use omma_cli_common::store::AccessMode;
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use pack::PackChecker;
use prune::Retention;
pub(crate) use restore::{RestoreArgs, run as run_restore};
use summary::Summary;

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct BackupArgs {
    #[command(subcommand)]
    command: Option<RepositoryCommand>,
    #[command(flatten)]
    collection_arg: CollectionArg,
    /// Back up all collections and aliases. Overrides --collection.
    #[arg(long)]
    all: bool,
    /// The repository to add the backup to: a folder, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX.
    ///
    /// Only images that the repository lacks are uploaded. The files that it already has are read and verified. Use
    /// the AWS_*, GOOGLE_* or AZURE_* environment variables to set the credentials and the endpoint.
    #[arg(long = "to", value_name = "LOCATION", required = true)]
    to: Option<PathBuf>,
    /// Afterwards, delete all but the newest N backups of the same cluster and the same collection (or --all),
    /// and erase the images that no remaining backup holds.
    #[arg(long, value_name = "N", value_parser = parse_keep)]
    keep: Option<NonZeroUsize>,
    /// Transfer all images, and share no files with earlier backups.
    #[arg(long)]
    full: bool,
}

pub(crate) async fn run(context: &Context, args: BackupArgs) -> Result<(), CliError> {
    privacy::make_new_files_private();
    if let Some(command) = args.command {
        return manage::run(context.output, command).await;
    }
    let location = args.to.ok_or_else(|| CliError::Usage("--to is required".into()))?;
    let store = &repository::open(&location, AccessMode::Writing).await?;
    privacy::make_existing_files_private(&store.location);
    let omma = &context.connect().await?;

    let id = &BackupId::now();
    let lock = &Lock::acquire(store).await?;
    let checker = &PackChecker::default();
    let backup = NewBackup {
        omma,
        store,
        lock,
        checker,
        id,
        is_full: args.full,
    };
    let work = async {
        if args.all {
            backup.back_up_all().await
        } else {
            backup.back_up_one(&args.collection_arg.collection).await
        }
    };
    let finished = lock.hold_during(Box::pin(work)).await?;

    let mut summary = Summary::from_backup(&store.location, id, &finished);
    let mut prune_result = Ok(());
    if let Some(keep) = args.keep {
        let retention = Retention {
            keep,
            origin: Some(&finished.manifest.origin),
            until: id,
        };
        // A prune that yields to another command is no failure, because scheduled backups may overlap.
        let pruning = retention.prune_after_backup(store, checker).await;
        summary.add_pruning(&store.location, pruning.as_ref().ok());
        prune_result = pruning.map(drop);
    }

    // The backup is reported even if older ones cannot be deleted.
    let print_result = context.output.print_result(|| summary.json, || summary.text);
    prune_result.and(print_result)
}
