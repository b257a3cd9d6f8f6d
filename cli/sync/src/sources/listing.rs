//! Lists the images in a folder, and assigns their IDs.
//!
//! A *container* is a video, an archive or a multi-page file.

use std::collections::{HashMap, HashSet, VecDeque};
use std::fs::Metadata;
use std::path::{Path, PathBuf};

use omma_cli_common::causes::root_cause;
use walkdir::{DirEntry, WalkDir};

use super::failure::{Failure, UnsupportedFile};
use super::file_stat::{FileStat, inode_id};
use super::skipped::{ExcludePatterns, SkipReason, SkippedFiles};
use super::{live_photo, sidecars};
use crate::ids::{archive_id, image_id, path_id, video_id};
use crate::kind::{self, FileKind};

/// An image, video or archive in a listing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SourceFile {
    /// The image ID.
    pub id: String,
    /// The canonical path, or the URL of a remote file.
    pub path: PathBuf,
    /// The path within the indexed folder, as used in attribute files.
    pub name: PathBuf,
    /// The size and modification time when the file was listed.
    pub stat: FileStat,
    /// The paths of the file's sidecars.
    pub sidecars: Vec<PathBuf>,
    /// An identifier that all links to the file share, or `None` for a remote file.
    pub inode_id: Option<u64>,
    /// Whether the listed path is a symbolic link.
    pub is_link: bool,
}

/// Which files to list, and the prefix of their IDs.
#[derive(Debug, Default)]
pub(crate) struct FileSelection {
    pub(crate) prefix: String,
    pub(crate) exclude: ExcludePatterns,
    /// The canonical path of a parent folder that was indexed before. If set, IDs are relative to it.
    pub(crate) base: Option<PathBuf>,
    pub(crate) no_videos: bool,
}

impl FileSelection {
    /// Returns a folder's path relative to `base`, or an empty path if there is no base.
    fn path_in_base(&self, canonical: &Path) -> PathBuf {
        self.base
            .as_ref()
            .and_then(|base| canonical.strip_prefix(base).ok())
            .unwrap_or(Path::new(""))
            .to_owned()
    }
}

/// The files of a listing that a pass will index.
#[derive(Debug, Clone, Default)]
pub(crate) struct InputFiles {
    pub(crate) files: Vec<SourceFile>,
    /// Videos and archives, each of which yields several images.
    pub(crate) containers: Vec<SourceFile>,
}

/// The result of listing a source.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// Image files, sorted by ID.
    pub(crate) files: Vec<SourceFile>,
    /// Videos and archives, sorted by ID.
    pub(crate) containers: Vec<SourceFile>,
    /// Files and folders that could not be read.
    pub(crate) failures: Vec<Failure>,
    pub(crate) unsupported_files: Vec<UnsupportedFile>,
    pub(crate) skipped: SkippedFiles,
    /// The ID prefixes of unreadable folders and broken links. Files below them may or may not exist.
    pub(crate) unknown_prefixes: Vec<String>,
    /// Whether any folder is unreadable, in which case missing files may have been moved there.
    pub(crate) has_unreadable_folder: bool,
    /// The IDs of files and folders that exist but are not indexed, such as hidden files. Their images are never
    /// pruned. Matches of `--exclude` are not listed here.
    pub(crate) ignored: Vec<String>,
    /// Files of unknown kind, because their names are inconclusive and they cannot be opened.
    pub(crate) unclassified_files: Vec<SourceFile>,
    /// The IDs of files that have disappeared since the previous listing. They do not count as deleted yet, because
    /// some programs briefly delete a file while saving it.
    pub(crate) recently_removed: Vec<String>,
    /// The ID prefixes of subfolders that contain no image or video at any depth.
    pub(crate) empty_folders: Vec<String>,
    /// If only a subfolder of an indexed folder was listed, the ID prefix of that subfolder. Otherwise empty.
    pub(crate) subfolder_prefix: String,
}

impl Listing {
    /// Sorts the files, and skips the videos of live photos.
    pub(crate) fn finish(mut self) -> Self {
        let path_stem = |file: &SourceFile| file.name.with_extension("");
        let mut photo_stems = HashSet::new();
        if !self.containers.is_empty() {
            photo_stems.extend(self.files.iter().map(path_stem));
        }
        let live_videos = self.containers.extract_if(.., |video| {
            photo_stems.contains(&path_stem(video)) && live_photo::is_live_photo_video(video)
        });
        for video in live_videos {
            self.skipped.add(SkipReason::LivePhoto, &video.name.to_string_lossy());
            self.ignored.push(video.id);
        }

        self.files.sort_by(|a, b| a.id.cmp(&b.id));
        self.containers.sort_by(|a, b| a.id.cmp(&b.id));
        self
    }

    /// Adds a file to the list for its kind. Its ID is derived from `prefix` and `path_in_base`.
    pub(crate) fn add(&mut self, kind: FileKind, prefix: &str, path_in_base: &Path, mut file: SourceFile) {
        file.id = match kind {
            FileKind::Video => video_id(prefix, path_in_base),
            FileKind::Archive => archive_id(prefix, path_in_base),
            _ => image_id(prefix, path_in_base),
        };

        if matches!(kind, FileKind::Unsupported(_) | FileKind::Other) {
            self.ignored.push(file.id.clone());
        }
        match kind {
            FileKind::Image => self.files.push(file),
            FileKind::Video | FileKind::Archive => self.containers.push(file),
            FileKind::Unsupported(format) => self.unsupported_files.push(UnsupportedFile { id: file.id, format }),
            FileKind::Other if kind::is_unsupported_archive(&file.name) => {
                self.skipped
                    .add(SkipReason::UnsupportedArchive, &file.name.to_string_lossy());
            }
            FileKind::Other => self.skipped.add(SkipReason::NotAnImage, &file.name.to_string_lossy()),
        }
    }

    fn find_sidecars(&mut self, exists: impl Fn(&Path) -> bool) {
        for file in self.files.iter_mut().chain(&mut self.containers) {
            file.sidecars = sidecars::candidate_paths(&file.path)
                .into_iter()
                .filter(|path| exists(path))
                .collect();
        }
    }

    pub(crate) fn skip_videos(&mut self, videos: Vec<SourceFile>, reason: SkipReason) {
        for video in videos {
            self.skipped.add(reason, &video.name.to_string_lossy());
        }
    }

    pub(crate) fn fail_videos(&mut self, videos: Vec<SourceFile>, reason: &str) {
        let to_failure = |video: SourceFile| Failure {
            id: video.id,
            reason: reason.to_owned(),
        };
        self.failures.extend(videos.into_iter().map(to_failure));
    }

    /// Returns the paths of two files that have the same ID, if any.
    pub(crate) fn find_id_collision(&self) -> Option<[&Path; 2]> {
        let mut files = HashMap::with_capacity(self.files.len());
        self.files.iter().find_map(|file| {
            files
                .insert(&file.id, &file.path)
                .map(|other| [other.as_path(), &file.path])
        })
    }

    /// Returns all image files and containers.
    pub(crate) fn all_files(&self) -> Vec<SourceFile> {
        self.files.iter().chain(&self.containers).cloned().collect()
    }

    pub(crate) fn inputs(&self) -> InputFiles {
        InputFiles {
            files: self.files.clone(),
            containers: self.containers.clone(),
        }
    }
}

/// Removes the videos from `containers`, and returns them.
pub(crate) fn take_videos(containers: &mut Vec<SourceFile>) -> Vec<SourceFile> {
    containers
        .extract_if(.., |file| !kind::is_archive(&file.name))
        .collect()
}

/// Lists the image files in a folder and its subfolders, sorted by ID. Skips unreadable entries. Blocks.
pub fn list_image_files(folder: &Path) -> Vec<SourceFile> {
    list_folder(folder, &FileSelection::default()).files
}

/// Lists a folder recursively, skipping hidden entries and the folders of NAS and sync software. Follows symbolic
/// links, but reads each folder only once. Blocks.
pub(crate) fn list_folder(folder: &Path, selection: &FileSelection) -> Listing {
    let mut walk = FolderWalk::new(selection);
    match folder.canonicalize() {
        Ok(root) => {
            walk.subfolder_path = selection.path_in_base(&root);
            if !walk.subfolder_path.as_os_str().is_empty() {
                walk.listing.subfolder_prefix = format!("{}/", walk.id(Path::new("")));
            }
            walk.visit_folder(Path::new(""), &root, &root);
            // Linked folders come last, so that links do not change the IDs of files in the folder itself.
            while let Some((relative, canonical)) = walk.pending_links.pop_front() {
                walk.visit_folder(&relative, &canonical, &root);
            }
        }
        Err(error) => walk.record_failure(folder.display().to_string(), Path::new(""), &error),
    }

    if !walk.sidecars.is_empty() {
        walk.listing.find_sidecars(|path| walk.sidecars.contains(path));
    }
    walk.listing.empty_folders = walk.empty_folders();
    walk.listing.finish()
}

/// Lists individual files. Each ID is the file name, or the path relative to the selection's base. Blocks.
pub(crate) fn list_files(files: &[PathBuf], selection: &FileSelection) -> Listing {
    let mut walk = FolderWalk::new(selection);
    for path in files {
        let name = PathBuf::from(path.file_name().unwrap_or_default());
        walk.subfolder_path = selection.path_in_base(&canonical_parent(path));
        match path
            .canonicalize()
            .and_then(|canonical| canonical.metadata().map(|metadata| (canonical, metadata)))
        {
            Ok((canonical, _)) if kind::classify_file(&name, &canonical).is_ok_and(|kind| kind == FileKind::Other) => {
                let reason = "is not an image of a known format".to_owned();
                walk.listing.failures.push(Failure {
                    id: path.display().to_string(),
                    reason,
                });
            }
            Ok((canonical, metadata)) => walk.visit_file(&name, &canonical, &metadata, path.is_symlink()),
            Err(error) => walk.record_failure(path.display().to_string(), &name, &error),
        }
    }
    walk.listing.find_sidecars(Path::is_file);
    walk.listing
}

pub(crate) fn canonical_parent(file: &Path) -> PathBuf {
    // The parent of a bare file name is empty.
    let parent = file
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    parent.canonicalize().unwrap_or_else(|_| parent.to_owned())
}

struct FolderWalk<'a> {
    selection: &'a FileSelection,
    listing: Listing,
    /// The path of the listed folder relative to the selection's base.
    subfolder_path: PathBuf,
    /// The canonical paths of the visited folders.
    visited: HashSet<PathBuf>,
    /// The paths of the visited folders relative to the indexed folder.
    folders: Vec<PathBuf>,
    /// The relative and canonical paths of the linked folders that remain to be visited.
    pending_links: VecDeque<(PathBuf, PathBuf)>,
    /// The canonical paths of possible sidecars.
    sidecars: HashSet<PathBuf>,
}

impl<'a> FolderWalk<'a> {
    fn new(selection: &'a FileSelection) -> Self {
        Self {
            selection,
            listing: Listing::default(),
            subfolder_path: PathBuf::new(),
            visited: HashSet::new(),
            folders: Vec::new(),
            pending_links: VecDeque::new(),
            sidecars: HashSet::new(),
        }
    }

    fn id(&self, relative: &Path) -> String {
        path_id(&self.selection.prefix, &self.subfolder_path.join(relative))
    }

    /// Visits the folder at `canonical`, which appears as `relative_folder` below the indexed folder `root`.
    fn visit_folder(&mut self, relative_folder: &Path, canonical: &Path, root: &Path) {
        if self.visited.contains(canonical) || (root.starts_with(canonical) && root != canonical) {
            return self.skip_visited(relative_folder);
        }

        let mut entries = WalkDir::new(canonical).sort_by_file_name().into_iter();
        while let Some(entry) = entries.next() {
            let to_relative = |path: &Path| relative_folder.join(path.strip_prefix(canonical).unwrap_or(path));
            match entry {
                Ok(entry) => {
                    let relative = to_relative(entry.path());
                    if self.visit_entry(&relative, &entry) {
                        self.folders.push(relative);
                    } else if entry.file_type().is_dir() {
                        entries.skip_current_dir();
                    }
                }
                Err(error) => {
                    let path = error.path().unwrap_or(canonical);
                    self.listing.has_unreadable_folder = true;
                    self.record_failure(path.display().to_string(), &to_relative(path), &error);
                }
            }
        }
    }

    /// Skips a folder that is listed under another path. Its files do not count as missing under this path.
    fn skip_visited(&mut self, relative: &Path) {
        self.listing
            .skipped
            .add(SkipReason::LinkedFolder, &relative.to_string_lossy());
        self.listing.ignored.push(self.id(relative));
    }

    /// Computes [`Listing::empty_folders`]. Only non-empty images and containers count, because an unused mount point
    /// may contain a `.DS_Store`, a note or an empty `folder.jpg`.
    fn empty_folders(&self) -> Vec<String> {
        let files = self
            .listing
            .files
            .iter()
            .chain(&self.listing.containers)
            .filter(|file| file.stat.bytes > 0);
        let non_empty: HashSet<&Path> = files.flat_map(|file| file.name.ancestors().skip(1)).collect();
        let is_empty = |folder: &&PathBuf| !folder.as_os_str().is_empty() && !non_empty.contains(folder.as_path());
        self.folders
            .iter()
            .filter(is_empty)
            .map(|folder| format!("{}/", self.id(folder)))
            .collect()
    }

    /// Adds an entry to the listing, and returns whether it is a folder to descend into.
    fn visit_entry(&mut self, relative: &Path, entry: &DirEntry) -> bool {
        let path = entry.path();
        let kind = entry.file_type();
        let is_folder = kind.is_dir() || (kind.is_symlink() && path.is_dir());
        if entry.depth() > 0
            && let Some(reason) = self.selection.exclude.skip_reason(relative, path, is_folder)
        {
            self.listing.skipped.add(reason, &relative.to_string_lossy());
            // The user may have indexed it explicitly, so it must not count as missing.
            if reason != SkipReason::Excluded {
                self.listing.ignored.push(self.id(relative));
            }
            return false;
        }

        if kind.is_dir() {
            let is_new = self.visited.insert(path.to_owned());
            if !is_new {
                self.skip_visited(relative);
            }
            return is_new;
        }

        if !kind.is_symlink() {
            match path.symlink_metadata() {
                Ok(metadata) if metadata.is_file() => self.visit_file(relative, path, &metadata, kind.is_symlink()),
                // Pipes, sockets and devices.
                Ok(_) => self.listing.ignored.push(self.id(relative)),
                Err(error) => {
                    self.listing.has_unreadable_folder = true;
                    self.record_failure(relative.display().to_string(), relative, &error);
                }
            }
            return false;
        }

        match path
            .canonicalize()
            .and_then(|canonical| Ok((canonical.metadata()?, canonical)))
        {
            Ok((metadata, canonical)) if metadata.is_dir() => {
                self.pending_links.push_back((relative.to_owned(), canonical))
            }
            Ok((metadata, canonical)) if metadata.is_file() => {
                self.visit_file(relative, &canonical, &metadata, kind.is_symlink())
            }
            Ok(_) => self.listing.ignored.push(self.id(relative)),
            Err(_) => {
                self.listing
                    .skipped
                    .add(SkipReason::BrokenLink, &relative.to_string_lossy());
                self.mark_unknown(relative);
            }
        }
        false
    }

    fn visit_file(&mut self, relative: &Path, path: &Path, metadata: &Metadata, is_link: bool) {
        let stat = metadata.into();
        let inode_id = Some(inode_id(metadata));
        let file = SourceFile {
            path: path.into(),
            name: relative.into(),
            stat,
            inode_id,
            is_link,
            ..Default::default()
        };
        if sidecars::has_sidecar_extension(relative) {
            self.sidecars.insert(path.to_owned());
        }
        match kind::classify_file(relative, path) {
            Ok(kind) => self
                .listing
                .add(kind, &self.selection.prefix, &self.subfolder_path.join(relative), file),
            Err(error) => {
                self.record_failure(self.id(relative), relative, &error);
                self.listing.unclassified_files.push(SourceFile {
                    id: self.id(relative),
                    ..file
                });
            }
        }
    }

    fn record_failure(&mut self, id: String, relative: &Path, error: &(dyn std::error::Error + 'static)) {
        self.listing.failures.push(Failure {
            id,
            reason: format!("cannot be read: {}", root_cause(error)),
        });
        self.mark_unknown(relative);
    }

    /// Records that the files at or below `relative` may or may not exist.
    fn mark_unknown(&mut self, relative: &Path) {
        let id_prefix = if self.subfolder_path.join(relative).as_os_str().is_empty() {
            self.selection.prefix.clone()
        } else {
            self.id(relative)
        };
        self.listing.unknown_prefixes.push(id_prefix);
    }
}

#[cfg(test)]
mod tests;
