//! Takes a backup of one collection, or of all collections and aliases.
//!
//! Each shard group is read from a snapshot. Its images are written to data files called parts, which a manifest lists.
//! A backup cannot start while slots (hash partitions of the image IDs) are moving between shard groups.

use std::time::Duration;

use futures::future::try_join_all;
use omma_client::proto::{BeginBackupResponse, Collection};
use omma_client::{ClientError, Omma};
use omma_common::error::Reason;
use tokio::time::{Instant, sleep};

use super::manifest::{
    self, ClusterManifest, FORMAT_VERSION, GroupManifest, Manifest, RootManifest, collection_or_empty,
};
use super::part::{self, ImageSetDigest};
use super::read::{GroupCopier, check_same_collection};
use crate::exit::CliError;
use crate::output::print_note;
use crate::progress;
use crate::store::layout::{self, MANIFEST};
use crate::store::{AccessMode, Store};
use crate::text::format_count;

/// The maximum time that a backup waits for slot moves to finish.
const SLOT_MOVE_TIMEOUT: Duration = Duration::from_secs(3600);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Takes a snapshot of each shard group of the collection `name`.
///
/// The response includes the definitions of the collection's fields (its per-image values, such as embeddings). Some
/// fields are computed with a weight matrix, such as a learned projection, which must be downloaded separately. The
/// weights are downloaded here instead of at the end, because a field could be dropped while the backup runs.
pub(super) async fn take_snapshots(omma: &Omma, name: &str) -> Result<BeginBackupResponse, CliError> {
    // The empty list of group IDs selects all shard groups.
    let mut snapshots = retry_while_slots_move(SLOT_MOVE_TIMEOUT, async || omma.begin_backup(name, &[]).await).await?;
    if let Some(metadata) = &mut snapshots.metadata
        && let Some(Collection { name, fields, .. }) = &mut metadata.collection
    {
        for field in fields {
            let field_name = field.name.clone();
            let Some(weights) = field.weights_mut() else {
                continue;
            };
            let current_weights = omma.get_field_weights(name, &field_name).await?;
            if current_weights.digest != weights.digest {
                return Err(CliError::Failed(format!(
                    "the field {} has changed just now: run the backup again",
                    field.name
                )));
            }
            weights.data = current_weights.data;
        }
    }
    Ok(snapshots)
}

/// Retries `request` while it is rejected because slots are moving, for at most `timeout`.
async fn retry_while_slots_move<T>(
    timeout: Duration,
    request: impl AsyncFn() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let start = Instant::now();
    let mut has_warned = false;
    loop {
        match request().await {
            Err(error) if error.reason() == Some(Reason::SlotsMoved) && start.elapsed() < timeout => {}
            result => return result,
        }
        if !has_warned {
            has_warned = true;
            print_note("omma: waiting up to an hour for slots to move between shard groups; see `omma cluster moves`");
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Backs up a collection from its `snapshots`. Reuses the shard groups that an interrupted run has completed.
pub(super) async fn back_up_collection(
    omma: &Omma,
    store: &Store,
    snapshots: BeginBackupResponse,
) -> Result<Manifest, CliError> {
    let BeginBackupResponse {
        metadata,
        map_epoch,
        group_backups,
        cluster_id,
    } = snapshots;
    let collection = collection_or_empty(metadata.as_ref()).clone();
    let bar = progress::bar(group_backups.iter().map(|group| group.image_count).sum(), "backup");
    bar.set_message(collection.name.clone());

    let copier = &GroupCopier {
        omma,
        store,
        cluster_id: &cluster_id,
        collection: &collection,
        map_epoch,
        bar: &bar,
    };
    let mut tasks = Vec::new();
    for snapshot in group_backups {
        let prior_manifest = copier.find_completed_group(snapshot.group_id).await?;
        if let Some(prior_manifest) = &prior_manifest {
            print_note(format!(
                "group {}: {} already backed up",
                prior_manifest.group_id,
                format_count(prior_manifest.images, "image", "images")
            ));
            bar.inc(snapshot.image_count);
        }
        tasks.push(async move {
            match prior_manifest {
                Some(prior_manifest) => Ok(prior_manifest),
                None => copier.back_up_group(snapshot).await,
            }
        });
    }
    let groups: Vec<GroupManifest> = try_join_all(tasks).await?;
    bar.finish_and_clear();

    let mut digest = ImageSetDigest::default();
    for group in &groups {
        digest.merge(&group.digest);
    }

    let root_manifest = Manifest {
        format: FORMAT_VERSION,
        metadata: metadata.unwrap_or_default(),
        images: groups.iter().map(|group| group.images).sum(),
        digest: digest.to_hex(),
        groups,
    };

    // When --keep deletes old backups, it assumes that every backup with a manifest is complete. Before writing the
    // manifest, check that no part was deleted or overwritten while the backup ran.
    for part in root_manifest.parts() {
        part::check_size(store, part).await?;
    }
    manifest::finish_backup(store, &root_manifest).await?;
    Ok(root_manifest)
}

/// Backs up all collections, one at a time, and all aliases. Reuses the collections that an interrupted run has
/// completed.
pub(super) async fn back_up_all(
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
    let mut manifests = Vec::new();
    for collection in omma.list_collections().await? {
        match back_up_into_subfolder(omma, store, cluster_id, &collection).await {
            Ok(manifest) => manifests.push(manifest),
            Err(_) if is_deleted(omma, &collection).await => {
                print_note(format!(
                    "The collection {:?} is skipped, because it was deleted during the backup.",
                    collection.name
                ));
            }
            Err(error) => return Err(error),
        }
    }

    let collections = manifests
        .iter()
        .map(|manifest| (manifest.collection().name.clone(), manifest.digest.clone()))
        .collect();
    let root_manifest = ClusterManifest {
        format: FORMAT_VERSION,
        collections,
        aliases,
    };

    // Fail if an alias points to a collection that was skipped because it had been deleted. The user may have switched
    // that alias to a newly created collection, and the backup would then contain neither the old nor the new data.
    if let Some((alias, name)) = root_manifest
        .aliases
        .iter()
        .find(|(_, name)| !root_manifest.collections.contains_key(*name))
    {
        let text = format!("{name:?}, which had the alias {alias:?}, was deleted meanwhile: run the backup again");
        return Err(CliError::Failed(text));
    }
    manifest::finish_backup(store, &root_manifest).await?;
    Ok((root_manifest, manifests))
}

/// Backs up one collection into its folder within a cluster backup.
async fn back_up_into_subfolder(
    omma: &Omma,
    root: &Store,
    cluster_id: &str,
    collection: &Collection,
) -> Result<Manifest, CliError> {
    let store = open_collection_folder(root, &collection.name, AccessMode::Writing).await?;
    let prior_manifest = match manifest::read_root(&store).await? {
        None => None,
        Some(RootManifest::Collection(prior_manifest))
            if prior_manifest
                .groups
                .iter()
                .all(|group| group.belongs_to(cluster_id, collection.uid)) =>
        {
            Some(*prior_manifest)
        }
        // Never overwrite another collection's backup: it may be the last copy of data that was deleted by mistake.
        Some(_) => {
            return Err(CliError::Failed(format!(
                "{} has a backup of another collection, which may have had this name before: move that backup away, \
                 or choose another destination",
                store.location
            )));
        }
    };
    if let Some(prior_manifest) = &prior_manifest
        && is_intact(&store, prior_manifest).await?
    {
        print_note(format!(
            "{}: {} already backed up",
            collection.name,
            format_count(prior_manifest.images, "image", "images")
        ));
        return Ok(prior_manifest.clone());
    }

    let snapshots = take_snapshots(omma, &collection.name).await?;
    check_same_collection(&snapshots, cluster_id, collection)?;
    // If an earlier backup exists here, it is damaged. Delete its manifest, because `finish_backup` never replaces one.
    if prior_manifest.is_some() {
        store.delete(MANIFEST).await?;
    }
    back_up_collection(omma, &store, snapshots).await
}

/// Opens one collection's folder within a cluster backup.
pub(super) async fn open_collection_folder(root: &Store, name: &str, mode: AccessMode) -> Result<Store, CliError> {
    let invalid_name_error = || CliError::Failed(format!("{name:?} is not the name of a collection"));
    let folder = layout::collection_folder(name).ok_or_else(invalid_name_error)?;
    Ok(Store::open(root.location.join(&folder), mode).await?)
}

/// Returns whether all parts in `manifest` exist and have the right checksum.
async fn is_intact(store: &Store, manifest: &Manifest) -> Result<bool, CliError> {
    for part in manifest.parts() {
        match part::load_and_verify(store, part).await {
            Ok(_) => {}
            // The part is missing, damaged or unreadable.
            Err(CliError::Failed(_)) => return Ok(false),
            Err(error) => return Err(error),
        }
    }
    Ok(true)
}

/// Returns whether the cluster confirms that the collection no longer exists.
async fn is_deleted(omma: &Omma, collection: &Collection) -> bool {
    omma.list_collections()
        .await
        .is_ok_and(|collections| collections.iter().all(|other| other.uid != collection.uid))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use omma_common::error::ApiError;

    use super::*;

    #[tokio::test]
    async fn backup_waits_for_slot_moves_until_the_timeout() {
        for (reason, timeout, should_succeed) in [
            (Reason::SlotsMoved, SLOT_MOVE_TIMEOUT, true),
            (Reason::SlotsMoved, Duration::ZERO, false),
            (Reason::DiskFull, SLOT_MOVE_TIMEOUT, false),
        ] {
            let rejection = Cell::new(Some(ClientError::from(ApiError::new(reason, "not now").to_status())));
            let result = retry_while_slots_move(timeout, async || rejection.take().map_or(Ok(()), Err)).await;
            assert_eq!(result.is_ok(), should_succeed, "{reason:?} within {timeout:?}");
        }
    }
}
