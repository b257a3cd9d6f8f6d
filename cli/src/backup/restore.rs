//! Restores a backup into a cluster, with any number of nodes and groups.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use omma_client::Omma;
use omma_client::proto::Collection;
use omma_common::error::Reason;
use serde_json::{Value, json};

use super::manifest::{self, ClusterManifest, Finished, Manifest};
use super::summary::Summary;
use super::take::open_member;
use super::{send, series, vectors};
use crate::commands::Context;
use crate::exit::CliError;
use crate::store::BackupLocation;
use crate::store::layout::{self, MANIFEST};
use crate::store::{Purpose, Store};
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
    /// Do without the models that the cluster lacks. Their vectors keep their embeddings, but take neither pictures nor
    /// words.
    #[arg(long)]
    without_models: bool,
}

pub(crate) async fn run(context: &Context, args: RestoreArgs) -> Result<(), CliError> {
    let store = Store::open(BackupLocation::parse(&args.from).map_err(CliError::Usage)?, Purpose::Reading).await?;
    let Some(finished) = manifest::finished(&store).await? else { return Err(no_backup(&store).await) };
    let Summary { json, text } = match (finished, args.name) {
        (Finished::Collection(manifest), name) => {
            let name = name.as_ref().unwrap_or(&manifest.collection);
            collection(&context.connect().await?, &store, &manifest, name, args.flags).await?
        }
        (Finished::Cluster(whole), None) => all(&context.connect().await?, &store, &whole, args.flags).await?,
        (Finished::Cluster(_), Some(_)) => {
            let (place, one) = (&store.location, store.location.of(&format!("{}NAME", layout::COLLECTIONS)));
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
            format!("{} has a series of backups: choose one, such as the newest with --from {newest}", store.location)
        }
        _ => format!("there is no {}: the place is wrong, or the backup was not finished", store.location.of(MANIFEST)),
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
    let settings = &manifest.settings;
    let into = match existing(omma, name, manifest, flags.resume).await? {
        Some(collection) => collection,
        None => {
            vectors::create(omma, name, settings, vectors::prepare(omma, settings, flags.without_models).await?).await?
        }
    };
    vectors::adjust(omma, &into, settings).await?;
    let expired = send::images(omma, store, manifest, &into).await?;
    let jobs = vectors::fill(omma, name).await?;
    let restored = format!("{} restored into {name:?}", count(manifest.images, "image", "images"));
    let mut text = match expired {
        0 => format!("{restored}."),
        1 => format!("{restored}; 1 of them has expired."),
        _ => format!("{restored}; {} of them have expired.", thousands(expired)),
    };
    for (vector, job) in &jobs {
        text += &format!("\n{vector} had not seen all of them: job {job} fills it. See `omma jobs`.");
    }
    let (images, job_ids): (_, Vec<_>) = (manifest.images, jobs.iter().map(|(_, job)| job).collect());
    let json = json!({ "collection": name, "images": images, "expired": expired, "digest": manifest.digest, "job_ids": job_ids });
    Ok(Summary { json, text })
}

/// Restores all collections and then their aliases. Stores nothing if any name is in use, or a model is missing.
async fn all(omma: &Omma, store: &Store, whole: &ClusterManifest, flags: Flags) -> Result<Summary, CliError> {
    let mut to_create = Vec::new();
    for (name, digest) in &whole.collections {
        let (_, manifest) = member(store, name, digest).await?;
        if existing(omma, name, &manifest, flags.resume).await?.is_none() {
            to_create.push(manifest.settings);
        }
    }
    check_aliases(omma, &whole.aliases).await?;
    for settings in &to_create {
        vectors::prepare(omma, settings, flags.without_models).await?;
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
    Ok(Summary { json: json!({ "collections": collections, "aliases": whole.aliases }), text: lines.join("\n") })
}

/// Opens the backup of one collection in a backup of all.
async fn member(all: &Store, name: &str, digest: &str) -> Result<(Store, Manifest), CliError> {
    let store = open_member(all, name, Purpose::Reading).await?;
    match manifest::finished(&store).await? {
        Some(Finished::Collection(found)) if found.collection == name && found.digest == digest => Ok((store, found)),
        _ => Err(CliError::Failed(format!("{} is missing, or of another backup", store.location.of(MANIFEST)))),
    }
}

/// Checks that no alias would be taken away from another collection, and that no collection has its name.
async fn check_aliases(omma: &Omma, wanted: &BTreeMap<String, String>) -> Result<(), CliError> {
    let aliases = omma.list_aliases().await?.into_iter().map(|alias| (alias.name, alias.collection));
    let collections = omma.list_collections().await?.into_iter().map(|found| (found.name.clone(), found.name));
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

/// The collection of this name, if there is one. Fails if the backup may not be restored into it.
async fn existing(omma: &Omma, name: &str, manifest: &Manifest, resume: bool) -> Result<Option<Collection>, CliError> {
    match omma.get_collection(name).await {
        Ok(there) => may_fill(name, &there, manifest, resume).map(|()| Some(there)).map_err(|problem| {
            CliError::Failed(format!("{problem}. With --as, the backup of one collection can get another name"))
        }),
        Err(error) if error.reason() == Some(Reason::CollectionNotFound) => Ok(None),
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
    let differences = manifest.settings.differences(there);
    if !differences.is_empty() {
        return Err(format!("the collection {name:?} exists with other settings: {}", differences.join(", ")));
    }
    let images = count(there.image_count(), "image", "images");
    if there.image_count() > manifest.images {
        return Err(format!("the collection {name:?} exists and has {images}, which is more than the backup has"));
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
    use super::super::settings::Settings;
    use super::*;

    #[test]
    fn restore_needs_an_empty_collection_or_resume() {
        let empty = Collection { name: "photos".into(), ..Collection::default() };
        let (collection, settings, digest) = (empty.name.clone(), Settings::of(&empty), String::new());
        let manifest = Manifest { format: 1, collection, settings, images: 1_000, digest, groups: Vec::new() };
        let may = |image_count, resume| {
            may_fill("photos", &Collection { image_count: Some(image_count), ..empty.clone() }, &manifest, resume)
        };
        assert!(may(0, false).is_ok() && may(0, true).is_ok() && may(900, true).is_ok() && may(1_000, true).is_ok());
        for there in [1, 900, 1_000] {
            assert!(may(there, false).unwrap_err().contains("--resume"), "{there}");
        }
        assert!(may(1_001, true).unwrap_err().contains("more than the backup"));
        for resume in [false, true] {
            assert!(may_fill("live", &empty, &manifest, resume).unwrap_err().contains("is an alias"));
            let other = Collection { without_thumbnails: true, ..empty.clone() };
            assert!(may_fill("photos", &other, &manifest, resume).unwrap_err().contains("without_thumbnails"));
        }
    }
}
