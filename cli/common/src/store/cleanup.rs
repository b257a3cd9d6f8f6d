//! Finds and deletes the files of old backups. On a disk this does not use `object_store`, which follows symbolic links
//! and hides temporary files.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use object_store::{Error, ObjectStoreExt};
use walkdir::WalkDir;

use super::BackupLocation;
use super::{ObjectInfo, Store, StoreError, path};

impl Store {
    /// Names of the subfolders, without links.
    pub async fn folders(&self) -> Result<Vec<String>, StoreError> {
        let what = format!("list {}", self.location);
        if let BackupLocation::Folder(root) = &self.location {
            return on_disk(&what, root, folders).await;
        }
        let listed = self
            .objects
            .list_with_delimiter(None)
            .await
            .map_err(|e| self.explain(&what, &e))?;
        Ok(listed.common_prefixes.into_iter().map(String::from).collect())
    }

    /// All files, also those in subfolders, without links and what they lead to.
    pub async fn files(&self) -> Result<Vec<ObjectInfo>, StoreError> {
        match &self.location {
            BackupLocation::Folder(root) => on_disk(&format!("list {}", self.location), root, files).await,
            BackupLocation::Bucket { .. } => self.list().await,
        }
    }

    /// Deletes a file if it exists, and the folders that become empty, up to the store's own.
    pub async fn delete(&self, name: &str) -> Result<(), StoreError> {
        let what = format!("delete {}", self.location.of(name));
        if let BackupLocation::Folder(root) = &self.location {
            let file = root.join(name);
            return on_disk(&what, root, move |root| delete(root, &file)).await;
        }
        match self.objects.delete(&path(name)).await {
            Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.explain(&what, &error)),
        }
    }
}

async fn on_disk<T: Send + 'static>(
    what: &str,
    root: &Path,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Result<T, StoreError> {
    let root = PathBuf::from(root);
    let done = tokio::task::spawn_blocking(move || work(&root)).await;
    done.unwrap_or_else(|error| Err(error.into()))
        .map_err(|error| StoreError::cannot(what, error))
}

fn folders(root: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in std::fs::read_dir(root)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            names.extend(entry.file_name().into_string());
        }
    }
    Ok(names)
}

fn files(root: &Path) -> io::Result<Vec<ObjectInfo>> {
    let mut files = Vec::new();
    for entry in WalkDir::new(root) {
        let entry = entry?;
        let name = entry.path().strip_prefix(root).ok().and_then(Path::to_str);
        let Some(name) = name.filter(|_| entry.file_type().is_file()) else {
            continue;
        };
        let metadata = entry.metadata()?;
        let modified = metadata
            .modified()?
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_nanos();
        let modified = u64::try_from(modified).unwrap_or(u64::MAX);
        files.push(ObjectInfo {
            name: name.to_owned(),
            bytes: metadata.len(),
            modified,
        });
    }
    Ok(files)
}

fn delete(root: &Path, file: &Path) -> io::Result<()> {
    // The folder is synced, so that files disappear in the given order even if the power fails.
    match std::fs::remove_file(file).and_then(|()| File::open(file.parent().unwrap_or(root))?.sync_all()) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    for folder in file.ancestors().skip(1).take_while(|folder| folder.starts_with(root)) {
        // This fails unless the folder is empty.
        if std::fs::remove_dir(folder).is_err() {
            break;
        }
    }
    Ok(())
}
