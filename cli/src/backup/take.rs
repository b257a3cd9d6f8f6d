//! Takes a backup of one collection, or of all collections and aliases.

use std::time::Duration;

use futures::future::try_join_all;
use omma_client::proto::{BeginBackupResponse, Collection};
use omma_client::{ClientError, Omma};
use omma_common::error::Reason;
use tokio::time::{Instant, sleep};

use super::manifest::{self, ClusterManifest, FORMAT, Finished, GroupManifest, Manifest, collection_of};
use super::part::{self, SetDigest};
use super::read::{Source, check_same};
use crate::exit::CliError;
use crate::output::note;
use crate::progress;
use crate::store::layout::{self, MANIFEST};
use crate::store::{Purpose, Store};
use crate::text::count;

/// How long a backup waits for slots that move, and the pause between its tries.
const WAIT_FOR_MOVES: Duration = Duration::from_secs(3600);
const PAUSE: Duration = Duration::from_secs(1);

/// Takes the snapshots of a collection, and gives its projections their weights: they may be dropped before the backup ends.
pub(super) async fn begin(omma: &Omma, name: &str) -> Result<BeginBackupResponse, CliError> {
    let mut begun = after_moves(WAIT_FOR_MOVES, async || omma.begin_backup(name, &[]).await).await?;
    for Collection { name, fields, .. } in begun.metadata.iter_mut().flat_map(|metadata| &mut metadata.collection) {
        for field in fields {
            let Some(projection) = &mut field.projection else {
                continue;
            };
            let read = omma.get_projection(name, &field.name).await?;
            if read.digest != projection.digest {
                return Err(CliError::Failed(format!(
                    "the field {} has changed just now: run the backup again",
                    field.name
                )));
            }
            projection.weights = read.weights;
        }
    }
    Ok(begun)
}

/// Repeats a call while it is refused because slots move, for at most `patience`.
async fn after_moves<T>(patience: Duration, call: impl AsyncFn() -> Result<T, ClientError>) -> Result<T, ClientError> {
    let begun = Instant::now();
    let mut has_told = false;
    loop {
        match call().await {
            Err(error) if error.reason() == Some(Reason::SlotsMoved) && begun.elapsed() < patience => {}
            result => return result,
        }
        if !std::mem::replace(&mut has_told, true) {
            note("omma: waiting up to an hour for slots that move between shard groups; see `omma cluster moves`");
        }
        sleep(PAUSE).await;
    }
}

/// Backs up the collection whose snapshots have `begun`. Keeps the groups that an interrupted run has finished.
pub(super) async fn collection(omma: &Omma, store: &Store, begun: BeginBackupResponse) -> Result<Manifest, CliError> {
    let BeginBackupResponse {
        metadata,
        map_epoch,
        group_backups,
        cluster_id,
    } = begun;
    let collection = collection_of(metadata.as_ref()).clone();
    let bar = progress::bar(group_backups.iter().map(|group| group.image_count).sum(), "backup");
    bar.set_message(collection.name.clone());
    let source = &Source {
        omma,
        store,
        cluster_id: &cluster_id,
        collection: &collection,
        map_epoch,
        bar: &bar,
    };
    let mut tasks = Vec::new();
    for snapshot in group_backups {
        let kept = source.kept(snapshot.group_id).await?;
        if let Some(kept) = &kept {
            note(format!(
                "group {}: {} are there already",
                kept.group_id,
                count(kept.images, "image", "images")
            ));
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
        metadata: metadata.unwrap_or_default(),
        images: groups.iter().map(|group| group.images).sum(),
        digest: digest.to_hex(),
        groups,
    };
    // Somebody may have deleted or overwritten parts meanwhile, and --keep relies on a backup that has a manifest.
    for part in whole.parts() {
        part::check_size(store, part).await?;
    }
    manifest::finish(store, &whole).await?;
    Ok(whole)
}

/// Backs up the collections and aliases that exist now, one collection after another. Keeps the collections that an
/// interrupted run has finished.
pub(super) async fn all(
    omma: &Omma,
    store: &Store,
    cluster_id: &str,
) -> Result<(ClusterManifest, Vec<Manifest>), CliError> {
    let aliases = omma
        .list_aliases()
        .await?
        .into_iter()
        .map(|alias| (alias.name, alias.collection))
        .collect();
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
    let collections = taken
        .iter()
        .map(|taken| (taken.collection().name.clone(), taken.digest.clone()))
        .collect();
    let whole = ClusterManifest {
        format: FORMAT,
        collections,
        aliases,
    };
    // Such an alias was switched, perhaps to a new collection. The backup would have neither the old images nor the new.
    if let Some((alias, name)) = whole
        .aliases
        .iter()
        .find(|(_, name)| !whole.collections.contains_key(*name))
    {
        let text = format!("{name:?}, which had the alias {alias:?}, was deleted meanwhile: run the backup again");
        return Err(CliError::Failed(text));
    }
    manifest::finish(store, &whole).await?;
    Ok((whole, taken))
}

/// Backs up one collection into its folder in a backup of all.
async fn member(omma: &Omma, all: &Store, cluster_id: &str, listed: &Collection) -> Result<Manifest, CliError> {
    let store = open_member(all, &listed.name, Purpose::Writing).await?;
    let found = match manifest::finished(&store).await? {
        None => None,
        Some(Finished::Collection(found)) if found.groups.iter().all(|g| g.is_of(cluster_id, listed.uid)) => {
            Some(*found)
        }
        // It may be the last copy of a collection that was deleted by mistake.
        Some(_) => {
            return Err(CliError::Failed(format!(
                "{} has a backup of another collection, which may have had this name before: move that backup away, \
                 or choose another destination",
                store.location
            )));
        }
    };
    if let Some(found) = &found
        && is_intact(&store, found).await?
    {
        note(format!(
            "{}: {} are there already",
            listed.name,
            count(found.images, "image", "images")
        ));
        return Ok(found.clone());
    }
    let begun = begin(omma, &listed.name).await?;
    check_same(&begun, cluster_id, listed)?;
    if found.is_some() {
        store.delete(MANIFEST).await?;
    }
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
    omma.list_collections()
        .await
        .is_ok_and(|all| all.iter().all(|other| other.uid != collection.uid))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use omma_common::error::ApiError;

    use super::*;

    #[tokio::test]
    async fn a_backup_waits_for_moves_but_not_for_ever() {
        for (reason, patience, begins) in [
            (Reason::SlotsMoved, WAIT_FOR_MOVES, true),
            (Reason::SlotsMoved, Duration::ZERO, false),
            (Reason::DiskFull, WAIT_FOR_MOVES, false),
        ] {
            let rejection = Cell::new(Some(ClientError::from(ApiError::new(reason, "not now").to_status())));
            let result = after_moves(patience, async || rejection.take().map_or(Ok(()), Err)).await;
            assert_eq!(result.is_ok(), begins, "{reason:?} within {patience:?}");
        }
    }
}
