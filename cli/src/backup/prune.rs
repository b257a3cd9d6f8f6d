//! Retention: deletes old backups, and then all data that no remaining backup holds.
//!
//! A *sweep* deletes the files that no manifest lists (mark and sweep). Packs that are only partly in use are replaced
//! first: see [`rewrite`]. A prune can be killed at any point.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;

use futures::{StreamExt, TryStreamExt, stream};
use omma_cli_common::store::{ObjectInfo, Store};
use omma_terminal::exit::CliError;
use omma_terminal::output::print_note;

use super::layout::{self, BackupId, COLLECTIONS};
use super::locks::{self, LOCK_TIMEOUT, Lock};
use super::manifest::{BackupManifest, Origin};
use super::pack::PackChecker;
use super::{repository, rewrite, verify};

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

    /// Deletes the manifests of the backups that are not kept, and returns their IDs. Deletes none unless the newest
    /// backup of each of their origins is intact.
    pub(super) async fn apply(&self, store: &Store, checker: &PackChecker) -> Result<Vec<BackupId>, CliError> {
        let ids = repository::list_ids(store).await?;
        let backups = repository::read_catalog(store, ids).await?.backups;
        let expired = self.select_expired(&backups);
        if expired.is_empty() {
            return Ok(expired);
        }

        let mut unchecked_origins: BTreeSet<&Origin> = expired.iter().map(|id| &backups[id].origin).collect();
        let mut newest_ids = Vec::new();
        for (id, backup) in backups.iter().rev() {
            if id <= self.until && unchecked_origins.remove(&backup.origin) {
                newest_ids.push(id.clone());
            }
        }
        let lock = Lock::acquire(store).await?;
        lock.hold_during(check_intact(store, checker, newest_ids)).await?;

        for id in &expired {
            delete_backup(store, id).await?;
        }
        Ok(expired)
    }

    /// Prunes the repository after the backup `until` was made, and finds out what remains.
    pub(super) async fn prune_after_backup(&self, store: &Store, checker: &PackChecker) -> Result<Pruning, CliError> {
        self.apply(store, checker).await?;
        let is_complete = remove_unused_data(store).await?.is_complete;

        // List them last, to include backups that have finished in the meantime.
        let catalog = repository::read_catalog(store, repository::list_ids(store).await?).await?;
        let mut other_backups = self.select_others(&catalog.backups);
        other_backups.extend(catalog.damaged.into_keys());
        other_backups.sort_unstable();
        Ok(Pruning {
            is_complete,
            other_backups,
        })
    }

    /// Returns all backups except for `until` and its predecessors that are meant to be kept, oldest first.
    fn select_others(&self, backups: &BTreeMap<BackupId, BackupManifest>) -> Vec<BackupId> {
        let predecessors = backups
            .iter()
            .rev()
            .filter(|(id, backup)| *id < self.until && self.origin == Some(&backup.origin))
            .map(|(id, _)| id);
        let kept: BTreeSet<_> = std::iter::once(self.until)
            .chain(predecessors)
            .take(self.keep.get())
            .collect();
        backups.keys().filter(|id| !kept.contains(id)).cloned().collect()
    }
}

/// The result of [`Retention::prune_after_backup`].
pub(super) struct Pruning {
    /// Whether nothing is left to the next prune.
    pub(super) is_complete: bool,
    /// The backups that remain besides those that `--keep` asks for, such as those of other origins. Oldest first.
    pub(super) other_backups: Vec<BackupId>,
}

async fn check_intact(store: &Store, checker: &PackChecker, ids: Vec<BackupId>) -> Result<(), CliError> {
    for (id, errors) in verify::verify(store, checker, ids).await? {
        // A backup that another prune has deleted in the meantime is not damaged.
        if let Some(damage) = errors.first()
            && store.size(&id.manifest_path()).await?.is_some()
        {
            return Err(CliError::Failed(format!(
                "{damage}. Nothing was pruned, because the newest backup, {id}, is damaged. Make a new backup first"
            )));
        }
    }
    Ok(())
}

/// Deletes a backup's manifest. Its other files stay until the next [`remove_unused_data`].
pub(super) async fn delete_backup(store: &Store, id: &BackupId) -> Result<(), CliError> {
    store.delete(&id.manifest_path()).await?;
    print_note(format!("The backup {id} was deleted."));
    Ok(())
}

/// The result of [`remove_unused_data`].
#[derive(Debug, Clone, Copy)]
pub(super) struct Removal {
    /// How much smaller the repository has become.
    pub(super) freed_bytes: u64,
    /// Whether nothing is left to the next prune.
    pub(super) is_complete: bool,
}

/// Removes all data that no backup holds. Stops early if another command uses the repository.
pub(super) async fn remove_unused_data(store: &Store) -> Result<Removal, CliError> {
    let bytes_before = stored_bytes(store).await?;
    // The first sweep makes room for the rewritten packs.
    let is_complete = bytes_before == 0 || (sweep(store).await? && replace_shared_packs(store).await?);
    Ok(Removal {
        freed_bytes: bytes_before.saturating_sub(stored_bytes(store).await?),
        is_complete,
    })
}

async fn stored_bytes(store: &Store) -> Result<u64, CliError> {
    let files = store.list_files(COLLECTIONS).await?;
    Ok(files.iter().map(|file| file.bytes).sum())
}

/// Rewrites the packs that are partly unused, and deletes the old ones. Returns `false` if that is left to the next
/// prune.
async fn replace_shared_packs(store: &Store) -> Result<bool, CliError> {
    let lock = Lock::acquire(store).await?;
    let damage = lock.hold_during(rewrite::rewrite_packs(store, &lock)).await?;
    let is_complete = sweep(store).await?;
    match damage.first() {
        None => Ok(is_complete),
        Some(damage) => Err(CliError::Failed(format!(
            "{damage}. Some images of deleted backups remain because of that. Find the damaged backups with \
             `omma backup verify {}`, and delete them",
            store.location
        ))),
    }
}

/// Deletes the data files that no backup uses. Returns `false` if that is left to the next prune, because another
/// command uses the repository.
async fn sweep(store: &Store) -> Result<bool, CliError> {
    let files = store.list_files(COLLECTIONS).await?;
    if is_locked(store).await? {
        return Ok(false);
    }
    let garbage = Garbage::find(store, files).await?;
    let is_complete = garbage.delete(store).await?;
    delete_obsolete_lists(store).await?;
    Ok(is_complete)
}

/// The paths of data files that no backup uses.
struct Garbage(BTreeSet<String>);

impl Garbage {
    async fn find(store: &Store, files: Vec<ObjectInfo>) -> Result<Self, CliError> {
        let used_paths = find_used_paths(store).await?;
        let paths = files.into_iter().map(|file| file.name);
        let unused_paths = paths.filter(|path| layout::is_data_file(path) && !used_paths.contains(path));
        Ok(Self(unused_paths.collect()))
    }

    /// Deletes the files. Returns `false` instead if a backup may have begun to use them since they were found.
    async fn delete(self, store: &Store) -> Result<bool, CliError> {
        if self.0.is_empty() {
            return Ok(true);
        }
        let list_path = locks::write_deletion_list(store, self.0.clone()).await?;

        // A command writes its manifests before it releases its lock, so checks in this order cannot miss it.
        let is_unused = !is_locked(store).await? && !self.is_outdated(store).await?;
        if is_unused {
            stream::iter(self.0.iter().map(|path| store.delete(path)))
                .buffer_unordered(CONCURRENT_DELETIONS)
                .try_collect::<()>()
                .await?;
        }
        store.delete(&list_path).await?;
        Ok(is_unused)
    }

    async fn is_outdated(&self, store: &Store) -> Result<bool, CliError> {
        let is_outdated = !self.0.is_disjoint(&find_used_paths(store).await?);
        if is_outdated {
            print_note("Unused files are left to the next prune, because another command has just finished.");
        }
        Ok(is_outdated)
    }
}

/// Returns the paths of the data files that any backup uses.
async fn find_used_paths(store: &Store) -> Result<BTreeSet<String>, CliError> {
    let mut used_paths = BTreeSet::new();
    for id in &repository::list_ids(store).await? {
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
    Ok(used_paths)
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
