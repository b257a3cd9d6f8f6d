//! Finds and deletes the files of old backups.
//!
//! Local folders are accessed directly, because `object_store` would follow symbolic links and hide temporary files.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use object_store::{Error, ObjectStoreExt};
use walkdir::WalkDir;

use super::StoreLocation;
use super::{ObjectInfo, Store, StoreError, object_path};

impl Store {
    /// Returns the names of the subfolders, excluding symbolic links.
    ///
    /// # Errors
    /// Fails if the location cannot be listed.
    pub async fn list_folders(&self) -> Result<Vec<String>, StoreError> {
        let action = format!("list {}", self.location);
        if let StoreLocation::Folder(root) = &self.location {
            return run_blocking(&action, root, list_folders).await;
        }
        let listing = self
            .objects
            .list_with_delimiter(None)
            .await
            .map_err(|e| self.explain_error(&action, &e))?;
        Ok(listing.common_prefixes.into_iter().map(String::from).collect())
    }

    /// Lists all files recursively. Symbolic links are neither listed nor followed.
    ///
    /// # Errors
    /// Fails if the location cannot be listed.
    pub async fn list_files(&self) -> Result<Vec<ObjectInfo>, StoreError> {
        match &self.location {
            StoreLocation::Folder(root) => run_blocking(&format!("list {}", self.location), root, list_files).await,
            StoreLocation::Bucket { .. } => self.list().await,
        }
    }

    /// Deletes a file if it exists, then the folders that become empty, up to and including the store's root.
    ///
    /// # Errors
    /// Fails if the file exists and cannot be deleted.
    pub async fn delete(&self, name: &str) -> Result<(), StoreError> {
        let action = format!("delete {}", self.location.display_path(name));
        if let StoreLocation::Folder(root) = &self.location {
            let file = root.join(name);
            return run_blocking(&action, root, move |root| delete_file(root, &file)).await;
        }
        match self.objects.delete(&object_path(name)).await {
            Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.explain_error(&action, &error)),
        }
    }
}

/// Runs the file system operation `work` on a blocking thread. `action` describes it in errors.
async fn run_blocking<T: Send + 'static>(
    action: &str,
    root: &Path,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Result<T, StoreError> {
    let root = PathBuf::from(root);
    let join_result = tokio::task::spawn_blocking(move || work(&root)).await;
    join_result
        .unwrap_or_else(|error| Err(error.into()))
        .map_err(|error| StoreError::action_failed(action, error))
}

fn list_folders(root: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in std::fs::read_dir(root)? {
        let entry = entry?;
        if !entry.file_type()?.is_dir() {
            continue;
        }
        // Names that are not UTF-8 cannot belong to a backup.
        if let Ok(name) = entry.file_name().into_string() {
            names.push(name);
        }
    }
    Ok(names)
}

fn list_files(root: &Path) -> io::Result<Vec<ObjectInfo>> {
    let mut files = Vec::new();
    for entry in WalkDir::new(root) {
        let entry = entry?;
        if !entry.file_type().is_file() {
            continue;
        }
        let Some(name) = entry.path().strip_prefix(root).ok().and_then(Path::to_str) else {
            continue;
        };

        let metadata = entry.metadata()?;
        let mtime_nanos = metadata
            .modified()?
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_nanos();
        let mtime_nanos = u64::try_from(mtime_nanos).unwrap_or(u64::MAX);
        files.push(ObjectInfo {
            name: name.to_owned(),
            bytes: metadata.len(),
            mtime_nanos,
        });
    }
    Ok(files)
}

fn delete_file(root: &Path, file: &Path) -> io::Result<()> {
    // Callers delete a backup's manifest first, so that a partly deleted backup never looks complete. Fsync the folder
    // after each deletion, so that this order also holds after a power failure.
    match std::fs::remove_file(file).and_then(|()| File::open(file.parent().unwrap_or(root))?.sync_all()) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }

    for folder in file.ancestors().skip(1).take_while(|folder| folder.starts_with(root)) {
        // `remove_dir` only removes empty folders, so the loop stops at the first folder that still has content.
        if std::fs::remove_dir(folder).is_err() {
            break;
        }
    }
    Ok(())
}
