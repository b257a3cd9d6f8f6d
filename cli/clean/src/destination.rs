//! Chooses where `omma duplicates clean` moves redundant files: into a folder, or into the trash. All functions block.
//!
//! The trash follows the freedesktop.org Trash specification, except on macOS.

use std::collections::HashSet;
use std::ffi::{OsStr, OsString};
use std::fmt::Display;
use std::fs::DirBuilder;
use std::io::{Error, Result};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use omma_sync::is_safe_relative_path;

use crate::check::ApprovedFile;
use crate::libraries::UserFolders;
use crate::moves::{Move, exists};
use crate::snapshot::FileSnapshot;

const IS_MACOS: bool = cfg!(target_os = "macos");
/// The maximum number of files with the same original name in one destination folder.
const MAX_SAME_NAME_FILES: usize = 100_000;
/// The longest name that stays within the usual limit of 255 bytes after a numeric prefix and `.trashinfo` are added.
const MAX_NAME_BYTES: usize = 235;

/// Assigns unused paths to the files of one run.
pub(crate) struct Destination {
    /// The canonical path of the folder, or `None` for the trash.
    folder: Option<PathBuf>,
    user_folders: UserFolders,
    /// The paths that were assigned, but may not exist yet.
    assigned_paths: HashSet<PathBuf>,
}

/// The folders that receive the files of one image.
struct TargetFolders {
    files: PathBuf,
    /// The folder for the `.trashinfo` files, which record where each trashed file came from.
    trash_info: Option<PathBuf>,
}

impl Destination {
    /// Creates `folder` if it does not exist. Without a folder, files go to the trash.
    pub(crate) fn new(folder: Option<&Path>) -> Result<Self> {
        if let Some(folder) = folder {
            std::fs::create_dir_all(folder)?;
        }
        Ok(Self {
            folder: folder.map(Path::canonicalize).transpose()?,
            user_folders: UserFolders::from_environment(),
            assigned_paths: HashSet::new(),
        })
    }

    /// Plans the moves of an image file and its sidecars. If any of their names is taken at the destination, all get
    /// the same numeric prefix, such as `2-a.jpg` and `2-a.xmp`, so that the names still match.
    pub(crate) fn plan_moves(&mut self, approved_file: &ApprovedFile) -> Result<Vec<Move>> {
        let target_folders = self.target_folders(approved_file)?;

        for number in 1..=MAX_SAME_NAME_FILES {
            let moves: Vec<Move> = approved_file
                .files()
                .map(|file| target_folders.plan_move(file, number))
                .collect();
            let paths: Vec<PathBuf> = moves.iter().flat_map(Move::created_paths).map(Path::to_owned).collect();
            if paths
                .iter()
                .all(|path| !self.assigned_paths.contains(path) && !exists(path))
            {
                self.assigned_paths.extend(paths);
                return Ok(moves);
            }
        }
        let folder = target_folders.files.display();
        Err(Error::other(format!("{folder} has too many files of that name")))
    }

    fn target_folders(&self, approved_file: &ApprovedFile) -> Result<TargetFolders> {
        if let Some(folder) = &self.folder {
            // An image's ID is normally its relative path. Recreate the folders of that path in the destination.
            let subfolder = Path::new(&approved_file.planned.id)
                .parent()
                .filter(|path| is_safe_relative_path(path));
            return Ok(TargetFolders {
                files: folder.join(subfolder.unwrap_or(Path::new(""))),
                trash_info: None,
            });
        }

        let trash = self.trash_for(&approved_file.planned.path)?;
        if IS_MACOS {
            return Ok(TargetFolders {
                files: trash,
                trash_info: None,
            });
        }
        Ok(TargetFolders {
            files: trash.join("files"),
            trash_info: Some(trash.join("info")),
        })
    }

    /// Returns the trash on the file system of `file`, and creates it if necessary. That is the trash in the user's
    /// home folder, or one at the mount point.
    fn trash_for(&self, file: &Path) -> Result<PathBuf> {
        let uid = rustix::process::getuid().as_raw();
        let home_trash = if IS_MACOS {
            self.user_folders.home.as_ref().map(|home| home.join(".Trash"))
        } else {
            self.user_folders.data.as_ref().map(|data| data.join("Trash"))
        };
        let mount_trash_name = if IS_MACOS {
            format!(".Trashes/{uid}")
        } else {
            format!(".Trash-{uid}")
        };

        let file_device = device(file);
        let folders = file.ancestors().skip(1);
        let mount_point = folders.take_while(|folder| device(folder) == file_device).last();
        let trash = home_trash
            .filter(|trash| device(trash) == file_device)
            .or(mount_point.map(|folder| folder.join(mount_trash_name)))
            .ok_or_else(|| no_trash_error("the file is a mount point"))?;
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&trash)
            .map_err(no_trash_error)?;

        // On a shared disk, another user may have created the trash path first, so check its owner. The owner of `file`
        // is accepted too, because file systems such as FAT report one fixed owner for everything.
        let trusted_owners = [uid, file.metadata()?.uid()];
        let metadata = trash.symlink_metadata()?;
        if !metadata.is_dir() || !trusted_owners.contains(&metadata.uid()) {
            return Err(no_trash_error(format!(
                "{} is not a folder that you own",
                trash.display()
            )));
        }
        Ok(trash)
    }
}

impl TargetFolders {
    /// Plans the move of a file. If `number` is greater than 1, it is prepended to the file's name.
    fn plan_move(&self, file: &FileSnapshot, number: usize) -> Move {
        let mut name = OsString::new();
        if number > 1 {
            name.push(format!("{number}-"));
        }
        name.push(shorten(file.path.file_name().unwrap_or_default()));

        let trash_info = self
            .trash_info
            .as_ref()
            .map(|folder| folder.join(&name).with_added_extension("trashinfo"));
        Move::new(&file.path, self.files.join(name), trash_info, file.digest)
    }
}

fn no_trash_error(cause: impl Display) -> Error {
    Error::other(format!("its disk has no trash ({cause}); name a folder with --to"))
}

/// Returns the last [`MAX_NAME_BYTES`] of a name.
fn shorten(name: &OsStr) -> OsString {
    if name.len() <= MAX_NAME_BYTES {
        return name.to_owned();
    }
    let text = name.to_string_lossy();
    let start = text.ceil_char_boundary(text.len() - MAX_NAME_BYTES);
    text[start..].into()
}

/// Returns the device number of `path`, or of its nearest ancestor that exists.
fn device(path: &Path) -> Option<u64> {
    let metadata = path.ancestors().find_map(|ancestor| ancestor.metadata().ok())?;
    Some(metadata.dev())
}
