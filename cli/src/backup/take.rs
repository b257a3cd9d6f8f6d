//! Takes a backup of one collection, or of all collections and aliases.

use futures::future::try_join_all;
use omma_client::Omma;
use omma_client::proto::{BeginBackupResponse, Collection};

use super::layout::{self, MANIFEST};
use super::manifest::{self, ClusterManifest, FORMAT, Finished, GroupManifest, Manifest};
use super::part::{self, SetDigest};
use super::read::Source;
use super::settings::Settings;
use super::store::{Purpose, Store};
use crate::exit::CliError;
use crate::output::note;
use crate::progress;
use crate::text::count;

/// Backs up the collection whose snapshots have `begun`. Keeps the groups that an interrupted run has finished.
pub(super) async fn collection(omma: &Omma, store: &Store, begun: BeginBackupResponse) -> Result<Manifest, CliError> {
    let BeginBackupResponse { collection, map_epoch, group_backups, cluster_id } = begun;
    let collection = collection.unwrap_or_default();
    let bar = progress::bar(group_backups.iter().map(|group| group.image_count).sum(), "backup");
    bar.set_message(collection.name.clone());
    let source = &Source { omma, store, cluster_id: &cluster_id, collection: &collection, map_epoch, bar: &bar };
    let mut tasks = Vec::new();
    for snapshot in group_backups {
        let kept = source.kept(snapshot.group_id).await?;
        if let Some(kept) = &kept {
            note(format!("group {}: {} are there already", kept.group_id, count(kept.images, "image", "images")));
            bar.inc(snapshot.image_count);
        }
        tasks.push(async move {
            match kept {
                Some(kept) => Ok(kept),
                None => source.group(snapshot).await,
            }
        });
    }
    let groups: Vec<GroupManifest> = try_join_all(tasks).await?;
    bar.finish_and_clear();

    let mut digest = SetDigest::default();
    groups.iter().for_each(|group| digest.join(&group.digest));
    let whole = Manifest {
        format: FORMAT,
        settings: Settings::of(&collection),
        collection: collection.name,
        images: groups.iter().map(|group| group.images).sum(),
        digest: digest.to_hex(),
        groups,
    };
    // Somebody may have deleted or overwritten parts meanwhile, and --keep relies on a backup that has a manifest.
    for part in whole.parts() {
        part::check_size(store, part).await?;
    }
    manifest::write(store, MANIFEST, &whole).await?;
    Ok(whole)
}

/// Checks that snapshots are of `collection`, and not of another one that has its name by now.
pub(super) fn check_same(
    begun: &BeginBackupResponse,
    cluster_id: &str,
    collection: &Collection,
) -> Result<(), CliError> {
    if begun.cluster_id == cluster_id && begun.collection.as_ref().is_some_and(|now| now.uid == collection.uid) {
        return Ok(());
    }
    Err(CliError::Failed(format!("{:?} is no longer the collection that the backup began with", collection.name)))
}

/// Backs up the collections and aliases that exist now, one collection after another. Keeps the collections that an
/// interrupted run has finished.
pub(super) async fn all(
    omma: &Omma,
    store: &Store,
    cluster_id: &str,
) -> Result<(ClusterManifest, Vec<Manifest>), CliError> {
    let aliases = omma.list_aliases().await?.into_iter().map(|alias| (alias.name, alias.collection)).collect();
    let mut taken = Vec::new();
    for listed in omma.list_collections().await? {
        match member(omma, store, cluster_id, &listed).await {
            Ok(manifest) => taken.push(manifest),
            Err(_) if is_deleted(omma, &listed).await => {
                note(format!(
                    "The collection {:?} is left out, because it was deleted during the backup.",
                    listed.name
                ));
            }
            Err(error) => return Err(error),
        }
    }
    let collections = taken.iter().map(|taken| (taken.collection.clone(), taken.digest.clone())).collect();
    let whole = ClusterManifest { format: FORMAT, collections, aliases };
    // Such an alias was switched, perhaps to a new collection. The backup would have neither the old images nor the new.
    if let Some((alias, name)) = whole.aliases.iter().find(|(_, name)| !whole.collections.contains_key(*name)) {
        let text = format!("{name:?}, which had the alias {alias:?}, was deleted meanwhile: run the backup again");
        return Err(CliError::Failed(text));
    }
    manifest::write(store, MANIFEST, &whole).await?;
    Ok((whole, taken))
}

/// Backs up one collection into its folder in a backup of all.
async fn member(omma: &Omma, all: &Store, cluster_id: &str, listed: &Collection) -> Result<Manifest, CliError> {
    let store = open_member(all, &listed.name, Purpose::Writing).await?;
    let found = match manifest::finished(&store).await? {
        None => None,
        Some(Finished::Collection(found)) if found.groups.iter().all(|g| g.is_of(cluster_id, listed.uid)) => {
            Some(found)
        }
        Some(_) => {
            let text = format!("{} has a backup of another collection: choose another destination", store.location);
            return Err(CliError::Failed(text));
        }
    };
    if let Some(found) = found
        && is_intact(&store, &found).await?
    {
        note(format!("{}: {} are there already", listed.name, count(found.images, "image", "images")));
        return Ok(found);
    }
    let begun = omma.begin_backup(&listed.name, &[]).await?;
    check_same(&begun, cluster_id, listed)?;
    collection(omma, &store, begun).await
}

/// Opens the folder of one collection in a backup of all.
pub(super) async fn open_member(all: &Store, name: &str, purpose: Purpose) -> Result<Store, CliError> {
    let invalid = || CliError::Failed(format!("{name:?} is not the name of a collection"));
    let folder = layout::collection_folder(name).ok_or_else(invalid)?;
    Ok(Store::open(all.location.join(&folder), purpose).await?)
}

async fn is_intact(store: &Store, manifest: &Manifest) -> Result<bool, CliError> {
    for part in manifest.parts() {
        match part::load(store, part).await {
            Err(CliError::Failed(_)) => return Ok(false),
            loaded => drop(loaded?),
        }
    }
    Ok(true)
}

/// Whether the cluster says that it no longer has the collection.
async fn is_deleted(omma: &Omma, collection: &Collection) -> bool {
    omma.list_collections().await.is_ok_and(|all| all.iter().all(|other| other.uid != collection.uid))
}
