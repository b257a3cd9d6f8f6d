//! Storage in a local folder. Completed files survive a power failure.

use std::fs::File;
use std::io::{Error, ErrorKind, Result};
use std::path::Path;
use std::sync::Arc;

use object_store::ObjectStore;
use object_store::local::LocalFileSystem;

use super::AccessMode;
use super::layout;
use crate::causes::root_cause;

/// Opens a folder. Files are written under a temporary name, synced and renamed; then the folder is synced.
pub(super) fn open(folder: &Path, mode: AccessMode) -> Result<Arc<dyn ObjectStore>> {
    if mode == AccessMode::Writing {
        create_durably(folder)?;
        remove_temporary_files(folder)?;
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

/// Deletes the temporary files of interrupted writes. They are named after a backup file, followed by `#` and a number.
fn remove_temporary_files(folder: &Path) -> Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name();
        if name.to_str().is_some_and(layout::is_temporary) {
            std::fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn opening_for_writing_creates_the_folder_and_removes_only_temporary_files() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("a").join("b");
        assert!(open(&folder, AccessMode::Reading).is_err());
        open(&folder, AccessMode::Writing).unwrap();

        let names = [
            "group-1-00000.part",
            "group-1-00000.part#1",
            "manifest.json#22",
            "mine#1",
            "group-1.json#x",
            "group-#",
        ];
        for name in names {
            std::fs::write(folder.join(name), "").unwrap();
        }

        open(&folder, AccessMode::Reading).unwrap();
        assert_eq!(std::fs::read_dir(&folder).unwrap().count(), names.len());
        open(&folder, AccessMode::Writing).unwrap();
        let exists_in_folder = |name: &str| folder.join(name).exists();
        assert_eq!(names.map(exists_in_folder), [true, false, false, true, true, true]);

        std::fs::write(dir.path().join("file"), "").unwrap();
        assert!(open(&dir.path().join("file"), AccessMode::Writing).is_err());
    }
}
