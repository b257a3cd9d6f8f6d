//! Keeps the files of a node private to the user that runs it.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use rustix::fs::Mode;

/// The permission bits of the group and of other users.
const GROUP_AND_OTHERS: u32 = 0o077;
/// The names of a node's files and folders, up to the first dot or hyphen.
const ENTRY_STEMS: [&str; 9] = [
    "damaged",
    "fenced",
    "generation",
    "lock",
    "models",
    "node",
    "query",
    "raft",
    "state",
];

/// Creates the data folder if it is missing, and takes all access to the node's files away from other users. Sets the
/// process's umask, which does the same for all later files, whichever library creates them.
///
/// The folder itself keeps its mode if it also has other content, or belongs to another user. That is the case for the
/// root of a Kubernetes volume, whose mode tells the kubelet that it need not change the owner of every file.
///
/// # Errors
/// Fails if the folder cannot be created or listed.
pub(crate) fn make_private(folder: &Path) -> io::Result<()> {
    // Missing parents get the usual mode, because other programs may share them.
    if let Some(parent) = folder.parent() {
        std::fs::create_dir_all(parent)?;
    }
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    std::fs::create_dir_all(folder)?;

    let mut has_other_content = false;
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        if is_node_entry(&entry.file_name().to_string_lossy()) {
            restrict(&entry.path());
        } else {
            has_other_content = true;
        }
    }
    if !has_other_content {
        restrict(folder);
    }
    Ok(())
}

fn is_node_entry(name: &str) -> bool {
    name.split(['.', '-'])
        .next()
        .is_some_and(|stem| ENTRY_STEMS.contains(&stem))
}

/// Makes `path` private, if it belongs to this user. A failure is only logged, because some file systems have no modes.
fn restrict(path: &Path) {
    let result = std::fs::metadata(path).and_then(|metadata| {
        let is_own = metadata.uid() == rustix::process::geteuid().as_raw();
        if !is_own || metadata.mode() & GROUP_AND_OTHERS == 0 {
            return Ok(());
        }
        std::fs::set_permissions(path, Permissions::from_mode(metadata.mode() & !GROUP_AND_OTHERS))
    });
    if let Err(error) = result {
        tracing::warn!(path = %path.display(), %error, "cannot keep other users from reading this node's data");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create_public(path: &Path) {
        std::fs::create_dir_all(path).unwrap();
        std::fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
    }

    fn mode(path: &Path) -> u32 {
        path.metadata().unwrap().mode() & 0o777
    }

    #[test]
    fn only_what_belongs_to_the_node_becomes_private() {
        let parent = tempfile::tempdir().unwrap();
        let folder = parent.path().join("data");
        let own_entries = ["state", "query-samples", "damaged-1f", "node.json"].map(|name| folder.join(name));
        let other_entry = folder.join("lost+found");
        for path in own_entries.iter().chain([&folder, &other_entry]) {
            create_public(path);
        }

        make_private(&folder).unwrap();
        assert_eq!(own_entries.map(|path| mode(&path)), [0o700; 4]);
        assert_eq!([mode(&folder), mode(&other_entry)], [0o755; 2]);

        std::fs::remove_dir(other_entry).unwrap();
        make_private(&folder).unwrap();
        assert_eq!(mode(&folder), 0o700);

        std::fs::write(folder.join("later"), "").unwrap();
        assert_eq!(mode(&folder.join("later")), 0o600);
    }
}
