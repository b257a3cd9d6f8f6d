//! A temporary folder for tests.

use std::path::{Path, PathBuf};

use rustix::fs::{XattrFlags, setxattr};
use tempfile::TempDir;

pub(crate) struct Fixture {
    /// The canonical path of the folder.
    pub(crate) root: PathBuf,
    _folder: TempDir,
}

impl Fixture {
    /// Creates a folder with the given files, each with different content.
    pub(crate) fn new(files: &[&str]) -> Self {
        let fixture = Self::in_folder(&std::env::temp_dir());
        for (position, file) in files.iter().enumerate() {
            fixture.write(file, format!("content {position}"));
        }
        fixture
    }

    pub(crate) fn in_folder(parent: &Path) -> Self {
        let folder = tempfile::Builder::new().prefix("omma").tempdir_in(parent).unwrap();
        // Use a subfolder with a fixed name. The checks that decide whether a file is safe to remove look at folder
        // names, so the random name of the temporary folder could trigger one of them by accident.
        let root = folder.path().canonicalize().unwrap().join("home");
        std::fs::create_dir(&root).unwrap();
        Self { root, _folder: folder }
    }

    pub(crate) fn path(&self, file: &str) -> PathBuf {
        self.root.join(file)
    }

    pub(crate) fn write(&self, file: &str, content: impl AsRef<[u8]>) {
        let path = self.path(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }

    pub(crate) fn set_xattr(&self, file: &str, name: &str, value: &str) {
        setxattr(self.path(file), name, value.as_bytes(), XattrFlags::empty()).unwrap();
    }
}
