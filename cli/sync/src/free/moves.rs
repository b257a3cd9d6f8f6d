//! Moves files so that at every moment, also after a kill, one of the two places has all their bytes, and nothing is overwritten. Blocks.

use std::ffi::OsString;
use std::fs::{File, FileTimes};
use std::io::{Error, ErrorKind, Result, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use crate::sources::stamp::digest_of;

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-').remove(b'_');

/// One file's way. The paths need not be UTF-8.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Move {
    from: OsString,
    to: OsString,
    /// The file that tells the trash where it came from.
    note: Option<OsString>,
    digest: [u8; 32],
    /// The device that it goes to.
    disk: Option<u64>,
}

/// Where a file is after [`Move::back`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Back {
    Restored,
    /// It had not been moved, or is back already.
    InPlace,
    /// It is in neither place: the trash was emptied.
    Gone,
}

/// Moves a picture and its companions, or none of them.
pub(super) fn away(moves: &[Move]) -> Result<()> {
    let Some((done, error)) = moves
        .iter()
        .enumerate()
        .find_map(|(at, one)| Some((at, one.away().err()?)))
    else {
        return Ok(());
    };
    // What cannot come back now is in the journal.
    moves[..done].iter().for_each(|one| drop(one.back()));
    Err(error)
}

impl Move {
    pub(super) fn new(from: &Path, to: PathBuf, note: Option<PathBuf>, digest: blake3::Hash) -> Self {
        Self {
            from: from.into(),
            disk: device(&to),
            to: to.into(),
            note: note.map(Into::into),
            digest: digest.into(),
        }
    }

    pub(super) fn source(&self) -> &Path {
        Path::new(&self.from)
    }

    /// The files that it creates.
    pub(super) fn places(&self) -> impl Iterator<Item = &Path> {
        [&self.to].into_iter().chain(&self.note).map(Path::new)
    }

    pub(super) fn is_done(&self) -> bool {
        self.source().symlink_metadata().is_err() && Path::new(&self.to).exists()
    }

    pub(super) fn is_in_place(&self) -> bool {
        self.has_bytes(self.source())
    }

    fn has_bytes(&self, path: &Path) -> bool {
        digest_of(path).is_ok_and(|digest| digest == self.digest)
    }

    fn origin(&self) -> String {
        format!(
            "[Trash Info]\nPath={}\n",
            percent_encode(self.from.as_encoded_bytes(), ESCAPED)
        )
    }

    fn away(&self) -> Result<()> {
        let write_note = |note: &Path| {
            std::fs::create_dir_all(folder_of(note))?;
            let now = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
            File::create_new(note)?
                .write_all(format!("{}DeletionDate={}\n", self.origin(), now.trim_end_matches('Z')).as_bytes())
        };
        let noted = self.note.iter().try_for_each(|note| write_note(Path::new(note)));
        noted
            .and_then(|()| self.carry(self.source(), Path::new(&self.to)))
            .inspect_err(|_| self.remove_note())
    }

    /// Takes back as much of the move as has happened.
    ///
    /// # Errors
    /// If another file has its old name now, or it cannot be moved. It then stays where it is.
    pub(super) fn back(&self) -> Result<Back> {
        let (from, to) = (self.source(), Path::new(&self.to));
        [from, to]
            .into_iter()
            .for_each(|path| drop(std::fs::remove_file(unfinished(path))));
        let outcome = match (from.symlink_metadata(), self.has_bytes(to)) {
            // A kill has come between copying and removing. A link in the old place may lead to the moved file.
            (Ok(old), true) if old.is_file() && self.is_in_place() => {
                std::fs::remove_file(to).map(|()| Back::InPlace)?
            }
            (Ok(_), true) => {
                return Err(Error::other(format!(
                    "another file has its name now, so it stays at {}",
                    to.display()
                )));
            }
            (Err(_), true) => self.carry(to, from).map(|()| Back::Restored)?,
            (Ok(_), false) => Back::InPlace,
            // Its disk may not be there at the moment.
            (Err(_), false) if !folder_of(to).exists() && device(to) != self.disk => {
                return Err(Error::other(format!(
                    "the disk with {} is not there",
                    folder_of(to).display()
                )));
            }
            (Err(_), false) => Back::Gone,
        };
        self.remove_note();
        Ok(outcome)
    }

    /// Unless it is that of another file by now. A kill may have left it empty.
    fn remove_note(&self) {
        let is_ours = |text: String| text.is_empty() || text.starts_with(&self.origin());
        for note in self
            .note
            .iter()
            .filter(|note| std::fs::read_to_string(note).is_ok_and(is_ours) && !Path::new(&self.to).exists())
        {
            drop(std::fs::remove_file(note));
        }
    }

    fn carry(&self, from: &Path, to: &Path) -> Result<()> {
        std::fs::create_dir_all(folder_of(to))?;
        match rename(from, to) {
            Err(error) if error.kind() == ErrorKind::CrossesDevices => {}
            renamed => return renamed,
        }
        let part = unfinished(to);
        let copied = self.copy(from, &part).and_then(|()| rename(&part, to));
        copied.inspect_err(|_| drop(std::fs::remove_file(&part)))?;
        // Some file systems cannot do this for a folder.
        drop(File::open(folder_of(to)).and_then(|folder| folder.sync_all()));
        let is_same = || {
            self.has_bytes(from)
                .then_some(())
                .ok_or_else(|| Error::other("it has changed while it was copied"))
        };
        is_same()
            .and_then(|()| std::fs::remove_file(from))
            .inspect_err(|_| drop(std::fs::remove_file(to)))
    }

    fn copy(&self, from: &Path, to: &Path) -> Result<()> {
        let (mut old, mut new) = (File::open(from)?, File::create_new(to)?);
        let before = old.metadata()?;
        std::io::copy(&mut old, &mut new)?;
        new.set_times(FileTimes::new().set_modified(before.modified()?))?;
        // Memory cards have neither owners nor permissions.
        drop(new.set_permissions(before.permissions()));
        new.sync_all()?;
        self.has_bytes(to)
            .then_some(())
            .ok_or_else(|| Error::other("its copy has other bytes"))
    }
}

/// That of a file, or of the nearest folder above it that exists.
pub(super) fn device(path: &Path) -> Option<u64> {
    path.ancestors()
        .find_map(|path| path.metadata().ok())
        .map(|found| found.dev())
}

fn folder_of(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

/// Where a copy is until it is complete. The name is short, whatever the file's is.
fn unfinished(path: &Path) -> PathBuf {
    path.with_file_name(format!(
        ".omma-{}.part",
        &blake3::hash(path.as_os_str().as_encoded_bytes()).to_hex()[..16]
    ))
}

/// Fails if `to` exists.
fn rename(from: &Path, to: &Path) -> Result<()> {
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        // Network file systems lack the flag.
        Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) if to.symlink_metadata().is_err() => std::fs::rename(from, to),
        renamed => Ok(renamed?),
    }
}
