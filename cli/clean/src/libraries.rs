//! Recognizes folders that another application manages. All functions do blocking I/O.
//!
//! Moving a file out of such a library corrupts the library, even if an identical file exists elsewhere. The heuristics
//! are generic, so that they also match unknown applications. A folder is a library if it is named like a macOS
//! package, or if it contains a database or a marker such as `.git`.

use std::collections::HashMap;
use std::fs::File;
use std::io::{Read, Result};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use omma_sync::kind::extension;

use crate::listing::{self, EntryKind};
use crate::names::{is_file_manager_data, normalized_name};

/// Suffixes of package extensions. They match `.photoslibrary`, `.aplibrary`, `.cocatalog` and `.fcpbundle`, for
/// example.
const PACKAGE_SUFFIXES: [&str; 7] = ["bundle", "catalog", "library", "package", "proj", "project", "session"];

/// Extensions of packages that have none of the [`PACKAGE_SUFFIXES`].
const PACKAGE_EXTENSIONS: [&str; 20] = [
    "app",
    "appex",
    "apvault",
    "band",
    "dtbase2",
    "framework",
    "graffle",
    "imageset",
    "key",
    "logicx",
    "lrdata",
    "numbers",
    "pages",
    "photobooth",
    "pkg",
    "plugin",
    "pxd",
    "rtfd",
    "scriv",
    "xcassets",
];

/// Name prefixes of managed folders that have no extension.
const LIBRARY_NAMES: [&str; 7] = [
    "aperture library",
    "bower_components",
    "iphoto library",
    "node_modules",
    "photo booth library",
    "photos library",
    "site-packages",
];

/// Names of entries that mark their folder as managed.
const MARKERS: [&str; 21] = [
    // Version control of code and data.
    ".bzr",
    ".datalad",
    ".dvc",
    ".git",
    ".hg",
    ".jj",
    ".svn",
    // Packages of macOS.
    "info.plist",
    "pkginfo",
    // Applications whose database is elsewhere: digiKam, Immich, Logseq, Mylio, Nextcloud, Obsidian, PhotoPrism,
    // and PHP applications such as Piwigo and WordPress.
    ".dtrash",
    ".immich",
    "encoded-video",
    "logseq",
    ".mylio_root",
    ".ncdata",
    ".ocdata",
    ".obsidian",
    ".photoprism",
    ".ppstorage",
    "index.php",
    "wp-config.php",
];

/// Names of the subfolders in which libraries keep their database.
const DATABASE_FOLDERS: [&str; 4] = ["catalog", "database", "databases", "db"];

/// Extensions of databases and catalogs, in addition to all that end in `db` or begin with `sqlite`.
const DATABASE_EXTENSIONS: [&str; 8] = ["catalog", "db3", "imd5", "iphoto", "lrcat", "mcat", "pse", "realm"];

/// Extensions of sidecars, the metadata files next to images. A folder can have thousands of them, so they are not
/// opened to check for an SQLite header.
const SIDECAR_EXTENSIONS: [&str; 5] = ["aae", "json", "txt", "xml", "xmp"];

const SQLITE_MAGIC: &[u8; 16] = b"SQLite format 3\0";
const STICKY_BIT: u32 = 0o1000;

/// The standard folders of the user who runs the command.
#[derive(Debug, Clone, Default)]
pub(crate) struct UserFolders {
    /// The canonical path of the home folder.
    pub(crate) home: Option<PathBuf>,
    pub(crate) config: Option<PathBuf>,
    pub(crate) data: Option<PathBuf>,
}

impl UserFolders {
    pub(crate) fn from_environment() -> Self {
        let variable = |name: &str| {
            let value = std::env::var_os(name).map(PathBuf::from);
            value.filter(|path| path.is_absolute())
        };
        let home = variable("HOME").and_then(|home| home.canonicalize().ok());
        let in_home = |relative: &str| home.as_ref().map(|home| home.join(relative));

        let config = variable("XDG_CONFIG_HOME").or(in_home(".config"));
        let data = variable("XDG_DATA_HOME").or(in_home(".local/share"));
        Self { home, config, data }
    }

    /// Returns true for the root, the home folder and its ancestors, and shared temporary folders such as `/tmp`, which
    /// are recognized by their sticky bit. These folders never count as libraries: a `.git` folder for dotfiles in the
    /// home folder does not mean that Git manages all photos below it.
    pub(crate) fn is_general_purpose(&self, folder: &Path) -> bool {
        folder.parent().is_none()
            || self.home.as_ref().is_some_and(|home| home.starts_with(folder))
            || folder
                .metadata()
                .is_ok_and(|metadata| metadata.mode() & STICKY_BIT != 0)
    }

    /// Returns the default catalog folders of applications that manage images anywhere on the disk.
    pub(crate) fn catalog_folders(&self) -> Vec<PathBuf> {
        let locations = [
            (&self.config, "darktable"),
            (&self.data, "shotwell/data"),
            (&self.home, ".shotwell/data"),
            (&self.home, ".var/app/org.darktable.Darktable/config/darktable"),
            (&self.home, ".var/app/org.gnome.Shotwell/data/shotwell/data"),
            (&self.home, "Pictures"),
            (&self.home, "Pictures/Lightroom"),
        ];
        locations
            .into_iter()
            .filter_map(|(base, relative)| Some(base.as_ref()?.join(relative)))
            .collect()
    }
}

/// Finds the library that contains a file, and examines each folder only once.
pub(crate) struct LibraryDetector {
    user_folders: UserFolders,
    evidence_by_folder: HashMap<PathBuf, Option<PathBuf>>,
}

impl LibraryDetector {
    pub(crate) fn new(user_folders: UserFolders) -> Self {
        Self {
            user_folders,
            evidence_by_folder: HashMap::new(),
        }
    }

    /// Checks whether `file` is in a library. If so, returns the evidence: the path of the package, database or marker.
    ///
    /// All ancestors of the file count, including those above the indexed folder. `file` must have a canonical parent.
    pub(crate) fn find_evidence(&mut self, file: &Path) -> Result<Option<PathBuf>> {
        for folder in file.ancestors().skip(1) {
            if !self.evidence_by_folder.contains_key(folder) {
                let evidence = self.find_evidence_in_folder(folder)?;
                self.evidence_by_folder.insert(folder.to_owned(), evidence);
            }
            if let Some(evidence) = &self.evidence_by_folder[folder] {
                return Ok(Some(evidence.clone()));
            }

            // A cache folder, such as the build folder in a repository, is not part of any library around it.
            if folder.join("CACHEDIR.TAG").exists() {
                break;
            }
        }
        Ok(None)
    }

    fn find_evidence_in_folder(&self, folder: &Path) -> Result<Option<PathBuf>> {
        if is_package(folder) {
            return Ok(Some(folder.to_owned()));
        }
        if self.user_folders.is_general_purpose(folder) {
            return Ok(None);
        }

        for entry in listing::list(folder)? {
            let name = normalized_name(&entry.path);
            let is_non_media_file = entry.kind == EntryKind::Data;
            if MARKERS.contains(&name.as_str()) || (is_non_media_file && is_database(&entry.path)) {
                return Ok(Some(entry.path));
            }
            if entry.kind == EntryKind::Folder
                && DATABASE_FOLDERS.contains(&name.as_str())
                && let Some(database) = list_databases(&entry.path).pop()
            {
                return Ok(Some(database));
            }
        }

        let package_info = folder.join("Contents/Info.plist");
        Ok(package_info.exists().then_some(package_info))
    }
}

/// Returns true if `folder` is named like a package or a copy of one, such as `A.photoslibrary copy` or `A.app.bak`.
fn is_package(folder: &Path) -> bool {
    let name = normalized_name(folder);
    let mut extensions = name
        .trim_start_matches('.')
        .split('.')
        .skip(1)
        .filter_map(|part| part.split(|c: char| !c.is_alphanumeric()).next());
    let is_package_extension = |extension: &str| {
        PACKAGE_EXTENSIONS.contains(&extension) || PACKAGE_SUFFIXES.iter().any(|suffix| extension.ends_with(suffix))
    };

    LIBRARY_NAMES.iter().any(|library| name.starts_with(library)) || extensions.any(is_package_extension)
}

fn has_database_extension(path: &Path) -> bool {
    let extension = extension(path);
    extension.ends_with("db") || extension.starts_with("sqlite") || DATABASE_EXTENSIONS.contains(&extension.as_str())
}

/// Returns true if a regular file is named like a database, or begins like an SQLite database.
pub(crate) fn is_database(file: &Path) -> bool {
    if has_database_extension(file) {
        return true;
    }
    if SIDECAR_EXTENSIONS.contains(&extension(file).as_str()) {
        return false;
    }

    let mut header = [0; SQLITE_MAGIC.len()];
    let read = File::open(file).and_then(|mut file| file.read_exact(&mut header));
    read.is_ok() && header == *SQLITE_MAGIC
}

/// Returns the files directly in `folder` that are named like databases. Opens no file.
pub(crate) fn list_databases(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    entries
        .map(|entry| entry.path())
        .filter(|path| has_database_extension(path) && !is_file_manager_data(path) && path.is_file())
        .collect()
}
