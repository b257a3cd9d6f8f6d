//! Lists the pictures of a folder and gives them ids.

use std::collections::{HashMap, HashSet, VecDeque};
use std::fs::Metadata;
use std::path::{Path, PathBuf};

use omma_cli_common::causes::innermost;
use walkdir::{DirEntry, WalkDir};

use super::failure::{Failure, Unreadable};
use super::left_out::{Exclude, LeftOut, LeftOutReason};
use super::stamp::{Stamp, identity};
use super::{live_photo, sidecars};
use crate::ids::{id_of, id_of_archive, id_of_picture, id_of_video};
use crate::kind::{self, Kind};

/// A picture, video or archive, as a listing shows it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PictureFile {
    /// The id of its image.
    pub id: String,
    /// Its path, with links resolved.
    pub path: PathBuf,
    /// Its path within the folder, as in tables of attributes.
    pub name: PathBuf,
    /// Its size and time when it was listed.
    pub stamp: Stamp,
    /// Paths of the files beside it that describe it.
    pub sidecars: Vec<PathBuf>,
    /// The same for all names of one file; `None` if it is not on a disk.
    pub identity: Option<u64>,
    /// Its name is a symbolic link.
    pub is_link: bool,
}

/// Which files to list, and the prefix of their ids.
#[derive(Debug, Default)]
pub(crate) struct FileSelection {
    pub(crate) prefix: String,
    pub(crate) exclude: Exclude,
    /// Real path of a folder around the listed one. Ids are paths within it, as in earlier runs over it.
    pub(crate) base: Option<PathBuf>,
    pub(crate) no_videos: bool,
}

impl FileSelection {
    /// Path of a folder within the base; empty without one.
    fn within_base(&self, real: &Path) -> PathBuf {
        self.base
            .as_ref()
            .and_then(|base| real.strip_prefix(base).ok())
            .unwrap_or(Path::new(""))
            .to_owned()
    }
}

/// The part of a listing that is sent.
#[derive(Debug, Clone, Default)]
pub(crate) struct Inputs {
    pub(crate) files: Vec<PictureFile>,
    /// Videos and archives, which become a picture for each of their parts.
    pub(crate) containers: Vec<PictureFile>,
}

#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// Ordered by id.
    pub(crate) files: Vec<PictureFile>,
    /// Ordered by id, too.
    pub(crate) containers: Vec<PictureFile>,
    /// Files and folders that could not be read.
    pub(crate) failures: Vec<Failure>,
    pub(crate) unreadable: Vec<Unreadable>,
    pub(crate) left_out: LeftOut,
    /// Prefixes of ids of which nothing is certain: those of folders that could not be read, and of broken links.
    pub(crate) unsure: Vec<String>,
    /// Whether some folder cannot be read. Any missing file may have been moved there.
    pub(crate) has_unreadable_folder: bool,
    /// Ids of files and folders that are there, but are not indexed although no flag leaves them out.
    pub(crate) others: Vec<String>,
    /// Files that may be pictures: their names do not tell, and they cannot be opened.
    pub(crate) unopened: Vec<PictureFile>,
    /// Ids of files that the list before this one still had. Programs that save a file may delete it for a moment.
    pub(crate) just_gone: Vec<String>,
    /// Beginnings of the ids in subfolders that have no picture and no video at any depth.
    pub(crate) empty_folders: Vec<String>,
    /// Beginning of all ids if the folder is part of an indexed one; else empty.
    pub(crate) scope: String,
}

impl Listing {
    /// Orders the files, and leaves out the videos of live photos. Phones save the seconds around a photo as a video with
    /// the same name. Its frames would all be like the photo.
    pub(crate) fn finish(mut self) -> Self {
        let name = |file: &PictureFile| file.name.with_extension("");
        let photos: HashSet<_> = self
            .files
            .iter()
            .filter(|_| !self.containers.is_empty())
            .map(name)
            .collect();
        let live = self.containers.extract_if(.., |video| {
            photos.contains(&name(video)) && live_photo::is_video_of_one(video)
        });
        for video in live {
            self.left_out
                .add(LeftOutReason::LivePhoto, &video.name.to_string_lossy());
            self.others.push(video.id);
        }
        self.files.sort_by(|a, b| a.id.cmp(&b.id));
        self.containers.sort_by(|a, b| a.id.cmp(&b.id));
        self
    }

    /// Adds a file where its kind belongs. `within_base`: the path that its id comes from.
    pub(crate) fn add(&mut self, kind: Kind, prefix: &str, within_base: &Path, mut file: PictureFile) {
        file.id = match kind {
            Kind::Video => id_of_video(prefix, within_base),
            Kind::Archive => id_of_archive(prefix, within_base),
            _ => id_of_picture(prefix, within_base),
        };
        if matches!(kind, Kind::Unreadable(_) | Kind::Other) {
            self.others.push(file.id.clone());
        }
        match kind {
            Kind::Picture => self.files.push(file),
            Kind::Video | Kind::Archive => self.containers.push(file),
            Kind::Unreadable(format) => self.unreadable.push(Unreadable { id: file.id, format }),
            Kind::Other if kind::is_other_archive(&file.name) => {
                self.left_out
                    .add(LeftOutReason::OtherArchive, &file.name.to_string_lossy());
            }
            Kind::Other => self
                .left_out
                .add(LeftOutReason::NoPicture, &file.name.to_string_lossy()),
        }
    }

    fn find_sidecars(&mut self, exists: impl Fn(&Path) -> bool) {
        for file in self.files.iter_mut().chain(&mut self.containers) {
            file.sidecars = sidecars::candidates(&file.path)
                .into_iter()
                .filter(|path| exists(path))
                .collect();
        }
    }

    pub(crate) fn leave_out_videos(&mut self, videos: Vec<PictureFile>, why: LeftOutReason) {
        videos
            .iter()
            .for_each(|video| self.left_out.add(why, &video.name.to_string_lossy()));
    }

    pub(crate) fn fail_videos(&mut self, videos: Vec<PictureFile>, reason: &str) {
        let failed = |video: PictureFile| Failure {
            id: video.id,
            reason: reason.to_owned(),
        };
        self.failures.extend(videos.into_iter().map(failed));
    }

    /// Two files that would have the same id, if there are any.
    pub(crate) fn same_id(&self) -> Option<[&Path; 2]> {
        let mut files = HashMap::with_capacity(self.files.len());
        self.files.iter().find_map(|file| {
            files
                .insert(&file.id, &file.path)
                .map(|other| [other.as_path(), &file.path])
        })
    }

    /// All files and videos, as one list.
    pub(crate) fn all(&self) -> Vec<PictureFile> {
        self.files.iter().chain(&self.containers).cloned().collect()
    }

    pub(crate) fn inputs(&self) -> Inputs {
        Inputs {
            files: self.files.clone(),
            containers: self.containers.clone(),
        }
    }
}

/// Takes the videos out of `containers`.
pub(crate) fn take_videos(containers: &mut Vec<PictureFile>) -> Vec<PictureFile> {
    containers
        .extract_if(.., |file| !kind::is_archive(&file.name))
        .collect()
}

/// The pictures of a folder and its subfolders, ordered by id. Leaves out what cannot be read. Blocks.
pub fn list_pictures(folder: &Path) -> Vec<PictureFile> {
    list_selected(folder, &FileSelection::default()).files
}

/// Lists the pictures of a folder; blocks. Leaves out hidden files and folders, and those of NAS and sync programs.
/// Follows links, but reads each folder once.
pub(crate) fn list_selected(folder: &Path, selection: &FileSelection) -> Listing {
    let mut walk = FolderWalk::new(selection);
    match folder.canonicalize() {
        Ok(root) => {
            walk.above = selection.within_base(&root);
            if !walk.above.as_os_str().is_empty() {
                walk.listing.scope = format!("{}/", walk.id(Path::new("")));
            }
            walk.folder(Path::new(""), &root, &root);
            // Linked folders come last, so that links do not change the ids of files in the folder itself.
            while let Some((relative, real)) = walk.linked.pop_front() {
                walk.folder(&relative, &real, &root);
            }
        }
        Err(error) => walk.failed(folder.display().to_string(), Path::new(""), &error),
    }
    if !walk.sidecars.is_empty() {
        walk.listing.find_sidecars(|path| walk.sidecars.contains(path));
    }
    walk.listing.empty_folders = walk.empty_folders();
    walk.listing.finish()
}

/// Lists single files; blocks. Their names become their ids, or their paths within the selection's base.
pub(crate) fn list_files(files: &[PathBuf], selection: &FileSelection) -> Listing {
    let mut walk = FolderWalk::new(selection);
    for path in files {
        let name = PathBuf::from(path.file_name().unwrap_or_default());
        walk.above = selection.within_base(&real_parent(path));
        match path
            .canonicalize()
            .and_then(|real| real.metadata().map(|metadata| (real, metadata)))
        {
            Ok((real, _)) if kind::of_file(&name, &real).is_ok_and(|kind| kind == Kind::Other) => {
                let reason = "is not a picture of a known format".to_owned();
                walk.listing.failures.push(Failure {
                    id: path.display().to_string(),
                    reason,
                });
            }
            Ok((real, metadata)) => walk.file(&name, &real, &metadata, path.is_symlink()),
            Err(error) => walk.failed(path.display().to_string(), &name, &error),
        }
    }
    walk.listing.find_sidecars(Path::is_file);
    walk.listing
}

pub(crate) fn real_parent(file: &Path) -> PathBuf {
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
    /// Path of the listed folder within the selection's base.
    above: PathBuf,
    /// Real paths of the folders that were read.
    walked: HashSet<PathBuf>,
    /// Paths of these folders within the indexed folder.
    folders: Vec<PathBuf>,
    /// Linked folders that are still to be read: path within the indexed folder, and real path.
    linked: VecDeque<(PathBuf, PathBuf)>,
    /// Real paths of the files that may be sidecars.
    sidecars: HashSet<PathBuf>,
}

impl<'a> FolderWalk<'a> {
    fn new(selection: &'a FileSelection) -> Self {
        let walked = HashSet::new();
        let folders = Vec::new();
        let linked = VecDeque::new();
        Self {
            selection,
            listing: Listing::default(),
            above: PathBuf::new(),
            walked,
            folders,
            linked,
            sidecars: HashSet::new(),
        }
    }

    fn id(&self, relative: &Path) -> String {
        id_of(&self.selection.prefix, &self.above.join(relative))
    }

    /// Reads the folder `real`, which is at `within` in the indexed folder. `root` is the real path of the indexed
    /// folder.
    fn folder(&mut self, within: &Path, real: &Path, root: &Path) {
        if self.walked.contains(real) || (root.starts_with(real) && root != real) {
            return self.seen_before(within);
        }
        let mut entries = WalkDir::new(real).sort_by_file_name().into_iter();
        while let Some(entry) = entries.next() {
            let inside = |path: &Path| within.join(path.strip_prefix(real).unwrap_or(path));
            match entry {
                Ok(entry) => {
                    let relative = inside(entry.path());
                    match self.entry(&relative, &entry) {
                        true => self.folders.push(relative),
                        false if entry.file_type().is_dir() => entries.skip_current_dir(),
                        false => {}
                    }
                }
                Err(error) => {
                    let path = error.path().unwrap_or(real);
                    self.listing.has_unreadable_folder = true;
                    self.failed(path.display().to_string(), &inside(path), &error);
                }
            }
        }
    }

    /// Leaves out a folder that is read under another name. Its files are still there under this one.
    fn seen_before(&mut self, relative: &Path) {
        self.listing
            .left_out
            .add(LeftOutReason::LinkedFolder, &relative.to_string_lossy());
        self.listing.others.push(self.id(relative));
    }

    /// See [`Listing::empty_folders`]. Other files do not count: a mount point may have a `.DS_Store`, a note, or an
    /// empty `folder.jpg`.
    fn empty_folders(&self) -> Vec<String> {
        let files = self
            .listing
            .files
            .iter()
            .chain(&self.listing.containers)
            .filter(|file| file.stamp.bytes > 0);
        let filled: HashSet<&Path> = files.flat_map(|file| file.name.ancestors().skip(1)).collect();
        let is_empty = |folder: &&PathBuf| !folder.as_os_str().is_empty() && !filled.contains(folder.as_path());
        self.folders
            .iter()
            .filter(is_empty)
            .map(|folder| format!("{}/", self.id(folder)))
            .collect()
    }

    /// Returns whether the entry is a folder to read.
    fn entry(&mut self, relative: &Path, entry: &DirEntry) -> bool {
        let path = entry.path();
        let kind = entry.file_type();
        let is_folder = kind.is_dir() || (kind.is_symlink() && path.is_dir());
        if entry.depth() > 0
            && let Some(why) = self.selection.exclude.reason(relative, path, is_folder)
        {
            self.listing.left_out.add(why, &relative.to_string_lossy());
            // The user may have indexed it by its name.
            if why != LeftOutReason::Excluded {
                self.listing.others.push(self.id(relative));
            }
            return false;
        }
        if kind.is_dir() {
            let new = self.walked.insert(path.to_owned());
            if !new {
                self.seen_before(relative);
            }
            return new;
        }
        if !kind.is_symlink() {
            match path.symlink_metadata() {
                Ok(metadata) if metadata.is_file() => self.file(relative, path, &metadata, false),
                // Pipes, sockets and devices.
                Ok(_) => self.listing.others.push(self.id(relative)),
                Err(error) => {
                    self.listing.has_unreadable_folder = true;
                    self.failed(relative.display().to_string(), relative, &error);
                }
            }
            return false;
        }
        match path.canonicalize().and_then(|real| Ok((real.metadata()?, real))) {
            Ok((metadata, real)) if metadata.is_dir() => self.linked.push_back((relative.to_owned(), real)),
            Ok((metadata, real)) if metadata.is_file() => self.file(relative, &real, &metadata, true),
            Ok(_) => self.listing.others.push(self.id(relative)),
            Err(_) => {
                self.listing
                    .left_out
                    .add(LeftOutReason::BrokenLink, &relative.to_string_lossy());
                self.unsure(relative);
            }
        }
        false
    }

    fn file(&mut self, relative: &Path, path: &Path, metadata: &Metadata, is_link: bool) {
        let stamp = metadata.into();
        let identity = Some(identity(metadata));
        let file = PictureFile {
            path: path.into(),
            name: relative.into(),
            stamp,
            identity,
            is_link,
            ..Default::default()
        };
        if sidecars::may_be_one(relative) {
            self.sidecars.insert(path.to_owned());
        }
        match kind::of_file(relative, path) {
            Ok(kind) => self
                .listing
                .add(kind, &self.selection.prefix, &self.above.join(relative), file),
            Err(error) => {
                self.failed(self.id(relative), relative, &error);
                self.listing.unopened.push(PictureFile {
                    id: self.id(relative),
                    ..file
                });
            }
        }
    }

    fn failed(&mut self, id: String, relative: &Path, error: &(dyn std::error::Error + 'static)) {
        self.listing.failures.push(Failure {
            id,
            reason: format!("cannot be read: {}", innermost(error)),
        });
        self.unsure(relative);
    }

    fn unsure(&mut self, relative: &Path) {
        let start = match self.above.join(relative).as_os_str().is_empty() {
            true => self.selection.prefix.clone(),
            false => self.id(relative),
        };
        self.listing.unsure.push(start);
    }
}

#[cfg(test)]
mod tests;
