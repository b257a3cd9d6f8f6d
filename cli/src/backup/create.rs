//! Takes a backup of one collection, or of all collections and aliases.
//!
//! Each shard group is read from a snapshot. Images that the repository lacks are written to new packs.
//! A backup cannot start while slots (hash partitions of the image IDs) are moving between shard groups.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::try_join_all;
use omma_cli_common::store::Store;
use omma_client::proto::{BeginBackupResponse, Collection};
use omma_client::{ClientError, Omma};
use omma_common::backup::check_not_restoring;
use omma_common::error::Reason;
use omma_common::ids::check_collection_name;
use omma_terminal::exit::CliError;
use omma_terminal::output::print_note;
use omma_terminal::progress;
use tokio::time::{Instant, sleep};

use super::index::{PackIndex, Reuse};
use super::layout::{BackupId, collection_folder};
use super::locks::{self, Lock};
use super::manifest::{self, BackupManifest, CollectionManifest, FORMAT_VERSION, Origin, collection_or_empty};
use super::pack::{ImageSetDigest, PackChecker};
use super::packer::{self, Packer};
use super::read::{self, GroupCopier};

/// The maximum time that a backup waits for slot moves to finish.
const SLOT_MOVE_TIMEOUT: Duration = Duration::from_secs(3600);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of attempts to read one collection, each with new snapshots.
const MAX_ATTEMPTS: usize = 10;
/// Nodes drop a snapshot that is not read for two minutes.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(45);

/// Takes a snapshot of each shard group of the collection `name`.
///
/// The response includes the definitions of the collection's fields (its per-image values, such as embeddings). Some
/// fields are computed with a weight matrix, such as a learned projection, which must be downloaded separately. The
/// weights are downloaded here instead of at the end, because a field could be dropped while the backup runs.
async fn take_snapshots(omma: &Omma, name: &str) -> Result<BeginBackupResponse, CliError> {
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

/// Returns whether a read has failed because its snapshot is gone: it has expired, its node has failed, its replica has
/// been moved or removed, or its collection has been deleted.
fn is_snapshot_lost(error: &ClientError) -> bool {
    matches!(
        error.reason(),
        Some(
            Reason::BackupExpired
                | Reason::NodeUnreachable
                | Reason::ShuttingDown
                | Reason::GroupUnavailable
                | Reason::SlotsMoved
                | Reason::CollectionNotFound
        )
    )
}

/// Checks that the snapshots belong to `collection`, and not to a new collection with the same name.
fn check_same_collection(
    snapshots: &BeginBackupResponse,
    cluster_id: &str,
    collection: &Collection,
) -> Result<(), CliError> {
    if snapshots.cluster_id == cluster_id && collection_or_empty(snapshots.metadata.as_ref()).uid == collection.uid {
        return Ok(());
    }
    Err(CliError::Failed(format!(
        "{:?} is no longer the collection that the backup began with",
        collection.name
    )))
}

/// A backup that is being written.
pub(super) struct NewBackup<'a> {
    pub(super) omma: &'a Omma,
    pub(super) store: &'a Store,
    pub(super) lock: &'a Lock<'a>,
    pub(super) checker: &'a PackChecker,
    pub(super) id: &'a BackupId,
    /// Whether to store all images again, instead of reusing existing packs.
    pub(super) is_full: bool,
}

/// The manifests that a backup has written.
pub(super) struct FinishedBackup {
    pub(super) manifest: BackupManifest,
    pub(super) collections: Vec<CollectionManifest>,
}

impl NewBackup<'_> {
    /// Backs up the collection with this name or alias.
    pub(super) async fn back_up_one(&self, name: &str) -> Result<FinishedBackup, CliError> {
        let snapshots = take_snapshots(self.omma, name).await?;
        let manifest = self.copy_collection(snapshots).await?;
        let origin = Origin {
            cluster_id: manifest.cluster_id.clone(),
            collection_uid: Some(manifest.collection().uid),
        };
        self.finish(origin, vec![manifest], BTreeMap::new()).await
    }

    /// Backs up all collections, one at a time, and all aliases.
    pub(super) async fn back_up_all(&self) -> Result<FinishedBackup, CliError> {
        // Reading the cluster status fails if the API key is limited to some collections. This is intended: a backup
        // with such a key would silently omit the other collections.
        let cluster_id = self.omma.status().await?.cluster_id;
        let aliases = self.omma.list_aliases().await?;

        let collections = self.omma.list_collections().await?;
        // The cluster rejects the backup of a partly restored collection. Find that out before copying the others.
        for collection in &collections {
            check_not_restoring(collection).map_err(|error| CliError::Failed(error.message))?;
        }

        let mut manifests = Vec::new();
        for collection in collections {
            let copy = async {
                let snapshots = take_snapshots(self.omma, &collection.name).await?;
                check_same_collection(&snapshots, &cluster_id, &collection)?;
                self.copy_collection(snapshots).await
            };
            match copy.await {
                Ok(manifest) => manifests.push(manifest),
                Err(_) if is_deleted(self.omma, &collection).await => print_note(format!(
                    "The collection {:?} is skipped, because it was deleted during the backup.",
                    collection.name
                )),
                Err(error) => return Err(error),
            }
        }

        // Fail if an alias points to a collection that was skipped. The user may have switched that alias to a newly
        // created collection, and the backup would then contain neither the old nor the new data.
        let is_saved = |name: &str| manifests.iter().any(|manifest| manifest.collection().name == name);
        if let Some(alias) = aliases.iter().find(|alias| !is_saved(&alias.collection)) {
            return Err(CliError::Failed(format!(
                "{:?}, which had the alias {:?}, was deleted meanwhile: run the backup again",
                alias.collection, alias.name
            )));
        }
        let aliases = aliases
            .into_iter()
            .map(|alias| (alias.name, alias.collection))
            .collect();
        let origin = Origin {
            cluster_id,
            collection_uid: None,
        };
        self.finish(origin, manifests, aliases).await
    }

    async fn load_index(&self, snapshots: &BeginBackupResponse, name: &str) -> Result<PackIndex, CliError> {
        let reuse = if self.is_full {
            Reuse::OwnPacks
        } else {
            Reuse::EarlierBackups
        };
        let load = PackIndex::load(self.store, self.checker, self.id, &snapshots.cluster_id, name, reuse);
        locks::with_heartbeat(load, KEEP_ALIVE_INTERVAL, async || {
            read::keep_alive(self.omma, snapshots).await
        })
        .await
    }

    /// Writes the packs and the manifest of one collection.
    ///
    /// If a snapshot is lost, all snapshots are taken again, because images may have moved between groups. The packs of
    /// the failed attempt are reused.
    async fn copy_collection(&self, mut snapshots: BeginBackupResponse) -> Result<CollectionManifest, CliError> {
        let cluster_id = snapshots.cluster_id.clone();
        let collection = collection_or_empty(snapshots.metadata.as_ref()).clone();
        for _ in 1..MAX_ATTEMPTS {
            match self.copy_snapshots(snapshots).await {
                Err(CliError::Client(error)) if is_snapshot_lost(&error) => {
                    print_note(format!("omma: taking new snapshots of {:?}: {error}", collection.name));
                }
                result => return result,
            }
            snapshots = take_snapshots(self.omma, &collection.name).await?;
            check_same_collection(&snapshots, &cluster_id, &collection)?;
        }
        self.copy_snapshots(snapshots).await
    }

    /// Makes one attempt to write the packs and the manifest of a collection.
    async fn copy_snapshots(&self, snapshots: BeginBackupResponse) -> Result<CollectionManifest, CliError> {
        let collection = collection_or_empty(snapshots.metadata.as_ref()).clone();
        let name = &collection.name;
        check_collection_name(name).map_err(|problem| CliError::Failed(format!("the name {name:?} {problem}")))?;
        let image_count = snapshots.group_backups.iter().map(|group| group.image_count).sum();
        let bar = progress::bar(image_count, "backup").with_message(name.clone());

        let index = self.load_index(&snapshots, name).await?;
        let packer = Packer::new(self.store, self.id, name, index.packs.clone());
        let copier = GroupCopier {
            omma: self.omma,
            index: &index,
            packer: &packer,
            collection: &collection,
            bar: &bar,
        };
        // A lost snapshot does not interrupt the other groups. Their packs are reused, and unfinished snapshots would
        // count against their nodes' limits for two minutes.
        let copy_group = async |snapshot| match copier.copy_snapshot(snapshot).await {
            Ok(group) => Ok(Ok(group)),
            Err(CliError::Client(error)) if is_snapshot_lost(&error) => Ok(Err(CliError::Client(error))),
            Err(error) => Err(error),
        };
        let results = try_join_all(snapshots.group_backups.iter().map(&copy_group)).await?;
        bar.finish_and_clear();
        let groups = results.into_iter().collect::<Result<Vec<_>, _>>()?;
        let addresses = groups.iter().flat_map(|group| &group.addresses).copied();
        let packs = packer::select(&packer.finish().await?, addresses);

        let mut digest = ImageSetDigest::default();
        for group in &groups {
            digest.merge(group.digest);
        }
        let manifest = CollectionManifest {
            format: FORMAT_VERSION,
            cluster_id: snapshots.cluster_id,
            metadata: snapshots.metadata.unwrap_or_default(),
            images: groups.iter().map(|group| group.image_count).sum(),
            digest: digest.to_hex(),
            groups: groups.iter().map(|group| group.snapshot).collect(),
            packs,
        };
        manifest::write(self.store, &self.id.collection_manifest_path(name), &manifest).await?;
        Ok(manifest)
    }

    /// Completes the backup by writing its manifest.
    async fn finish(
        &self,
        origin: Origin,
        collections: Vec<CollectionManifest>,
        aliases: BTreeMap<String, String>,
    ) -> Result<FinishedBackup, CliError> {
        // Read the new files back. The reused packs were verified at the start.
        for collection in &collections {
            let name = &collection.collection().name;
            manifest::read::<CollectionManifest>(self.store, &self.id.collection_manifest_path(name)).await?;
            for pack in &collection.packs {
                self.checker.check(self.store, name, &pack.name).await?;
            }
        }

        // If this process was suspended, its lock may have expired, and a prune may have deleted some of its files.
        self.lock.renew().await?;
        for collection in &collections {
            check_files(self.store, self.id, collection).await?;
        }

        let contents = |manifest: &CollectionManifest| (manifest.collection().name.clone(), manifest.contents());
        let manifest = BackupManifest {
            format: FORMAT_VERSION,
            origin,
            collections: collections.iter().map(contents).collect(),
            aliases,
        };
        manifest::write(self.store, &self.id.manifest_path(), &manifest).await?;
        Ok(FinishedBackup { manifest, collections })
    }
}

/// Checks that all files of a collection's backup exist, and that no prune is about to delete them.
pub(super) async fn check_files(store: &Store, id: &BackupId, manifest: &CollectionManifest) -> Result<(), CliError> {
    let name = &manifest.collection().name;
    let files = locks::list_usable_files(store, &collection_folder(name)).await?;
    for path in manifest.pack_paths().chain([id.collection_manifest_path(name)]) {
        if !files.contains_key(&path) {
            let path = store.location.display_path(&path);
            return Err(CliError::Failed(format!(
                "{path} was pruned or deleted meanwhile: run the backup again"
            )));
        }
    }
    Ok(())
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
