//! Keeps other users of the machine from reading a repository that is a folder.

use std::fs::Permissions;
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use omma_cli_common::store::StoreLocation;
use omma_terminal::output::print_note;
use rustix::fs::Mode;

use super::layout::{COLLECTIONS, LOCKS, MANIFESTS};

const GROUP_AND_OTHERS: u32 = 0o077;

/// Denies other users access to all files and folders that this process creates.
pub(super) fn make_new_files_private() {
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
}

/// Denies other users access to the repository's subfolders, and thus to the existing files that a backup reuses. The
/// folder itself keeps its mode, because it may have other content. A failure is only reported, because some file
/// systems have no modes.
pub(super) fn make_existing_files_private(location: &StoreLocation) {
    let StoreLocation::Folder(root) = location else {
        return;
    };
    for folder in [COLLECTIONS, MANIFESTS, LOCKS].map(|name| root.join(name)) {
        if let Err(error) = restrict(&folder)
            && error.kind() != ErrorKind::NotFound
        {
            print_note(format!(
                "omma: cannot keep other users from reading {}: {error}",
                folder.display()
            ));
        }
    }
}

fn restrict(folder: &Path) -> io::Result<()> {
    let mode = folder.metadata()?.permissions().mode();
    if mode & GROUP_AND_OTHERS == 0 || has_default_acl(folder) {
        return Ok(());
    }
    std::fs::set_permissions(folder, Permissions::from_mode(mode & !GROUP_AND_OTHERS))
}

/// Returns whether `folder` is shared on purpose. Clearing its group bits would disable the entries of its ACL.
fn has_default_acl(folder: &Path) -> bool {
    // With an empty buffer, the call only returns the size of the value.
    rustix::fs::getxattr(folder, "system.posix_acl_default", &mut [0_u8; 0]).is_ok()
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use rustix::fs::XattrFlags;

    use super::*;

    #[test]
    fn a_folder_with_a_default_acl_stays_shared() {
        // Version 2 of the kernel's encoding, with the tag, permissions and ID of "user::rwx,group::r-x,other::---".
        let mut acl = 2_u32.to_le_bytes().to_vec();
        for (tag, permissions) in [(0x01_u16, 7_u16), (0x04, 5), (0x20, 0)] {
            acl.extend([tag, permissions, u16::MAX, u16::MAX].map(u16::to_le_bytes).concat());
        }
        let root = tempfile::tempdir().unwrap();
        let folders = [COLLECTIONS, MANIFESTS].map(|name| root.path().join(name));
        for folder in &folders {
            std::fs::create_dir(folder).unwrap();
            std::fs::set_permissions(folder, Permissions::from_mode(0o750)).unwrap();
        }
        rustix::fs::setxattr(&folders[0], "system.posix_acl_default", &acl, XattrFlags::empty()).unwrap();

        make_existing_files_private(&StoreLocation::Folder(root.path().to_owned()));
        let modes = folders.map(|folder| folder.metadata().unwrap().permissions().mode() & 0o777);
        assert_eq!(modes, [0o750, 0o700]);
    }
}
