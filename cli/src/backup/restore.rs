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

use super::create::open_collection_folder;
use super::manifest::{self, ClusterManifest, Manifest, RootManifest};
use super::summary::Summary;
use super::{fields, send, series};
use crate::commands::Context;
use crate::exit::CliError;
use crate::store::layout::{self, MANIFEST};
use crate::store::{AccessMode, Store, StoreLocation};
use crate::text::{format_count, format_thousands};

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// Backup to restore: a folder, or s3://BUCKET/PREFIX. Use the AWS_* environment variables to set the S3
    /// credentials, region and endpoint.
    ///
    /// A backup that was made with --all restores all collections and aliases. To restore just one of its collections,
    /// use LOCATION/collections/NAME.
    #[arg(long = "from", value_name = "LOCATION")]
    from: PathBuf,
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
    let store = Store::open(
        StoreLocation::parse(&args.from).map_err(CliError::Usage)?,
        AccessMode::Reading,
    )
    .await?;
    let Some(root_manifest) = manifest::read_root(&store).await? else {
        return Err(missing_backup_error(&store).await);
    };
    let Summary { json, text } = match (root_manifest, args.name) {
        (RootManifest::Collection(manifest), name) => {
            let name = name.as_ref().unwrap_or(&manifest.collection().name);
            restore_collection(&context.connect().await?, &store, &manifest, name, args.flags).await?
        }
        (RootManifest::Cluster(cluster_manifest), None) => {
            restore_all(&context.connect().await?, &store, &cluster_manifest, args.flags).await?
        }
        (RootManifest::Cluster(_), Some(_)) => {
            let location = &store.location;
            let collection_location = store.location.display_path(&format!("{}NAME", layout::COLLECTIONS));
            let text = format!(
                "{location} is a backup of all collections, and --as names one: use --from {collection_location}"
            );
            return Err(CliError::Usage(text));
        }
    };
    context.output.print_result(|| json, || text)
}

/// Returns the error for a location that has no manifest.
async fn missing_backup_error(store: &Store) -> CliError {
    CliError::Failed(match series::newest_finished_backup(store).await {
        Ok(Some(newest)) => {
            format!(
                "{} has a series of backups: choose one, such as the newest with --from {newest}",
                store.location
            )
        }
        _ => format!(
            "there is no {}: the location is wrong, or the backup was not finished",
            store.location.display_path(MANIFEST)
        ),
    })
}

/// Restores the backup of one collection under `name`.
async fn restore_collection(
    omma: &Omma,
    store: &Store,
    manifest: &Manifest,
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
    cluster_manifest: &ClusterManifest,
    flags: RestoreFlags,
) -> Result<Summary, CliError> {
    for (name, digest) in &cluster_manifest.collections {
        let (_, manifest) = open_collection_backup(store, name, digest).await?;
        check_target(omma, name, &manifest, flags.resume).await?;
    }

    check_aliases(omma, &cluster_manifest.aliases).await?;

    // Resolve the models of all collections up front, so that a missing model fails before any image is restored.
    for (name, digest) in &cluster_manifest.collections {
        let (_, manifest) = open_collection_backup(store, name, digest).await?;
        fields::resolve_models(omma, &manifest.metadata, flags.without_models).await?;
    }

    let mut collections = Vec::new();
    let mut lines = Vec::new();
    for (name, digest) in &cluster_manifest.collections {
        let (store, manifest) = open_collection_backup(store, name, digest).await?;
        let Summary { json, text } = restore_collection(omma, &store, &manifest, name, flags).await?;
        collections.push(json);
        lines.push(text);
    }

    // Check the aliases again: restoring can take hours, and another client may have taken one of their names.
    check_aliases(omma, &cluster_manifest.aliases).await?;
    for (alias, collection) in &cluster_manifest.aliases {
        omma.set_alias(alias, collection).await?;
    }

    lines.push(format!(
        "{} and {} restored.",
        format_count(collections.len() as u64, "collection", "collections"),
        format_count(cluster_manifest.aliases.len() as u64, "alias", "aliases")
    ));
    Ok(Summary {
        json: json!({ "collections": collections, "aliases": cluster_manifest.aliases }),
        text: lines.join("\n"),
    })
}

/// Opens one collection's backup within a cluster backup, and checks that it has the expected digest.
async fn open_collection_backup(root: &Store, name: &str, digest: &str) -> Result<(Store, Manifest), CliError> {
    let store = open_collection_folder(root, name, AccessMode::Reading).await?;
    match manifest::read_root(&store).await? {
        Some(RootManifest::Collection(manifest)) if manifest.collection().name == name && manifest.digest == digest => {
            Ok((store, *manifest))
        }
        _ => Err(CliError::Failed(format!(
            "{} is missing, or belongs to another backup",
            store.location.display_path(MANIFEST)
        ))),
    }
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
async fn check_target(omma: &Omma, name: &str, manifest: &Manifest, resume: bool) -> Result<(), CliError> {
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
    manifest: &Manifest,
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
        let manifest = Manifest {
            format: 1,
            metadata,
            images: 1_000,
            digest: String::new(),
            groups: Vec::new(),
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
        let manifest = Manifest {
            format: manifest::FORMAT_VERSION,
            metadata,
            images: 1,
            digest: String::new(),
            groups: Vec::new(),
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
