//! Moves files to the trash or to another folder for `omma duplicates clean`, and moves them back on undo. All
//! functions block.
//!
//! At every moment, even if the process is killed, the source or the destination has the complete file with its
//! extended attributes, permissions and times. No existing file is ever overwritten.

use std::ffi::OsString;
use std::fs::{File, FileTimes, Metadata, OpenOptions};
use std::io::{Error, ErrorKind, Result, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use omma_sync::hash_file;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use crate::names::parent;
use crate::snapshot::Stat;
use crate::xattrs::Xattrs;

/// The bytes that are percent-encoded in the path of a `.trashinfo` file.
const TRASH_INFO_ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-').remove(b'_');

/// The planned move of one file. The paths are not `PathBuf`s, because serde rejects those unless they are UTF-8.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Move {
    source: OsString,
    destination: OsString,
    /// The `.trashinfo` file that tells a file manager where the file came from.
    trash_info: Option<OsString>,
    /// The BLAKE3 hash of the file's content.
    digest: [u8; 32],
}

/// The result of [`Move::revert`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RevertOutcome {
    Restored,
    /// The file was never moved, or is already back.
    InPlace,
    /// The file is in neither place. It may have been deleted, or its disk may be unmounted or its folder renamed.
    Missing,
}

/// Moves an image file and its sidecars (companion files, such as `a.xmp` for `a.jpg`). If one move fails, the earlier
/// moves are reverted.
pub(crate) fn apply_all(moves: &[Move]) -> Result<()> {
    for (index, file_move) in moves.iter().enumerate() {
        if let Err(error) = file_move.apply() {
            for applied_move in &moves[..index] {
                // If the revert fails too, the journal still lists the move, so that undo can try again.
                let _ = applied_move.revert();
            }
            return Err(error);
        }
    }
    Ok(())
}

impl Move {
    pub(crate) fn new(source: &Path, destination: PathBuf, trash_info: Option<PathBuf>, digest: blake3::Hash) -> Self {
        Self {
            source: source.into(),
            destination: destination.into(),
            trash_info: trash_info.map(Into::into),
            digest: digest.into(),
        }
    }

    pub(crate) fn source(&self) -> &Path {
        Path::new(&self.source)
    }

    pub(crate) fn destination(&self) -> &Path {
        Path::new(&self.destination)
    }

    /// Returns the paths of the files that the move creates.
    pub(crate) fn created_paths(&self) -> impl Iterator<Item = &Path> {
        std::iter::once(&self.destination)
            .chain(&self.trash_info)
            .map(Path::new)
    }

    pub(crate) fn is_done(&self) -> bool {
        !exists(self.source()) && exists(self.destination())
    }

    pub(crate) fn is_at_source(&self) -> bool {
        self.has_content(self.source())
    }

    pub(crate) fn is_at_destination(&self) -> bool {
        self.has_content(self.destination())
    }

    /// Returns true if `path` is a regular file with the recorded content, and not a link to one.
    fn has_content(&self, path: &Path) -> bool {
        path.symlink_metadata().is_ok_and(|metadata| metadata.is_file())
            && hash_file(path).is_ok_and(|digest| digest == self.digest)
    }

    pub(crate) fn apply(&self) -> Result<()> {
        let result = self
            .write_trash_info()
            .and_then(|()| self.transfer(self.source(), self.destination()));
        if result.is_err() {
            self.remove_trash_info();
        }
        result
    }

    /// Reverts the move, even if it was only partly applied.
    ///
    /// # Errors
    /// Fails if the file's old name is taken, or if the file cannot be moved. It then stays at its destination.
    pub(crate) fn revert(&self) -> Result<RevertOutcome> {
        // Remove any incomplete copy that a killed process has left behind.
        for path in [self.source(), self.destination()] {
            let _ = std::fs::remove_file(partial_path(path));
        }

        let outcome = if !self.is_at_destination() {
            if !self.is_at_source() {
                return Ok(RevertOutcome::Missing);
            }
            RevertOutcome::InPlace
        } else if exists(self.source()) {
            self.remove_second_copy()?;
            RevertOutcome::InPlace
        } else {
            self.transfer(self.destination(), self.source())?;
            RevertOutcome::Restored
        };
        self.remove_trash_info();
        Ok(outcome)
    }

    /// Removes the file at the destination if the source is a separate, complete copy of it. A process leaves two such
    /// copies if it is killed during a move between file systems.
    fn remove_second_copy(&self) -> Result<()> {
        let source = self.source();
        let destination = self.destination();
        let conflict_error =
            |problem: &str| Error::other(format!("{problem}, so it stays at {}", destination.display()));

        if !self.is_at_source() {
            return Err(conflict_error("another file has its name now"));
        }
        if Stat::read(source)?.is_same_file(&Stat::read(destination)?) {
            return Err(conflict_error(
                "its old path is now a link to the moved file or its folder",
            ));
        }
        let lost_xattrs = Xattrs::read(destination)?.missing_from(&Xattrs::read(source)?);
        if !lost_xattrs.is_empty() {
            return Err(conflict_error(
                "a copy without its extended attributes has its name now",
            ));
        }
        std::fs::remove_file(destination)
    }

    fn trash_info_header(&self) -> String {
        let path = percent_encode(self.source.as_encoded_bytes(), TRASH_INFO_ESCAPED);
        format!("[Trash Info]\nPath={path}\n")
    }

    fn write_trash_info(&self) -> Result<()> {
        let Some(path) = self.trash_info.as_deref().map(Path::new) else {
            return Ok(());
        };
        let now = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
        let content = format!(
            "{}DeletionDate={}\n",
            self.trash_info_header(),
            now.trim_end_matches('Z')
        );

        std::fs::create_dir_all(parent(path))?;
        File::create_new(path)?.write_all(content.as_bytes())
    }

    /// Removes the `.trashinfo` file, unless it now describes another file. A killed process may have left it empty.
    fn remove_trash_info(&self) {
        let Some(path) = &self.trash_info else {
            return;
        };
        let describes_this_move = std::fs::read_to_string(path)
            .is_ok_and(|content| content.is_empty() || content.starts_with(&self.trash_info_header()));
        if describes_this_move && !exists(self.destination()) {
            let _ = std::fs::remove_file(path);
        }
    }

    /// Renames the file. Between file systems, copies and verifies it, and only then removes the original.
    fn transfer(&self, from: &Path, to: &Path) -> Result<()> {
        std::fs::create_dir_all(parent(to))?;
        match rename_no_replace(from, to) {
            Err(error) if error.kind() == ErrorKind::CrossesDevices => {}
            result => return result,
        }

        let stat_before_copy = Stat::read(from)?;
        let partial_copy = partial_path(to);
        if let Err(error) = self
            .copy(from, &partial_copy)
            .and_then(|()| rename_no_replace(&partial_copy, to))
        {
            let _ = std::fs::remove_file(&partial_copy);
            return Err(error);
        }
        sync_folder(parent(to));

        // Remove the original only if it has not changed during the copy. If it has vanished, `Stat::read` fails, and
        // the early return keeps the copy, which may now be the only one.
        let removal_result = if Stat::read(from)? == stat_before_copy {
            std::fs::remove_file(from)
        } else {
            Err(Error::other("it changed while it was being copied"))
        };
        if removal_result.is_err() && exists(from) {
            let _ = std::fs::remove_file(to);
        }
        removal_result
    }

    /// Copies a file with its metadata, and verifies the copy.
    fn copy(&self, from: &Path, to: &Path) -> Result<()> {
        let mut original = File::open(from)?;
        let metadata = original.metadata()?;
        let mut copy = OpenOptions::new().write(true).create_new(true).mode(0o600).open(to)?;

        std::io::copy(&mut original, &mut copy)?;
        copy.sync_all()?;
        if !self.has_content(to) {
            return Err(Error::other("its copy has different content"));
        }

        // Only root can change a file's owner. For other users this fails, and they own the copy, as with `mv`.
        let _ = fchown(&copy, None, Some(metadata.gid()));
        let _ = fchown(&copy, Some(metadata.uid()), None);
        Xattrs::read(from)?.write(to)?;
        copy_permissions_and_times(&metadata, &copy)?;
        copy.sync_all()
    }
}

fn copy_permissions_and_times(original: &Metadata, copy: &File) -> Result<()> {
    let times = FileTimes::new()
        .set_accessed(original.accessed()?)
        .set_modified(original.modified()?);
    copy.set_times(times)?;
    // Some file systems reject this call and others ignore it, so check the resulting mode instead of the error.
    let _ = copy.set_permissions(original.permissions());

    let copy_metadata = copy.metadata()?;
    if copy_metadata.mode() != original.mode() {
        return Err(Error::other("the destination cannot store its permissions"));
    }
    // NTFS and SMB round times to 100 ns, so compare them only to the microsecond.
    let microseconds = |metadata: &Metadata| (metadata.mtime(), metadata.mtime_nsec() / 1000);
    if microseconds(&copy_metadata) != microseconds(original) {
        return Err(Error::other("the destination cannot store its modification time"));
    }
    Ok(())
}

/// Returns true if there is any entry at `path`, even a broken link.
pub(crate) fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

/// Makes the entries of a folder durable, on the file systems that support it.
pub(crate) fn sync_folder(folder: &Path) {
    let _ = File::open(folder).and_then(|folder| folder.sync_all());
}

/// Returns the temporary path of a copy until it is complete. The name is short, however long the file's name is.
fn partial_path(path: &Path) -> PathBuf {
    let digest = blake3::hash(path.as_os_str().as_encoded_bytes()).to_hex();
    path.with_file_name(format!(".omma-{}.part", &digest[..16]))
}

/// Renames a file, and fails if `to` exists.
fn rename_no_replace(from: &Path, to: &Path) -> Result<()> {
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        // Network file systems do not support `NOREPLACE`, so fall back to a check followed by a plain rename.
        Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) if !exists(to) => std::fs::rename(from, to),
        result => Ok(result?),
    }
}

#[cfg(test)]
mod tests;
