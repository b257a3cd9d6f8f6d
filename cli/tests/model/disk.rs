//! Applies changes to a real folder, and tracks its expected state.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

/// A number that determines the content and modification time of a file.
pub(super) type ContentId = usize;

/// The subfolder at which a disk is mounted.
pub(super) const USB: &str = "usb/";

/// Returns a file's content. Different contents often have the same size, to challenge rename detection.
pub(super) fn file_bytes(content: ContentId) -> Vec<u8> {
    [
        b"\xFF\xD8\xFF",
        format!("{content:04}{}", "x".repeat(content % 3)).as_bytes(),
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
    /// All files by ID, including currently unreadable ones.
    pub(super) files: BTreeMap<String, ContentId>,
    pub(super) usb: Usb,
    /// The contents of the files that have no read permission.
    pub(super) forbidden: BTreeSet<ContentId>,
    /// Whether the whole folder is on an unmounted disk.
    is_offline: bool,
}

impl Folder {
    pub(super) fn new(path: PathBuf) -> Self {
        fs::create_dir_all(path.join(USB)).unwrap();
        Self {
            path,
            files: BTreeMap::new(),
            usb: Usb::Mounted,
            forbidden: BTreeSet::new(),
            is_offline: false,
        }
    }

    /// Returns whether a listing would include a file with this ID.
    pub(super) fn is_visible(&self, id: &str) -> bool {
        self.usb == Usb::Mounted || !id.starts_with(USB)
    }

    pub(super) fn readable(&self) -> impl Iterator<Item = (&String, ContentId)> {
        let files = self.files.iter().map(|(id, content)| (id, *content));
        files.filter(|(id, content)| self.is_visible(id) && !self.forbidden.contains(content))
    }

    pub(super) fn write(&mut self, id: &str, content: ContentId) {
        let temporary = self.path.with_extension("new");
        fs::write(&temporary, file_bytes(content)).unwrap();
        let file = fs::File::options().append(true).open(&temporary).unwrap();
        file.set_modified(UNIX_EPOCH + Duration::from_secs(1_600_000_000 + content as u64))
            .unwrap();
        fs::rename(temporary, self.path.join(id)).unwrap();
        self.files.insert(id.to_owned(), content);
    }

    pub(super) fn rename(&mut self, from: &str, to: &str) {
        fs::rename(self.path.join(from), self.path.join(to)).unwrap();
        let content = self.files.remove(from).unwrap();
        self.files.insert(to.to_owned(), content);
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

    /// Unmounts the disk, leaving a mount point that contains the empty file `stray_file`.
    pub(super) fn unplug_usb(&mut self, stray_file: &str) {
        let mount_point = self.path.with_extension("mount-point");
        fs::create_dir_all(mount_point.join(stray_file).parent().unwrap()).unwrap();
        fs::write(mount_point.join(stray_file), "").unwrap();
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

    pub(super) fn set_offline(&mut self, is_offline: bool) {
        let offline_path = self.path.with_extension("away");
        match (std::mem::replace(&mut self.is_offline, is_offline), is_offline) {
            (false, true) => fs::rename(&self.path, offline_path).unwrap(),
            (true, false) => fs::rename(offline_path, &self.path).unwrap(),
            _ => {}
        }
    }

    /// Mounts all disks, and restores all permissions.
    pub(super) fn restore(&mut self) {
        self.set_offline(false);
        match std::mem::replace(&mut self.usb, Usb::Mounted) {
            Usb::Unplugged => self.swap_usb(),
            Usb::Forbidden => set_mode(&self.path.join(USB), 0o755),
            Usb::Mounted => {}
        }
        for id in self.files.keys() {
            set_mode(&self.path.join(id), 0o644);
        }
        self.forbidden.clear();
    }
}

impl Drop for Folder {
    /// Restores the permissions, so that the folder can be deleted.
    fn drop(&mut self) {
        self.restore();
    }
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}
