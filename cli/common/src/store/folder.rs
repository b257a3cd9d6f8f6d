//! Storage in a local folder. Completed files survive a power failure.

use std::fs::File;
use std::io::{Error, ErrorKind, Result};
use std::path::Path;
use std::sync::Arc;

use object_store::ObjectStore;
use object_store::local::LocalFileSystem;

use super::AccessMode;
use crate::causes::root_cause;

/// Opens a folder. Files are written under a temporary name, synced and renamed; then the folder is synced.
pub(super) fn open(folder: &Path, mode: AccessMode) -> Result<Arc<dyn ObjectStore>> {
    if mode == AccessMode::Writing {
        create_durably(folder)?;
    }
    let file_system = LocalFileSystem::new_with_prefix(folder).map_err(|e| Error::other(root_cause(&e)))?;
    Ok(Arc::new(file_system.with_fsync(true)))
}

/// Creates the folder and its parents. They are durable when this returns.
fn create_durably(folder: &Path) -> Result<()> {
    if folder.is_dir() {
        return Ok(());
    }
    let parent = match folder.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };

    create_durably(parent)?;
    match std::fs::create_dir(folder) {
        Err(e) if e.kind() == ErrorKind::AlreadyExists && folder.is_dir() => {}
        result => result?,
    }
    File::open(parent)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn opening_for_writing_creates_the_folder() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("a").join("b");
        assert!(open(&folder, AccessMode::Reading).is_err());
        open(&folder, AccessMode::Writing).unwrap();
        open(&folder, AccessMode::Reading).unwrap();

        std::fs::write(dir.path().join("file"), "").unwrap();
        assert!(open(&dir.path().join("file"), AccessMode::Writing).is_err());
    }
}
