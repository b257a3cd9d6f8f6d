//! Maps between the IDs of images and the files in the folders that this machine has indexed. All functions block.
//!
//! An image ID is an optional prefix (`omma index --prefix`) followed by the file's path within the indexed folder. If
//! the path is too long or invalid, the ID is shortened to a digest and the end of the path.

use std::cell::OnceCell;
use std::collections::HashMap;
use std::path::{Component, Path, PathBuf};

use omma_client::proto::Collection;

use crate::error::SyncError;
use crate::ids::{image_id, shortened_id_prefix};
use crate::sources::listing::{FileSelection, canonical_parent, list_folder};
use crate::state::state_files::indexed_folders;

/// The folders that were indexed into one collection.
pub struct IndexedFolders {
    roots: Vec<Root>,
    /// The canonical paths of the folders from which the user allows `omma duplicates clean` to move files. If empty,
    /// all folders are selected.
    selected_folders: Vec<PathBuf>,
}

/// An indexed folder.
struct Root {
    /// The prefix of the IDs of its images.
    prefix: String,
    path: PathBuf,
    /// Relative paths by ID. Only needed for IDs that contain a digest instead of the whole path.
    paths_by_id: OnceCell<HashMap<String, PathBuf>>,
}

impl IndexedFolders {
    /// Loads the folders that this machine has indexed into a collection. If one of the `selected_folders` is not among
    /// them, it is assumed to have been indexed by another machine, without an ID prefix.
    ///
    /// # Errors
    /// Fails if a selected folder does not exist, or if there is no folder at all.
    pub fn load(collection: &Collection, selected_folders: &[PathBuf]) -> Result<Self, SyncError> {
        let selected_folders = selected_folders
            .iter()
            .map(|folder| folder.canonicalize().map_err(SyncError::read_error(folder)))
            .collect::<Result<Vec<_>, _>>()?;
        let recorded_roots = indexed_folders(collection);

        let mut roots = recorded_roots.clone();
        roots.retain(|(prefix, folder)| !is_superseded(prefix, folder, &recorded_roots));
        for folder in &selected_folders {
            let is_recorded = recorded_roots
                .iter()
                .any(|(_, root)| folder.starts_with(root) || root.starts_with(folder));
            if !is_recorded {
                roots.push((String::new(), folder.clone()));
            }
        }
        roots.retain(|(_, folder)| folder.is_absolute() && folder.is_dir());
        roots.sort();
        roots.dedup();

        if roots.is_empty() {
            return Err(SyncError::Usage(format!(
                "this machine has not indexed any folder into {}: specify the folder that contains the image files",
                collection.name
            )));
        }
        let roots = roots.into_iter().map(|(prefix, path)| Root {
            prefix,
            path,
            paths_by_id: OnceCell::new(),
        });
        Ok(Self {
            roots: roots.collect(),
            selected_folders,
        })
    }

    /// Returns the paths of the folders.
    pub fn roots(&self) -> impl Iterator<Item = &Path> {
        self.roots.iter().map(|root| root.path.as_path())
    }

    /// Returns the existing files that may have this ID. Their parents are canonical, but a file may be a link.
    pub fn paths_for_id(&self, id: &str) -> Vec<PathBuf> {
        let mut paths: Vec<PathBuf> = self
            .roots
            .iter()
            .filter_map(|root| Some(root.path.join(root.relative_path(id)?)))
            .filter(|path| path.is_file())
            .filter_map(|path| Some(canonical_parent(&path).join(path.file_name()?)))
            .collect();
        paths.sort();
        paths.dedup();
        paths
    }

    /// Returns the IDs that an image file has: one for each indexed folder that contains it.
    pub fn ids_for_path(&self, file: &Path) -> impl Iterator<Item = String> {
        self.roots.iter().filter_map(move |root| {
            let relative = file.strip_prefix(&root.path).ok()?;
            Some(image_id(&root.prefix, relative))
        })
    }

    /// Returns true if the user allows moving the file at `path`.
    pub fn is_selected(&self, path: &Path) -> bool {
        self.selected_folders.is_empty() || self.selected_folders.iter().any(|folder| path.starts_with(folder))
    }

    /// Returns true if `omma index` would find the files in `folder`.
    pub fn would_index(&self, folder: &Path) -> bool {
        let canonical = folder
            .canonicalize()
            .unwrap_or_else(|_| canonical_parent(folder).join(folder.file_name().unwrap_or_default()));
        let is_hidden = |relative: &Path| relative.iter().any(|name| name.as_encoded_bytes().starts_with(b"."));
        self.roots()
            .any(|root| canonical.strip_prefix(root).is_ok_and(|relative| !is_hidden(relative)))
    }
}

/// Returns whether `folder` no longer uses `prefix`: another folder uses the same prefix, and `folder` was also indexed
/// with a longer one.
///
/// For example, a user indexes a photo library and its backup without a prefix, and then indexes the backup again with
/// `--prefix backup/`. The IDs without a prefix then refer only to the library.
fn is_superseded(prefix: &str, folder: &Path, recorded_roots: &[(String, PathBuf)]) -> bool {
    let shares_prefix = recorded_roots
        .iter()
        .any(|(other_prefix, other_folder)| other_prefix == prefix && other_folder != folder);
    let has_longer_prefix = recorded_roots
        .iter()
        .any(|(other_prefix, other_folder)| other_folder == folder && other_prefix.len() > prefix.len());
    shares_prefix && has_longer_prefix
}

impl Root {
    fn relative_path(&self, id: &str) -> Option<PathBuf> {
        if id.starts_with(&shortened_id_prefix(&self.prefix)) {
            return self
                .paths_by_id
                .get_or_init(|| self.list_paths_by_id())
                .get(id)
                .cloned();
        }
        let relative = Path::new(id.strip_prefix(&self.prefix)?);
        is_safe_relative_path(relative).then(|| relative.to_owned())
    }

    fn list_paths_by_id(&self) -> HashMap<String, PathBuf> {
        let selection = FileSelection {
            prefix: self.prefix.clone(),
            ..FileSelection::default()
        };
        let files = list_folder(&self.path, &selection).all_files();
        files.into_iter().map(|file| (file.id, file.name)).collect()
    }
}

/// Returns whether `relative` stays inside any folder that it is joined to. This prevents path traversal through image
/// IDs, which any writer can choose.
pub fn is_safe_relative_path(relative: &Path) -> bool {
    relative.components().all(|part| matches!(part, Component::Normal(_)))
}
