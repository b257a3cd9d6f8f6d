//! Restores a backup into a cluster, which may have a different number of nodes and shards than the original cluster.
//!
//! A restore creates the collection and uploads its images. It then starts backfill jobs for any fields (per-image
//! values, such as embeddings) that were incomplete when the backup was taken.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use omma_client::Omma;
use omma_client::proto::Collection;
use omma_common::error::Reason;
use omma_common::schema;
use serde_json::json;

use super::layout::BackupId;
use super::manifest::{BackupManifest, CollectionManifest};
use super::repository::{self, Catalog};
use super::summary::Summary;
use super::{fields, locks, send};
use crate::commands::Context;
use crate::exit::CliError;
use crate::output::print_note;
use crate::store::{AccessMode, Store};
use crate::text::{format_count, format_thousands};

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// The repository: a folder, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX. Use the AWS_*,
    /// GOOGLE_* or AZURE_* environment variables to set the credentials and the endpoint.
    #[arg(long = "from", value_name = "LOCATION")]
    from: PathBuf,
    /// The backup to restore, as shown by `omma backup list`. Defaults to the newest one.
    #[arg(long, value_name = "ID")]
    backup: Option<BackupId>,
    /// Restore only this collection, instead of all collections and aliases of the backup.
    #[arg(long, value_name = "COLLECTION")]
    only: Option<String>,
    /// Name of the restored collection. Defaults to its original name. If the collection exists, it must be empty and
    /// have the same settings as the backup.
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    flags: RestoreFlags,
}

#[derive(Debug, Clone, Copy, Args)]
struct RestoreFlags {
    /// Resume an interrupted restore of the same backup. This reverts any updates and deletions that have been made in
    /// its collections since then.
    #[arg(long)]
    resume: bool,
    /// Restore even if the cluster lacks some models. Their fields keep their embeddings, but cannot embed new images
    /// or text.
    #[arg(long)]
    without_models: bool,
}

pub(crate) async fn run(context: &Context, args: RestoreArgs) -> Result<(), CliError> {
    let store = repository::open(&args.from, AccessMode::Reading).await?;
    let ids = repository::select_ids(&store, args.backup.as_ref()).await?;
    let id = match &args.backup {
        Some(id) => id.clone(),
        None => {
            let catalog = repository::read_catalog(&store, ids).await?;
            default_backup(&catalog, args.flags).map_err(|problem| {
                let location = &store.location;
                CliError::Failed(format!(
                    "{problem}. Choose a backup with --backup: see `omma backup list {location}`"
                ))
            })?
        }
    };

    let omma = context.connect().await?;
    let work = Box::pin(restore_backup(&omma, &store, &id, &args));
    let Summary { mut json, text } = locks::lock_for_reading(&store, work).await?;
    json["backup"] = id.to_string().into();
    context.output.print_result(|| json, || text)
}

/// Returns the newest backup. Fails with an explanation if the user must choose one explicitly.
fn default_backup(catalog: &Catalog, flags: RestoreFlags) -> Result<BackupId, String> {
    if let Some(error) = catalog.damaged.values().next_back() {
        return Err(error.clone());
    }
    let (id, newest) = catalog
        .backups
        .last_key_value()
        .ok_or("the backup has just been deleted")?;
    // After data loss, the newest backup may be a scheduled backup of the new, empty cluster.
    if catalog.backups.values().any(|backup| backup.origin != newest.origin) {
        return Err("the repository has backups of different clusters or collections".into());
    }
    if flags.resume && catalog.backups.len() > 1 {
        return Err("--resume needs the backup that the interrupted restore used".into());
    }
    Ok(id.clone())
}

async fn restore_backup(omma: &Omma, store: &Store, id: &BackupId, args: &RestoreArgs) -> Result<Summary, CliError> {
    let backup = repository::read_backup(store, id).await?;
    print_note(format!("Restoring the backup {id}."));
    let saved_name = match (&args.only, backup.collections.keys().next()) {
        (Some(name), _) if backup.collections.contains_key(name) => name,
        (Some(name), _) => {
            return Err(CliError::Failed(format!(
                "the backup {id} has no collection {name:?}. Choose another with --backup: see `omma backup list {}`",
                store.location
            )));
        }
        (None, Some(name)) if backup.origin.collection_uid.is_some() => name,
        (None, _) if args.name.is_some() => {
            return Err(CliError::Usage(format!(
                "{id} is a backup of all collections, and --as names one: add --only COLLECTION"
            )));
        }
        (None, _) => return restore_all(omma, store, id, &backup, args.flags).await,
    };

    let manifest = repository::read_collection(store, id, &backup, saved_name).await?;
    let name = args.name.as_ref().unwrap_or(saved_name);
    restore_collection(omma, store, &manifest, name, args.flags).await
}

/// Restores the backup of one collection under `name`.
async fn restore_collection(
    omma: &Omma,
    store: &Store,
    manifest: &CollectionManifest,
    name: &str,
    flags: RestoreFlags,
) -> Result<Summary, CliError> {
    check_target(omma, name, manifest, flags.resume).await?;
    let metadata = fields::resolve_models(omma, &manifest.metadata, flags.without_models).await?;
    let target = omma.restore_collection(name, metadata).await?;
    fields::warn_about_missing_models(manifest.collection(), &target);

    let expired_count = send::restore_images(omma, store, manifest, &target).await?;
    let jobs = fields::start_backfills(omma, name).await?;
    let headline = format!(
        "{} restored into {name:?}",
        format_count(manifest.images, "image", "images")
    );
    let mut text = match expired_count {
        0 => format!("{headline}."),
        1 => format!("{headline}; 1 of them has expired."),
        _ => format!("{headline}; {} of them have expired.", format_thousands(expired_count)),
    };
    for (field, job) in &jobs {
        text += &format!("\n{field} is missing for some of them, so job {job} backfills it. See `omma jobs`.");
    }

    let images = manifest.images;
    let job_ids: Vec<_> = jobs.iter().map(|(_, job)| job).collect();
    let json = json!({
        "collection": name,
        "images": images,
        "expired": expired_count,
        "digest": manifest.digest,
        "job_ids": job_ids,
    });
    Ok(Summary { json, text })
}

/// Restores all collections and then their aliases. Stores nothing if any name is in use, or a model is missing.
async fn restore_all(
    omma: &Omma,
    store: &Store,
    id: &BackupId,
    backup: &BackupManifest,
    flags: RestoreFlags,
) -> Result<Summary, CliError> {
    for name in backup.collections.keys() {
        let manifest = repository::read_collection(store, id, backup, name).await?;
        check_target(omma, name, &manifest, flags.resume).await?;
    }

    check_aliases(omma, &backup.aliases).await?;

    // Resolve the models of all collections up front, so that a missing model fails before any image is restored.
    for name in backup.collections.keys() {
        let manifest = repository::read_collection(store, id, backup, name).await?;
        fields::resolve_models(omma, &manifest.metadata, flags.without_models).await?;
    }

    let mut collections = Vec::new();
    let mut lines = Vec::new();
    for name in backup.collections.keys() {
        let manifest = repository::read_collection(store, id, backup, name).await?;
        let Summary { json, text } = restore_collection(omma, store, &manifest, name, flags).await?;
        collections.push(json);
        lines.push(text);
    }

    // Check the aliases again: restoring can take hours, and another client may have taken one of their names.
    check_aliases(omma, &backup.aliases).await?;
    for (alias, collection) in &backup.aliases {
        omma.set_alias(alias, collection).await?;
    }

    lines.push(format!(
        "{} and {} restored.",
        format_count(collections.len() as u64, "collection", "collections"),
        format_count(backup.aliases.len() as u64, "alias", "aliases")
    ));
    Ok(Summary {
        json: json!({ "collections": collections, "aliases": backup.aliases }),
        text: lines.join("\n"),
    })
}

/// Checks that the backup's aliases can be created. An alias conflicts with a collection of the same name, and with an
/// existing alias that points to a different collection.
async fn check_aliases(omma: &Omma, backup_aliases: &BTreeMap<String, String>) -> Result<(), CliError> {
    // Pair each name in use with the collection that it resolves to. A collection's own name resolves to itself.
    let aliases = omma
        .list_aliases()
        .await?
        .into_iter()
        .map(|alias| (alias.name, alias.collection));
    let collections = omma
        .list_collections()
        .await?
        .into_iter()
        .map(|collection| (collection.name.clone(), collection.name));
    for (name, current_target) in aliases.chain(collections) {
        if let Some(collection) = backup_aliases
            .get(&name)
            .filter(|collection| **collection != current_target)
        {
            return Err(CliError::Failed(format!(
                "{name:?} is an alias of {collection:?} in the backup, but names the collection {current_target:?} \
                 here: free that name, or restore the collections one by one"
            )));
        }
    }
    Ok(())
}

/// Fails if the collection `name` exists and the backup cannot safely be restored into it.
async fn check_target(omma: &Omma, name: &str, manifest: &CollectionManifest, resume: bool) -> Result<(), CliError> {
    match omma.get_collection(name).await {
        Ok(existing) => check_existing_collection(name, &existing, manifest, resume).map_err(|problem| {
            CliError::Failed(format!(
                "{problem}. Use --as to restore a single collection under another name"
            ))
        }),
        Err(error) if error.reason() == Some(Reason::CollectionNotFound) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Checks that restoring into the `existing` collection cannot lose images or settings.
///
/// The collection must be empty, unless `resume` is set. An interrupted restore cannot be detected automatically,
/// because a partially restored collection looks like any other collection.
fn check_existing_collection(
    name: &str,
    existing: &Collection,
    manifest: &CollectionManifest,
    resume: bool,
) -> Result<(), String> {
    if existing.name != name {
        return Err(format!(
            "{name:?} is an alias of the collection {:?}, and a restore does not follow it",
            existing.name
        ));
    }

    let differences = schema::incompatible_settings(existing, manifest.collection());
    if !differences.is_empty() {
        return Err(format!(
            "the collection {name:?} exists with other settings: {}",
            differences.join(", ")
        ));
    }

    let images = format_count(existing.image_count(), "image", "images");
    if existing.image_count() > manifest.images {
        return Err(format!(
            "the collection {name:?} exists and has {images}, which is more than the backup has"
        ));
    }
    if existing.image_count() > 0 && !resume {
        return Err(format!(
            "the collection {name:?} exists and has {images}. If an interrupted restore of this backup created it, \
             continue with --resume, which undoes all changes since"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use omma_client::proto::{BackupMetadata, Field, FieldKind, VectorSpace};

    use super::*;

    #[test]
    fn restore_needs_an_empty_collection_or_resume() {
        let empty = Collection {
            name: "photos".into(),
            ..Collection::default()
        };
        let metadata = BackupMetadata {
            collection: Some(empty.clone()),
            subscriptions: Vec::new(),
        };
        let manifest = CollectionManifest {
            metadata,
            images: 1_000,
            ..CollectionManifest::default()
        };

        let check = |image_count, resume| {
            check_existing_collection(
                "photos",
                &Collection {
                    image_count: Some(image_count),
                    ..empty.clone()
                },
                &manifest,
                resume,
            )
        };
        assert!(
            check(0, false).is_ok() && check(0, true).is_ok() && check(900, true).is_ok() && check(1_000, true).is_ok()
        );
        for image_count in [1, 900, 1_000] {
            assert!(
                check(image_count, false).unwrap_err().contains("--resume"),
                "{image_count}"
            );
        }

        assert!(check(1_001, true).unwrap_err().contains("more than the backup"));
        for resume in [false, true] {
            assert!(
                check_existing_collection("live", &empty, &manifest, resume)
                    .unwrap_err()
                    .contains("is an alias")
            );
            let other = Collection {
                without_thumbnails: true,
                ..empty.clone()
            };
            assert!(
                check_existing_collection("photos", &other, &manifest, resume)
                    .unwrap_err()
                    .contains("without_thumbnails")
            );
        }
    }

    #[test]
    fn embeddings_are_never_restored_into_another_field() {
        let with_field = |name: &str, space: &str, dimension| {
            let vector_space = Some(VectorSpace {
                id: space.into(),
                dimension,
            });
            let field = Field {
                name: name.into(),
                kind: FieldKind::Vector.into(),
                vector_space,
                ..Field::default()
            };
            Collection {
                name: "photos".into(),
                fields: vec![field],
                ..Collection::default()
            }
        };

        let metadata = BackupMetadata {
            collection: Some(with_field("own", "s", 2)),
            subscriptions: Vec::new(),
        };
        let manifest = CollectionManifest {
            metadata,
            images: 1,
            ..CollectionManifest::default()
        };
        assert_eq!(
            check_existing_collection("photos", &with_field("own", "s", 2), &manifest, true),
            Ok(())
        );

        for other in [
            with_field("other", "s", 2),
            with_field("own", "t", 2),
            with_field("own", "s", 3),
        ] {
            assert!(
                check_existing_collection("photos", &other, &manifest, true)
                    .unwrap_err()
                    .contains("its schema"),
                "{other:?}"
            );
        }
    }
}
