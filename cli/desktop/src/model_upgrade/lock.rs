//! Tells other `omma` commands on this machine that a collection's model is being upgraded.
//!
//! The gRPC API knows nothing about an upgrade until the model has been downloaded and added. A file lock covers that
//! time, and cannot become stale, because the operating system releases it when its process exits.

use std::fs::{File, TryLockError};
use std::path::PathBuf;

use omma_client::proto::Collection;

/// Marks a collection as being upgraded, until it is dropped.
#[derive(Debug)]
pub struct UpgradeLock {
    _file: File,
}

impl UpgradeLock {
    /// Takes the lock for `collection`. Returns `None` on failure, which only affects the advice of `omma search`.
    pub(crate) fn try_acquire(collection: &Collection) -> Option<Self> {
        let path = lock_path(collection)?;
        std::fs::create_dir_all(path.parent()?).ok()?;
        let file = File::create(path).ok()?;
        file.try_lock().ok()?;
        Some(Self { _file: file })
    }

    /// Returns whether a process with the same cache folder is upgrading `collection`.
    pub fn is_held(collection: &Collection) -> bool {
        let file = lock_path(collection).and_then(|path| File::open(path).ok());
        file.is_some_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
    }
}

/// Returns the path of the lock file. It includes the creation time, because a UID is only unique within a cluster.
fn lock_path(collection: &Collection) -> Option<PathBuf> {
    let create_time = collection.create_time.as_ref()?;
    let name = format!("{}-{}-{}.lock", collection.uid, create_time.seconds, create_time.nanos);
    Some(omma_common::cache::folder()?.join("upgrades").join(name))
}
