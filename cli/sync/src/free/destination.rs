//! Chooses where files go: into a folder, or into the trash, as freedesktop.org specifies it and as macOS has it. Blocks.

use std::collections::HashSet;
use std::ffi::{OsStr, OsString};
use std::fs::DirBuilder;
use std::io::{Error, Result};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use super::check::Checked;
use super::folders::stays_inside;
use super::moves::{Move, device};
use crate::error::SyncError;

const IS_MAC: bool = cfg!(target_os = "macos");
/// Most files of one name in one place.
const MAX_NAMESAKES: usize = 100_000;
const MAX_NAME_BYTES: usize = 235;

pub(super) struct Destination {
    /// `None`: the trash.
    folder: Option<PathBuf>,
    taken: HashSet<PathBuf>,
}

impl Destination {
    pub(super) fn new(folder: Option<&Path>) -> std::result::Result<Self, SyncError> {
        let make = |folder: &Path| {
            let made = std::fs::create_dir_all(folder).and_then(|()| folder.canonicalize());
            made.map_err(SyncError::io(format!("make the folder {}", folder.display())))
        };
        Ok(Self {
            folder: folder.map(make).transpose()?,
            taken: HashSet::new(),
        })
    }

    /// To names that nothing has. A folder gets the subfolders of the ids.
    pub(super) fn moves_for(&mut self, one: &Checked) -> Result<Vec<Move>> {
        let (folder, notes) = match &self.folder {
            Some(folder) => {
                let within = Path::new(&one.going.id).parent().filter(|within| stays_inside(within));
                (folder.join(within.unwrap_or(Path::new(""))), None)
            }
            None if IS_MAC => (trash_for(&one.going.path)?, None),
            None => trash_for(&one.going.path).map(|trash| (trash.join("files"), Some(trash.join("info"))))?,
        };
        // A picture and its sidecars get the same number, so that they still belong together.
        let numbered = |number: usize| {
            Vec::from_iter(one.files.iter().map(|file| {
                let mut name = OsString::from(if number == 1 {
                    String::new()
                } else {
                    format!("{number}-")
                });
                name.push(shortened(file.path.file_name().unwrap_or_default()));
                let note = notes
                    .as_ref()
                    .map(|notes| notes.join(&name).with_added_extension("trashinfo"));
                Move::new(&file.path, folder.join(name), note, file.digest)
            }))
        };
        let is_free = |path: &Path| !self.taken.contains(path) && path.symlink_metadata().is_err();
        let moves = (1..=MAX_NAMESAKES)
            .map(numbered)
            .find(|moves| moves.iter().flat_map(Move::places).all(is_free));
        let moves =
            moves.ok_or_else(|| Error::other(format!("{} has too many files of its name", folder.display())))?;
        self.taken
            .extend(moves.iter().flat_map(Move::places).map(Path::to_owned));
        Ok(moves)
    }
}

/// The end of a name that leaves no room for a number and the extension of the trash's note.
fn shortened(name: &OsStr) -> OsString {
    let text = name.to_string_lossy();
    if name.len() <= MAX_NAME_BYTES {
        name.to_owned()
    } else {
        text[text.ceil_char_boundary(text.len() - MAX_NAME_BYTES)..].into()
    }
}

/// The trash on the disk of `file`: the user's own, or one at the top of that disk.
fn trash_for(file: &Path) -> Result<PathBuf> {
    let variable = |name| {
        std::env::var_os(name)
            .map(PathBuf::from)
            .filter(|path| path.is_absolute())
    };
    let own = match IS_MAC {
        true => variable("HOME").map(|home| home.join(".Trash")),
        false => variable("XDG_DATA_HOME")
            .or_else(|| Some(variable("HOME")?.join(".local/share")))
            .map(|data| data.join("Trash")),
    };
    let (disk, user) = (device(file), rustix::process::getuid().as_raw());
    let top = file
        .ancestors()
        .skip(1)
        .take_while(|folder| device(folder) == disk)
        .last();
    let of_disk = top.map(|top| {
        top.join(if IS_MAC {
            format!(".Trashes/{user}")
        } else {
            format!(".Trash-{user}")
        })
    });
    let none = |why: &dyn std::fmt::Display| {
        Error::other(format!("its disk has no trash ({why}); --to names a folder instead"))
    };
    let trash = own
        .filter(|own| device(own) == disk)
        .or(of_disk)
        .ok_or_else(|| none(&"it is no folder"))?;
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&trash)
        .map_err(|error| none(&error))?;
    // On a shared disk, somebody else may have put a link or a folder of theirs there. Disks without owners show one for all.
    let owners = [user, file.metadata()?.uid()];
    let is_own = trash
        .symlink_metadata()
        .is_ok_and(|found| found.is_dir() && owners.contains(&found.uid()));
    if is_own {
        Ok(trash)
    } else {
        Err(none(&format_args!("{} is not yours", trash.display())))
    }
}
