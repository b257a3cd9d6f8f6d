//! Folders, both on the disk and as the model knows them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

/// Stands for the bytes of a picture, and for the time of its file.
pub(super) type Picture = usize;

/// The subfolder at which a disk is mounted.
pub(super) const USB: &str = "usb/";

/// Several pictures have the same size.
pub(super) fn bytes(picture: Picture) -> Vec<u8> {
    [
        b"\xFF\xD8\xFF",
        format!("{picture:04}{}", "x".repeat(picture % 3)).as_bytes(),
    ]
    .concat()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Usb {
    Mounted,
    Unplugged,
    Forbidden,
}

#[derive(Debug)]
pub(super) struct Folder {
    pub(super) path: PathBuf,
    /// All files by id, also those that cannot be read now.
    pub(super) files: BTreeMap<String, Picture>,
    pub(super) usb: Usb,
    /// Pictures whose files may not be read.
    pub(super) forbidden: BTreeSet<Picture>,
    /// The whole folder is on a disk that was taken away.
    is_away: bool,
}

impl Folder {
    pub(super) fn new(path: PathBuf) -> Self {
        fs::create_dir_all(path.join(USB)).unwrap();
        Self {
            path,
            files: BTreeMap::new(),
            usb: Usb::Mounted,
            forbidden: BTreeSet::new(),
            is_away: false,
        }
    }

    /// Whether a list of the folder would show a file with this id.
    pub(super) fn shows(&self, id: &str) -> bool {
        self.usb == Usb::Mounted || !id.starts_with(USB)
    }

    pub(super) fn readable(&self) -> impl Iterator<Item = (&String, Picture)> {
        let files = self.files.iter().map(|(id, picture)| (id, *picture));
        files.filter(|(id, picture)| self.shows(id) && !self.forbidden.contains(picture))
    }

    pub(super) fn write(&mut self, id: &str, picture: Picture) {
        let temporary = self.path.with_extension("new");
        fs::write(&temporary, bytes(picture)).unwrap();
        let file = fs::File::options().append(true).open(&temporary).unwrap();
        file.set_modified(UNIX_EPOCH + Duration::from_secs(1_600_000_000 + picture as u64))
            .unwrap();
        fs::rename(temporary, self.path.join(id)).unwrap();
        self.files.insert(id.to_owned(), picture);
    }

    pub(super) fn rename(&mut self, from: &str, to: &str) {
        fs::rename(self.path.join(from), self.path.join(to)).unwrap();
        let picture = self.files.remove(from).unwrap();
        self.files.insert(to.to_owned(), picture);
    }

    pub(super) fn delete(&mut self, id: &str) {
        fs::remove_file(self.path.join(id)).unwrap();
        self.files.remove(id);
    }

    pub(super) fn forbid(&mut self, id: &str) {
        set_mode(&self.path.join(id), 0);
        self.forbidden.insert(self.files[id]);
    }

    pub(super) fn forbid_usb(&mut self) {
        set_mode(&self.path.join(USB), 0);
        self.usb = Usb::Forbidden;
    }

    /// Leaves a mount point with the empty file `litter`.
    pub(super) fn unplug_usb(&mut self, litter: &str) {
        let mount_point = self.path.with_extension("mount-point");
        fs::create_dir_all(mount_point.join(litter).parent().unwrap()).unwrap();
        fs::write(mount_point.join(litter), "").unwrap();
        self.swap_usb();
        self.usb = Usb::Unplugged;
    }

    /// Exchanges the disk and its mount point in one step, as mounting does.
    fn swap_usb(&self) {
        use rustix::fs::{CWD, RenameFlags, renameat_with};
        let usb = self.path.join("usb");
        let other = self.path.with_extension("mount-point");
        renameat_with(CWD, usb, CWD, other, RenameFlags::EXCHANGE).unwrap();
    }

    pub(super) fn set_away(&mut self, is_away: bool) {
        let away = self.path.with_extension("away");
        match (std::mem::replace(&mut self.is_away, is_away), is_away) {
            (false, true) => fs::rename(&self.path, away).unwrap(),
            (true, false) => fs::rename(away, &self.path).unwrap(),
            _ => {}
        }
    }

    /// Plugs in all disks, and permits everything.
    pub(super) fn restore(&mut self) {
        self.set_away(false);
        match std::mem::replace(&mut self.usb, Usb::Mounted) {
            Usb::Unplugged => self.swap_usb(),
            Usb::Forbidden => set_mode(&self.path.join(USB), 0o755),
            Usb::Mounted => {}
        }
        self.files.keys().for_each(|id| set_mode(&self.path.join(id), 0o644));
        self.forbidden.clear();
    }
}

impl Drop for Folder {
    /// Only root could delete a forbidden folder.
    fn drop(&mut self) {
        self.restore();
    }
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}
