//! Backup rotation for `--keep`. Each backup in a series has a folder that is named after its start time.
//!
//! Each backup has an origin record, a file that names the cluster and collection that were backed up. Rotation only
//! deletes backups with the same origin as the new backup. A matching folder name is not enough.

use std::num::NonZeroUsize;
use std::time::{Duration, SystemTime};

use omma_client::proto::BeginBackupResponse;
use serde::{Deserialize, Serialize};

use super::manifest::{self, FORMAT_VERSION, collection_or_empty};
use crate::exit::CliError;
use crate::output::print_note;
use crate::store::layout::{self, MANIFEST, ORIGIN};
use crate::store::{AccessMode, ObjectInfo, Store};

/// An unfinished backup is considered abandoned after this much time without writes.
const INACTIVITY_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// Identifies the cluster and collection that a series backs up.
///
/// A cluster or collection that is recreated after data loss has a new origin. Backups of the new, empty collection
/// therefore never displace the old backups, which are needed for recovery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct BackupOrigin {
    pub(super) cluster_id: String,
    /// `None` for a backup of all collections.
    collection_uid: Option<u64>,
}

impl BackupOrigin {
    pub(super) fn for_cluster(cluster_id: String) -> Self {
        Self {
            cluster_id,
            collection_uid: None,
        }
    }

    pub(super) fn for_collection(response: &BeginBackupResponse) -> Self {
        let uid = collection_or_empty(response.metadata.as_ref()).uid;
        Self {
            cluster_id: response.cluster_id.clone(),
            collection_uid: Some(uid),
        }
    }
}

/// The content of the file [`ORIGIN`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct OriginRecord {
    format: u32,
    /// The folder that the backup was written to. A copy under another name is not part of the series.
    folder: String,
    origin: BackupOrigin,
}

/// The backup that is being added to a series.
pub(super) struct NewBackup {
    pub(super) store: Store,
    record: OriginRecord,
    /// The number of finished backups to keep, including this one.
    keep_count: NonZeroUsize,
}

/// An earlier backup of the same series.
struct OldBackup {
    store: Store,
    /// The backup's files, excluding any that Omma did not write.
    files: Vec<ObjectInfo>,
    is_finished: bool,
}

impl NewBackup {
    /// Creates a new backup folder in `root`.
    pub(super) async fn begin(root: &Store, origin: &BackupOrigin, keep_count: NonZeroUsize) -> Result<Self, CliError> {
        // Old servers do not report a cluster ID. Without it, backups of different clusters could not be told apart.
        if origin.cluster_id.is_empty() {
            return Err(CliError::Failed(
                "the server is too old for --keep: upgrade it, or omit the flag".into(),
            ));
        }

        let folder = layout::timestamped_folder(SystemTime::now());
        let record = OriginRecord {
            format: FORMAT_VERSION,
            folder,
            origin: origin.clone(),
        };
        let store = Store::open(root.location.join(&record.folder), AccessMode::Writing).await?;
        manifest::write(&store, ORIGIN, &record).await?;
        Ok(Self {
            store,
            record,
            keep_count,
        })
    }

    /// Deletes the earlier backups that are no longer needed. This backup must be finished.
    pub(super) async fn delete_older(&self, root: &Store) -> Result<(), CliError> {
        // File times come from the store's clock, which may differ from this machine's. This backup has just finished,
        // so the time of its last write serves as the store's current time.
        let now = last_write_nanos(&self.store.list_files().await?);
        // This backup counts as one of the backups to keep.
        let mut remaining_to_keep = self.keep_count.get() - 1;
        // Folder names are timestamps, so smaller names belong to older backups. They are visited newest first.
        for folder in list_backup_folders(root)
            .await?
            .iter()
            .filter(|folder| **folder < self.record.folder)
        {
            let report_kept =
                |reason: &str| print_note(format!("{} is kept: {reason}.", root.location.display_path(folder)));
            match self.open_older(root, folder).await {
                Ok(None) => report_kept("it is not a backup that --keep made of the same collections"),
                Ok(Some(backup)) if backup.is_finished && remaining_to_keep > 0 => remaining_to_keep -= 1,
                Ok(Some(backup)) if backup.is_finished || backup.is_abandoned(now) => backup.delete().await?,
                Ok(Some(_)) => report_kept("it is unfinished, and may still be running"),
                Err(CliError::Failed(error)) => report_kept(&error),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Opens the backup in `folder`. Returns `None` if it does not belong to this series.
    async fn open_older(&self, root: &Store, folder: &str) -> Result<Option<OldBackup>, CliError> {
        let store = Store::open(root.location.join(folder), AccessMode::Reading).await?;
        let expected_record = OriginRecord {
            folder: folder.to_owned(),
            ..self.record.clone()
        };
        if manifest::read(&store, ORIGIN).await? != Some(expected_record) {
            return Ok(None);
        }

        let is_finished = manifest::read_root(&store).await?.is_some();
        let files = store
            .list_files()
            .await?
            .into_iter()
            .filter(|file| layout::is_backup_path(&file.name))
            .collect();
        Ok(Some(OldBackup {
            store,
            files,
            is_finished,
        }))
    }
}

impl OldBackup {
    /// Returns whether the backup has had no recent writes. `now` is in nanoseconds since the Unix epoch.
    fn is_abandoned(&self, now: u64) -> bool {
        Duration::from_nanos(now.saturating_sub(last_write_nanos(&self.files))) > INACTIVITY_TIMEOUT
    }

    async fn delete(mut self) -> Result<(), CliError> {
        self.files.sort_by_key(|file| deletion_rank(&file.name));
        for file in &self.files {
            self.store.delete(&file.name).await?;
        }
        print_note(format!("The backup {} was deleted.", self.store.location));
        Ok(())
    }
}

/// Returns a file's position in the deletion order. The manifests go first and the origin record last, so that an
/// interrupted deletion leaves an unfinished backup, which a later run removes.
fn deletion_rank(path: &str) -> u8 {
    match path {
        MANIFEST => 0,
        ORIGIN => 3,
        // The manifest of one collection within a backup of all collections.
        _ if path.ends_with(MANIFEST) => 1,
        _ => 2,
    }
}

fn last_write_nanos(files: &[ObjectInfo]) -> u64 {
    files.iter().map(|file| file.mtime_nanos).max().unwrap_or_default()
}

/// Lists the folders in `root` whose names are timestamps, newest first.
async fn list_backup_folders(root: &Store) -> Result<Vec<String>, CliError> {
    let mut folders: Vec<_> = root
        .list_folders()
        .await?
        .into_iter()
        .filter(|name| layout::is_timestamped_folder(name))
        .collect();
    folders.sort_unstable_by(|a, b| b.cmp(a));
    Ok(folders)
}

/// Fails if `root` holds an unfinished backup with a different origin. That folder belongs to another series, so the
/// rotation of that series would eventually delete anything written there.
pub(super) async fn check_origin(root: &Store, origin: &BackupOrigin) -> Result<(), CliError> {
    if manifest::read::<OriginRecord>(root, ORIGIN)
        .await?
        .is_none_or(|record| record.origin == *origin)
    {
        return Ok(());
    }
    let text = format!(
        "{} is in a series of backups of other collections: choose another destination",
        root.location
    );
    Err(CliError::Failed(text))
}

/// Returns the location of the newest finished backup in the series at `root`, if there is one.
pub(super) async fn newest_finished_backup(root: &Store) -> Result<Option<String>, CliError> {
    for folder in list_backup_folders(root).await? {
        if root.size(&format!("{folder}/{MANIFEST}")).await?.is_some() {
            return Ok(Some(root.location.display_path(&folder)));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests;
