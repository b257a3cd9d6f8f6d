//! Retention: deletes old backups, and then the files that no remaining backup uses (mark and sweep).
//!
//! A prune only deletes whole files, and never rewrites one. It can therefore be killed at any point.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;

use futures::{StreamExt, TryStreamExt, stream};

use super::layout::{self, BackupId, COLLECTIONS};
use super::locks::{self, LOCK_TIMEOUT};
use super::manifest::{BackupManifest, Origin};
use super::pack::corruption_error;
use super::repository;
use crate::exit::CliError;
use crate::output::print_note;
use crate::store::{ObjectInfo, Store};

const CONCURRENT_DELETIONS: usize = 4;

/// Which backups to keep.
pub(super) struct Retention<'a> {
    /// The number of backups to keep of each origin.
    pub(super) keep: NonZeroUsize,
    /// If set, the backups of all other origins are kept.
    pub(super) origin: Option<&'a Origin>,
    /// Backups after this time are kept and not counted, so that a wrong clock cannot make them displace all others.
    pub(super) until: &'a BackupId,
}

impl Retention<'_> {
    /// Returns the backups to delete, oldest first.
    fn select_expired(&self, backups: &BTreeMap<BackupId, BackupManifest>) -> Vec<BackupId> {
        let mut counts: BTreeMap<&Origin, usize> = BTreeMap::new();
        let mut expired = Vec::new();
        for (id, backup) in backups.iter().rev().filter(|(id, _)| *id <= self.until) {
            let count = counts.entry(&backup.origin).or_default();
            *count += 1;
            if *count > self.keep.get() && self.origin.is_none_or(|origin| *origin == backup.origin) {
                expired.push(id.clone());
            }
        }
        expired.reverse();
        expired
    }

    /// Checks that older backups would not be deleted in favor of one with missing or truncated files.
    pub(super) async fn check_newest_backups(&self, store: &Store) -> Result<(), CliError> {
        let ids = repository::list_ids(store).await?;
        let backups = repository::read_catalog(store, ids).await?.backups;
        let expired = self.select_expired(&backups);
        let mut unchecked_origins: BTreeSet<&Origin> = expired.iter().map(|id| &backups[id].origin).collect();

        for (id, backup) in backups.iter().rev() {
            if id > self.until || !unchecked_origins.remove(&backup.origin) {
                continue;
            }
            // A backup that another prune has deleted in the meantime is not damaged.
            if let Err(error) = check_pack_sizes(store, id, backup).await
                && store.size(&id.manifest_path()).await?.is_some()
            {
                let damage = repository::describe_damage(error)?;
                return Err(CliError::Failed(format!(
                    "{damage}. Nothing was pruned, because the newest backup needs that file. Make a new backup first"
                )));
            }
        }
        Ok(())
    }

    /// Deletes the manifests of the backups that are not kept, and returns their IDs.
    pub(super) async fn apply(&self, store: &Store) -> Result<Vec<BackupId>, CliError> {
        let ids = repository::list_ids(store).await?;
        let catalog = repository::read_catalog(store, ids).await?;
        let expired = self.select_expired(&catalog.backups);
        for id in &expired {
            delete_backup(store, id).await?;
        }
        Ok(expired)
    }
}

async fn check_pack_sizes(store: &Store, id: &BackupId, backup: &BackupManifest) -> Result<(), CliError> {
    for name in backup.collections.keys() {
        let collection = repository::read_collection(store, id, backup, name).await?;
        let files = store.list_files(&layout::collection_folder(name)).await?;
        let sizes: BTreeMap<String, u64> = files.into_iter().map(|file| (file.name, file.bytes)).collect();
        for pack in &collection.packs {
            let path = pack.name.path(name);
            if sizes.get(&path) != Some(&u64::from(pack.name.bytes)) {
                return Err(corruption_error(store, &path, "it is missing, or has the wrong size"));
            }
        }
    }
    Ok(())
}

/// Deletes a backup's manifest. Its other files stay until the next [`sweep`].
pub(super) async fn delete_backup(store: &Store, id: &BackupId) -> Result<(), CliError> {
    store.delete(&id.manifest_path()).await?;
    print_note(format!("The backup {id} was deleted."));
    Ok(())
}

/// Deletes the data files that no backup uses, and returns their total size. Deletes nothing while another command
/// uses the repository.
pub(super) async fn sweep(store: &Store) -> Result<u64, CliError> {
    let files = store.list_files(COLLECTIONS).await?;
    if files.is_empty() || is_locked(store).await? {
        return Ok(0);
    }
    let garbage = Garbage::find(store, files).await?;
    let freed_bytes = garbage.delete(store).await?;
    delete_obsolete_lists(store).await?;
    Ok(freed_bytes)
}

/// Data files that none of the `backups` uses.
struct Garbage {
    files: Vec<ObjectInfo>,
    backups: Vec<BackupId>,
}

impl Garbage {
    async fn find(store: &Store, mut files: Vec<ObjectInfo>) -> Result<Self, CliError> {
        let backups = repository::list_ids(store).await?;
        let mut used_paths = BTreeSet::new();
        for id in &backups {
            // A backup that another prune has deleted in the meantime is not damaged.
            if let Err(error) = mark(store, id, &mut used_paths).await
                && store.size(&id.manifest_path()).await?.is_some()
            {
                // An error of the store, such as a missing permission, does not mean that the backup is damaged.
                let CliError::Failed(damage) = error else {
                    return Err(error);
                };
                return Err(CliError::Failed(format!(
                    "{damage}. No space was freed, because that backup may need any file. To delete it, run \
                     `omma backup delete {} --backup {id}`",
                    store.location
                )));
            }
        }
        files.retain(|file| layout::is_data_file(&file.name) && !used_paths.contains(&file.name));
        Ok(Self { files, backups })
    }

    /// Deletes the files, unless a backup may have begun to use them since they were found.
    async fn delete(self, store: &Store) -> Result<u64, CliError> {
        if self.files.is_empty() {
            return Ok(0);
        }
        let paths = self.files.iter().map(|file| file.name.clone()).collect();
        let list_path = locks::write_deletion_list(store, paths).await?;

        // A backup writes its manifest before it releases its lock, so checks in this order cannot miss it.
        let mut freed_bytes = 0;
        if !is_locked(store).await? && !self.is_outdated(store).await? {
            let deletions = self.files.iter().map(|file| store.delete(&file.name));
            stream::iter(deletions)
                .buffer_unordered(CONCURRENT_DELETIONS)
                .try_collect::<()>()
                .await?;
            freed_bytes = self.files.iter().map(|file| file.bytes).sum();
        }
        store.delete(&list_path).await?;
        Ok(freed_bytes)
    }

    async fn is_outdated(&self, store: &Store) -> Result<bool, CliError> {
        let ids = repository::list_ids(store).await?;
        let has_new_backup = ids.iter().any(|id| !self.backups.contains(id));
        if has_new_backup {
            print_note("Unused files are left to the next prune, because another backup has just finished.");
        }
        Ok(has_new_backup)
    }
}

/// Adds the paths of a backup's data files to `used_paths`.
async fn mark(store: &Store, id: &BackupId, used_paths: &mut BTreeSet<String>) -> Result<(), CliError> {
    let backup = repository::read_backup(store, id).await?;
    for name in backup.collections.keys() {
        let collection = repository::read_collection(store, id, &backup, name).await?;
        used_paths.insert(id.collection_manifest_path(name));
        used_paths.extend(collection.pack_paths());
    }
    Ok(())
}

async fn is_locked(store: &Store) -> Result<bool, CliError> {
    let Some(path) = locks::find_active_lock(store).await? else {
        return Ok(false);
    };
    print_note(format!(
        "Unused files are left to the next prune, because another command holds {}. If that command was killed, its \
         lock expires within {} minutes.",
        store.location.display_path(&path),
        LOCK_TIMEOUT.as_secs() / 60
    ));
    Ok(true)
}

/// Deletes the deletion lists of interrupted prunes once all their files are gone. Until then, a list must stay,
/// because its prune may only be paused.
async fn delete_obsolete_lists(store: &Store) -> Result<(), CliError> {
    let lists = locks::read_deletion_lists(store).await?;
    if lists.is_empty() {
        return Ok(());
    }
    let files = store.list_files(COLLECTIONS).await?;
    for (path, list) in lists {
        if files.iter().all(|file| !list.contains(&file.name)) {
            store.delete(&path).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
