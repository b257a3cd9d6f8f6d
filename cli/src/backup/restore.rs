//! Restores a backup into a cluster, with any number of nodes and groups.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use omma_client::Omma;
use omma_client::proto::Collection;
use omma_common::error::Reason;
use omma_common::schema;
use serde_json::{Value, json};

use super::manifest::{self, ClusterManifest, Finished, Manifest};
use super::summary::Summary;
use super::take::open_member;
use super::{fields, send, series};
use crate::commands::Context;
use crate::exit::CliError;
use crate::store::layout::{self, MANIFEST};
use crate::store::{BackupLocation, Purpose, Store};
use crate::text::{count, thousands};

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// Source: the folder of the backup, or s3://BUCKET/PREFIX. The environment variables AWS_… set the credentials,
    /// region and endpoint of a bucket.
    ///
    /// From a backup that was made with --all, all collections and aliases are restored. PLACE/collections/NAME is the
    /// backup of one of them.
    #[arg(long = "from", value_name = "PLACE")]
    from: PathBuf,
    /// Name of the restored collection; that of the backup if left out. If the collection exists, it must be empty and
    /// have the backup's settings.
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    flags: Flags,
}

#[derive(Debug, Clone, Copy, Args)]
struct Flags {
    /// Continue an interrupted restore of the same backup. This undoes changes and deletions that were made in its
    /// collections since.
    #[arg(long)]
    resume: bool,
    /// Do without the models that the cluster lacks. Their fields keep their embeddings, but take neither pictures nor
    /// words.
    #[arg(long)]
    without_models: bool,
}

pub(crate) async fn run(context: &Context, args: RestoreArgs) -> Result<(), CliError> {
    let store = Store::open(
        BackupLocation::parse(&args.from).map_err(CliError::Usage)?,
        Purpose::Reading,
    )
    .await?;
    let Some(finished) = manifest::finished(&store).await? else {
        return Err(no_backup(&store).await);
    };
    let Summary { json, text } = match (finished, args.name) {
        (Finished::Collection(manifest), name) => {
            let name = name.as_ref().unwrap_or(&manifest.collection().name);
            collection(&context.connect().await?, &store, &manifest, name, args.flags).await?
        }
        (Finished::Cluster(whole), None) => all(&context.connect().await?, &store, &whole, args.flags).await?,
        (Finished::Cluster(_), Some(_)) => {
            let place = &store.location;
            let one = store.location.of(&format!("{}NAME", layout::COLLECTIONS));
            let text = format!("{place} is a backup of all collections, and --as names one: use --from {one}");
            return Err(CliError::Usage(text));
        }
    };
    context.output.result(|| json, || text)
}

/// The error for a place without a manifest.
async fn no_backup(store: &Store) -> CliError {
    CliError::Failed(match series::newest_finished(store).await {
        Ok(Some(newest)) => {
            format!(
                "{} has a series of backups: choose one, such as the newest with --from {newest}",
                store.location
            )
        }
        _ => format!(
            "there is no {}: the place is wrong, or the backup was not finished",
            store.location.of(MANIFEST)
        ),
    })
}

/// Restores the backup of one collection under `name`.
async fn collection(
    omma: &Omma,
    store: &Store,
    manifest: &Manifest,
    name: &str,
    flags: Flags,
) -> Result<Summary, CliError> {
    check_target(omma, name, manifest, flags.resume).await?;
    let metadata = fields::with_models(omma, &manifest.metadata, flags.without_models).await?;
    let into = omma.restore_collection(name, metadata).await?;
    fields::tell_of_lost_models(manifest.collection(), &into);
    let expired = send::images(omma, store, manifest, &into).await?;
    let jobs = fields::backfill(omma, name).await?;
    let restored = format!("{} restored into {name:?}", count(manifest.images, "image", "images"));
    let mut text = match expired {
        0 => format!("{restored}."),
        1 => format!("{restored}; 1 of them has expired."),
        _ => format!("{restored}; {} of them have expired.", thousands(expired)),
    };
    for (field, job) in &jobs {
        text += &format!("\n{field} had not seen all of them: job {job} backfills it. See `omma jobs`.");
    }
    let images = manifest.images;
    let job_ids: Vec<_> = jobs.iter().map(|(_, job)| job).collect();
    let json = json!({ "collection": name, "images": images, "expired": expired, "digest": manifest.digest, "job_ids": job_ids });
    Ok(Summary { json, text })
}

/// Restores all collections and then their aliases. Stores nothing if any name is in use, or a model is missing.
async fn all(omma: &Omma, store: &Store, whole: &ClusterManifest, flags: Flags) -> Result<Summary, CliError> {
    for (name, digest) in &whole.collections {
        let (_, manifest) = member(store, name, digest).await?;
        check_target(omma, name, &manifest, flags.resume).await?;
    }
    check_aliases(omma, &whole.aliases).await?;
    for (name, digest) in &whole.collections {
        fields::with_models(
            omma,
            &member(store, name, digest).await?.1.metadata,
            flags.without_models,
        )
        .await?;
    }
    let (mut collections, mut lines): (Vec<Value>, Vec<String>) = Default::default();
    for (name, digest) in &whole.collections {
        let (store, manifest) = member(store, name, digest).await?;
        let Summary { json, text } = collection(omma, &store, &manifest, name, flags).await?;
        collections.push(json);
        lines.push(text);
    }
    // Hours may have passed since the first check.
    check_aliases(omma, &whole.aliases).await?;
    for (alias, collection) in &whole.aliases {
        omma.set_alias(alias, collection).await?;
    }
    lines.push(format!(
        "{} and {} restored.",
        count(collections.len() as u64, "collection", "collections"),
        count(whole.aliases.len() as u64, "alias", "aliases")
    ));
    Ok(Summary {
        json: json!({ "collections": collections, "aliases": whole.aliases }),
        text: lines.join("\n"),
    })
}

/// Opens the backup of one collection in a backup of all.
async fn member(all: &Store, name: &str, digest: &str) -> Result<(Store, Manifest), CliError> {
    let store = open_member(all, name, Purpose::Reading).await?;
    match manifest::finished(&store).await? {
        Some(Finished::Collection(found)) if found.collection().name == name && found.digest == digest => {
            Ok((store, *found))
        }
        _ => Err(CliError::Failed(format!(
            "{} is missing, or of another backup",
            store.location.of(MANIFEST)
        ))),
    }
}

/// Checks that no alias would be taken away from another collection, and that no collection has its name.
async fn check_aliases(omma: &Omma, wanted: &BTreeMap<String, String>) -> Result<(), CliError> {
    let aliases = omma
        .list_aliases()
        .await?
        .into_iter()
        .map(|alias| (alias.name, alias.collection));
    let collections = omma
        .list_collections()
        .await?
        .into_iter()
        .map(|found| (found.name.clone(), found.name));
    for (name, now) in aliases.chain(collections) {
        if let Some(collection) = wanted.get(&name).filter(|collection| **collection != now) {
            return Err(CliError::Failed(format!(
                "{name:?} is an alias of {collection:?} in the backup, but names the collection {now:?} here: free \
                 that name, or restore the collections one by one"
            )));
        }
    }
    Ok(())
}

/// Fails if there is a collection of this name into which the backup may not be restored.
async fn check_target(omma: &Omma, name: &str, manifest: &Manifest, resume: bool) -> Result<(), CliError> {
    match omma.get_collection(name).await {
        Ok(there) => may_fill(name, &there, manifest, resume).map_err(|problem| {
            CliError::Failed(format!(
                "{problem}. With --as, the backup of one collection can get another name"
            ))
        }),
        Err(error) if error.reason() == Some(Reason::CollectionNotFound) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Checks that the collection which `name` leads to can take a backup without a loss of images or settings. Nothing shows
/// whether an interrupted restore created the collection, so the caller has to say it (`resume`).
fn may_fill(name: &str, there: &Collection, manifest: &Manifest, resume: bool) -> Result<(), String> {
    if there.name != name {
        return Err(format!(
            "{name:?} is an alias of the collection {:?}, and a restore does not follow it",
            there.name
        ));
    }
    let differences = schema::differences(there, manifest.collection());
    if !differences.is_empty() {
        return Err(format!(
            "the collection {name:?} exists with other settings: {}",
            differences.join(", ")
        ));
    }
    let images = count(there.image_count(), "image", "images");
    if there.image_count() > manifest.images {
        return Err(format!(
            "the collection {name:?} exists and has {images}, which is more than the backup has"
        ));
    }
    if there.image_count() > 0 && !resume {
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
        let may = |image_count, resume| {
            may_fill(
                "photos",
                &Collection {
                    image_count: Some(image_count),
                    ..empty.clone()
                },
                &manifest,
                resume,
            )
        };
        assert!(may(0, false).is_ok() && may(0, true).is_ok() && may(900, true).is_ok() && may(1_000, true).is_ok());
        for there in [1, 900, 1_000] {
            assert!(may(there, false).unwrap_err().contains("--resume"), "{there}");
        }
        assert!(may(1_001, true).unwrap_err().contains("more than the backup"));
        for resume in [false, true] {
            assert!(
                may_fill("live", &empty, &manifest, resume)
                    .unwrap_err()
                    .contains("is an alias")
            );
            let other = Collection {
                without_thumbnails: true,
                ..empty.clone()
            };
            assert!(
                may_fill("photos", &other, &manifest, resume)
                    .unwrap_err()
                    .contains("without_thumbnails")
            );
        }
    }

    #[test]
    fn embeddings_are_never_restored_into_another_field() {
        let with = |name: &str, space: &str, dimension| {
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
            collection: Some(with("own", "s", 2)),
            subscriptions: Vec::new(),
        };
        let manifest = Manifest {
            format: manifest::FORMAT,
            metadata,
            images: 1,
            digest: String::new(),
            groups: Vec::new(),
        };
        assert_eq!(may_fill("photos", &with("own", "s", 2), &manifest, true), Ok(()));
        for other in [with("other", "s", 2), with("own", "t", 2), with("own", "s", 3)] {
            assert!(
                may_fill("photos", &other, &manifest, true)
                    .unwrap_err()
                    .contains("its schema"),
                "{other:?}"
            );
        }
    }
}
