//! Finds the files of images in the folders that were indexed. Blocks.

use std::cell::OnceCell;
use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

use omma_client::proto::Collection;
use walkdir::WalkDir;

use crate::error::SyncError;
use crate::ids::digest_prefix;
use crate::record::record_folder::indexed_folders;
use crate::sources::picture_file::{FileSelection, list_selected, real_parent};

pub(crate) struct Folders {
    roots: Vec<Root>,
    /// Real paths of the folders in which files may go; empty: in all.
    chosen: Vec<PathBuf>,
    /// Real paths of the files that symbolic links lead to.
    linked: OnceCell<HashSet<PathBuf>>,
}

struct Root {
    prefix: String,
    path: PathBuf,
    /// Paths within it by their ids, for ids that do not spell their paths.
    listed: OnceCell<HashMap<String, PathBuf>>,
}

impl Folders {
    /// A `chosen` folder that this machine has no record of is taken for one that was indexed without a prefix.
    pub(crate) fn of(collection: &Collection, chosen: &[PathBuf]) -> Result<Self, SyncError> {
        let real = |folder: &PathBuf| folder.canonicalize().map_err(SyncError::reading(folder));
        let (chosen, mut roots) = (
            chosen.iter().map(real).collect::<Result<Vec<_>, _>>()?,
            indexed_folders(collection),
        );
        let recorded = roots.clone();
        // A backup that was first indexed without its prefix has only shared the library's images under those ids.
        roots.retain(|(prefix, folder)| {
            let is_shared = recorded.iter().any(|(same, other)| same == prefix && other != folder);
            !(is_shared
                && recorded
                    .iter()
                    .any(|(longer, same)| same == folder && longer.len() > prefix.len()))
        });
        let is_unknown = |folder: &&PathBuf| {
            recorded
                .iter()
                .all(|(_, root)| !folder.starts_with(root) && !root.starts_with(folder))
        };
        roots.extend(
            chosen
                .iter()
                .filter(is_unknown)
                .map(|folder| (String::new(), folder.clone())),
        );
        roots.retain(|(_, folder)| folder.is_absolute() && folder.is_dir());
        roots.sort();
        roots.dedup();
        if roots.is_empty() {
            let name = &collection.name;
            return Err(SyncError::Usage(format!(
                "this machine has indexed no folder into {name}: name the folder that has its files"
            )));
        }
        let roots = roots
            .into_iter()
            .map(|(prefix, path)| Root {
                prefix,
                path,
                listed: OnceCell::new(),
            })
            .collect();
        Ok(Self {
            roots,
            chosen,
            linked: OnceCell::new(),
        })
    }

    /// The files that may have this id. Only the last part of each path may be a link.
    pub(crate) fn files(&self, id: &str) -> Vec<PathBuf> {
        let paths = self
            .roots
            .iter()
            .filter_map(|root| Some(root.path.join(root.name(id)?)))
            .filter(|path| path.is_file());
        let mut paths = Vec::from_iter(paths.filter_map(|path| Some(real_parent(&path).join(path.file_name()?))));
        paths.sort();
        paths.dedup();
        paths
    }

    pub(super) fn may_free(&self, path: &Path) -> bool {
        self.chosen.is_empty() || self.chosen.iter().any(|folder| path.starts_with(folder))
    }

    /// Whether `omma index` would find files in this folder.
    pub(super) fn would_index(&self, folder: &Path) -> bool {
        let real = real_parent(folder).join(folder.file_name().unwrap_or_default());
        let is_hidden = |within: &Path| within.iter().any(|name| name.as_encoded_bytes().starts_with(b"."));
        self.roots
            .iter()
            .any(|root| real.strip_prefix(&root.path).is_ok_and(|within| !is_hidden(within)))
    }

    /// Whether a symbolic link in some indexed folder leads to this file.
    pub(super) fn is_linked(&self, path: &Path) -> bool {
        let find = || {
            let entries = self
                .roots
                .iter()
                .flat_map(|root| WalkDir::new(&root.path).follow_links(true))
                .flatten();
            entries
                .filter(|entry| entry.path_is_symlink())
                .filter_map(|link| link.path().canonicalize().ok())
                .collect()
        };
        self.linked.get_or_init(find).contains(path)
    }
}

impl Root {
    fn name(&self, id: &str) -> Option<PathBuf> {
        let list = || {
            let listing = list_selected(
                &self.path,
                &FileSelection {
                    prefix: self.prefix.clone(),
                    ..FileSelection::default()
                },
            );
            listing.all().into_iter().map(|file| (file.id, file.name)).collect()
        };
        match id.starts_with(&digest_prefix(&self.prefix)) {
            true => self.listed.get_or_init(list).get(id).cloned(),
            false => Some(PathBuf::from(id.strip_prefix(&self.prefix)?)).filter(|name| stays_inside(name)),
        }
    }
}

/// Ids come from whoever may store an image, and must not lead out of a folder.
pub(crate) fn stays_inside(name: &Path) -> bool {
    name.components()
        .all(|part| matches!(part, std::path::Component::Normal(_)))
}
