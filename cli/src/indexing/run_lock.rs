//! Runs on this machine that may have the same ids take turns. Each looks an id up long before it writes to it, so it
//! would not notice the other's image.

use std::fs::{File, TryLockError};
use std::time::Duration;

use omma_client::proto::Collection;

use super::record_folder::lock_file;
use crate::output::note;

const PAUSE: Duration = Duration::from_millis(200);

/// Waits for other runs with this collection and prefix. Later ones wait until the file is dropped. `None` if the cache
/// folder has no locks.
pub(crate) async fn acquire(collection: &Collection, prefix: &str) -> Option<File> {
    let path = lock_file(collection, prefix)?;
    tokio::fs::create_dir_all(path.parent()?).await.ok()?;
    let (file, mut has_told) = (tokio::fs::File::create(path).await.ok()?.into_std().await, false);
    while let Err(TryLockError::WouldBlock) = file.try_lock() {
        if !std::mem::replace(&mut has_told, true) {
            note(format!(
                "omma: waiting for another run into {}; runs with another --prefix do not wait",
                collection.name
            ));
        }
        tokio::time::sleep(PAUSE).await;
    }
    Some(file)
}
