//! Series of backups, for `--keep`: each is in a folder that is named after its time.
//!
//! A folder's name proves nothing. A backup is only deleted if its own record says that it belongs to the series.

use std::num::NonZeroUsize;
use std::time::{Duration, SystemTime};

use omma_client::proto::BeginBackupResponse;
use serde::{Deserialize, Serialize};

use super::manifest::{self, FORMAT, collection_of};
use crate::exit::CliError;
use crate::output::note;
use crate::store::layout::{self, MANIFEST, ORIGIN};
use crate::store::{ObjectInfo, Purpose, Store};

/// An unfinished backup may still be running until nothing was written to it for this long.
const ABANDONED_AFTER: Duration = Duration::from_secs(24 * 3600);

/// What the backups of a series are copies of. An empty cluster or collection that has replaced a lost one is another
/// origin, so its backups never displace those that are needed most.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Origin {
    pub(super) cluster_id: String,
    /// `None`: all collections.
    collection_uid: Option<u64>,
}

impl Origin {
    pub(super) fn cluster(cluster_id: String) -> Self {
        Self {
            cluster_id,
            collection_uid: None,
        }
    }

    pub(super) fn collection(begun: &BeginBackupResponse) -> Self {
        let uid = collection_of(begun.metadata.as_ref()).uid;
        Self {
            cluster_id: begun.cluster_id.clone(),
            collection_uid: Some(uid),
        }
    }
}

/// The content of the file [`ORIGIN`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    format: u32,
    /// The folder that the backup was written to. A copy under another name is not part of the series.
    folder: String,
    origin: Origin,
}

/// The backup that is being added to a series.
pub(super) struct Newest {
    pub(super) store: Store,
    record: Record,
    keep: NonZeroUsize,
}

/// An earlier backup of the same series.
struct Older {
    store: Store,
    /// Its files, without those that others have put there.
    files: Vec<ObjectInfo>,
    finished: bool,
}

impl Newest {
    /// Creates the backup's folder in `place`.
    pub(super) async fn begin(place: &Store, origin: &Origin, keep: NonZeroUsize) -> Result<Self, CliError> {
        if origin.cluster_id.is_empty() {
            return Err(CliError::Failed(
                "the server is too old for --keep: upgrade it, or leave the flag out".into(),
            ));
        }
        let folder = layout::time_folder(SystemTime::now());
        let record = Record {
            format: FORMAT,
            folder,
            origin: origin.clone(),
        };
        let store = Store::open(place.location.join(&record.folder), Purpose::Writing).await?;
        manifest::write(&store, ORIGIN, &record).await?;
        Ok(Self { store, record, keep })
    }

    /// Deletes the earlier backups that are no longer needed. This backup must be finished.
    pub(super) async fn delete_older(&self, place: &Store) -> Result<(), CliError> {
        // Ages are measured by the store's clock, which may differ from this machine's.
        let now = last_write(&self.store.files().await?);
        let mut to_keep = self.keep.get() - 1;
        for folder in folders(place)
            .await?
            .iter()
            .filter(|folder| **folder < self.record.folder)
        {
            let left = |why: &str| note(format!("{} is kept: {why}.", place.location.of(folder)));
            match self.older(place, folder).await {
                Ok(None) => left("it is not a backup that --keep made of the same collections"),
                Ok(Some(older)) if older.finished && to_keep > 0 => to_keep -= 1,
                Ok(Some(older)) if older.finished || older.is_abandoned(now) => older.delete().await?,
                Ok(Some(_)) => left("it is unfinished, and may still be running"),
                Err(CliError::Failed(damage)) => left(&damage),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// The backup in `folder`, if it belongs to the same series.
    async fn older(&self, place: &Store, folder: &str) -> Result<Option<Older>, CliError> {
        let store = Store::open(place.location.join(folder), Purpose::Reading).await?;
        let expected = Record {
            folder: folder.to_owned(),
            ..self.record.clone()
        };
        if manifest::read(&store, ORIGIN).await? != Some(expected) {
            return Ok(None);
        }
        let finished = manifest::finished(&store).await?.is_some();
        let files = store
            .files()
            .await?
            .into_iter()
            .filter(|file| layout::is_written(&file.name))
            .collect();
        Ok(Some(Older { store, files, finished }))
    }
}

impl Older {
    /// `now`: nanoseconds since 1970.
    fn is_abandoned(&self, now: u64) -> bool {
        Duration::from_nanos(now.saturating_sub(last_write(&self.files))) > ABANDONED_AFTER
    }

    async fn delete(mut self) -> Result<(), CliError> {
        self.files.sort_by_key(|file| deletion_rank(&file.name));
        for file in &self.files {
            self.store.delete(&file.name).await?;
        }
        note(format!("The backup {} was deleted.", self.store.location));
        Ok(())
    }
}

/// Files are deleted in this order. After an interruption the rest is an unfinished backup, which a later run deletes.
fn deletion_rank(path: &str) -> u8 {
    match path {
        MANIFEST => 0,
        ORIGIN => 3,
        _ if path.ends_with(MANIFEST) => 1,
        _ => 2,
    }
}

fn last_write(files: &[ObjectInfo]) -> u64 {
    files.iter().map(|file| file.modified).max().unwrap_or_default()
}

/// The folders in `place` that are named after a time, the newest first.
async fn folders(place: &Store) -> Result<Vec<String>, CliError> {
    let mut folders: Vec<_> = place
        .folders()
        .await?
        .into_iter()
        .filter(|name| layout::is_time_folder(name))
        .collect();
    folders.sort_unstable_by(|a, b| b.cmp(a));
    Ok(folders)
}

/// Checks that `place` is not an unfinished backup of another series, which would later delete what is written there.
pub(super) async fn check_origin(place: &Store, origin: &Origin) -> Result<(), CliError> {
    if manifest::read::<Record>(place, ORIGIN)
        .await?
        .is_none_or(|record| record.origin == *origin)
    {
        return Ok(());
    }
    let text = format!(
        "{} is in a series of backups of other collections: choose another destination",
        place.location
    );
    Err(CliError::Failed(text))
}

/// The full name of the newest finished backup in `place`, if that has a series.
pub(super) async fn newest_finished(place: &Store) -> Result<Option<String>, CliError> {
    for folder in folders(place).await? {
        if place.size(&format!("{folder}/{MANIFEST}")).await?.is_some() {
            return Ok(Some(place.location.of(&folder)));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests;
