//! Checks on the file system whether a redundant image file may be moved to the trash. All functions block.
//!
//! The *kept* file is the copy that stays. An *attachment* is a file in the same folder that is named after an image,
//! such as the sidecar `a.xmp` of `a.jpg`. A *library* is a folder that another application manages.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use omma_sync::kind::extension;

use crate::dependencies::{DependencyScan, ScanScope};
use crate::libraries::LibraryDetector;
use crate::listing::{Attachment, AttachmentRole, ListingCache};
use crate::names::{is_dataset_split, is_trash_or_cache, normalized_name, parent};
use crate::skipped::SkipReason;
use crate::snapshot::FileSnapshot;

/// Whether a file may be moved if it has data that the kept copy lacks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Strictness {
    /// Only move a file if the kept copy has all of its data.
    #[default]
    Lossless,
    /// The user has compared the images and accepts the loss. Links, link targets and files in libraries still stay.
    EvenIfDifferent,
}

/// The attachments of a movable image, as they were when they were checked.
#[derive(Debug, Default)]
pub(crate) struct CheckedAttachments {
    /// Everything in the image's folder that belongs to it.
    pub(crate) attachments: Vec<Attachment>,
    /// The attachments that move with the image.
    pub(crate) sidecars: Vec<FileSnapshot>,
    /// The kept file's identical copies of the image's attachments.
    pub(crate) kept_counterparts: Vec<FileSnapshot>,
}

/// Checks libraries, links, extended attributes, sidecars, and the files elsewhere that depend on an image.
pub(crate) struct FileSystemChecker {
    strictness: Strictness,
    dependencies: DependencyScan,
    libraries: LibraryDetector,
    listings: ListingCache,
    snapshots: HashMap<PathBuf, FileSnapshot>,
}

impl FileSystemChecker {
    /// Scans `scope` for files that depend on the `candidates`, which are the redundant files. Only candidates may be
    /// passed to [`Self::check_movable`].
    pub(crate) fn new(scope: &ScanScope<'_>, candidates: &[PathBuf], strictness: Strictness) -> std::io::Result<Self> {
        Ok(Self {
            strictness,
            dependencies: DependencyScan::run(scope, candidates)?,
            libraries: LibraryDetector::new(scope.user_folders.clone()),
            listings: ListingCache::default(),
            snapshots: HashMap::new(),
        })
    }

    /// Returns a snapshot of a file. Each file is read only once.
    pub(crate) fn snapshot(&mut self, path: &Path) -> std::io::Result<FileSnapshot> {
        if let Some(snapshot) = self.snapshots.get(path) {
            return Ok(snapshot.clone());
        }
        let snapshot = FileSnapshot::take(path)?;
        self.snapshots.insert(path.to_owned(), snapshot.clone());
        Ok(snapshot)
    }

    /// Checks that moving `image` loses no data and breaks no other file, provided that `kept` stays.
    ///
    /// `is_duplicate` identifies the files in the image's group of duplicates.
    pub(crate) fn check_movable(
        &mut self,
        image: &FileSnapshot,
        kept: &FileSnapshot,
        is_duplicate: &dyn Fn(&Path) -> bool,
    ) -> Result<CheckedAttachments, SkipReason> {
        // The file is in a library if an ancestor folder looks like one, or if a photo manager's database lists it.
        let library = self.libraries.find_evidence(&image.path)?;
        let catalog = self.dependencies.find_catalog(&image.path).map(Path::to_owned);
        if let Some(evidence) = library.or(catalog) {
            return Err(SkipReason::InLibrary { evidence });
        }

        let kept_path = kept.path.canonicalize()?;
        if let Some(folder) = find_trash_or_cache(&kept_path, &image.path) {
            return Err(SkipReason::KeptInTrashOrCache(folder.to_owned()));
        }

        let is_duplicate = |path: &Path| path == kept_path || is_duplicate(path);
        let mut checked_attachments = CheckedAttachments {
            attachments: self.listings.attachments(&image.path)?,
            ..CheckedAttachments::default()
        };
        let kept_attachments = self.listings.attachments(&kept_path)?;

        let mut lost_data = Vec::new();
        for Attachment { path, role } in &checked_attachments.attachments {
            // Nothing is lost if the attachment also belongs to the kept file, or if it is a variant (an image such as
            // `a-edited.jpg`) that is itself one of the duplicates.
            let is_shared = kept_path.starts_with(path) || kept_attachments.iter().any(|other| other.path == *path);
            if is_shared || (*role == AttachmentRole::Variant && is_duplicate(path)) {
                continue;
            }
            let Some(counterpart) = self.find_counterpart(path, &kept_attachments)? else {
                lost_data.push(path.file_name().unwrap_or_default().display().to_string());
                continue;
            };
            checked_attachments.kept_counterparts.push(counterpart);
            if *role == AttachmentRole::Sidecar {
                checked_attachments.sidecars.push(self.snapshot(path)?);
            }
        }

        if self.is_linked(image)
            || checked_attachments
                .sidecars
                .iter()
                .any(|sidecar| self.is_linked(sidecar))
        {
            return Err(SkipReason::Linked);
        }
        if self.strictness == Strictness::EvenIfDifferent {
            return Ok(checked_attachments);
        }

        for name in image.xattrs.missing_from(&kept.xattrs) {
            lost_data.push(format!("the extended attribute {name}"));
        }
        if !lost_data.is_empty() {
            return Err(SkipReason::HasExtraData(lost_data));
        }
        // In a machine learning dataset, the folder name is the image's label. That label would be lost if the kept
        // copy is in a folder with another name.
        if is_in_class_folder(&image.path)
            && normalized_name(parent(&image.path)) != normalized_name(parent(&kept_path))
        {
            return Err(SkipReason::InClassFolder);
        }
        match self.dependencies.find_dependent(&image.path, &kept_path, &is_duplicate) {
            Some(reason) => Err(reason),
            None => Ok(checked_attachments),
        }
    }

    /// Returns an attachment of the kept file with the same extension, content and extended attributes as `attachment`.
    fn find_counterpart(
        &mut self,
        attachment: &Path,
        kept_attachments: &[Attachment],
    ) -> std::io::Result<Option<FileSnapshot>> {
        for other in kept_attachments {
            if extension(&other.path) != extension(attachment) || !attachment.is_file() || !other.path.is_file() {
                continue;
            }
            let original = self.snapshot(attachment)?;
            let counterpart = self.snapshot(&other.path)?;
            if original.digest == counterpart.digest && original.xattrs.missing_from(&counterpart.xattrs).is_empty() {
                return Ok(Some(counterpart));
            }
        }
        Ok(None)
    }

    fn is_linked(&self, file: &FileSnapshot) -> bool {
        file.stat.hard_links > 1 || file.path.is_symlink() || self.dependencies.is_link_target(&file.path)
    }
}

/// Returns a trash, cache or temporary folder that contains `kept`, but not `image`.
fn find_trash_or_cache<'a>(kept: &'a Path, image: &Path) -> Option<&'a Path> {
    kept.ancestors()
        .skip(1)
        .take_while(|folder| !image.starts_with(folder))
        .find(|folder| is_trash_or_cache(folder) || folder.join("CACHEDIR.TAG").exists())
}

/// Returns whether the image's folder is its class label in a machine learning dataset, as in `train/dog/a.jpg`. Other
/// splits, as in `test/dog/a.jpg`, only count if they have a sibling folder `train`.
fn is_in_class_folder(image: &Path) -> bool {
    let split = parent(parent(image));
    is_dataset_split(split) && (normalized_name(split).starts_with("train") || parent(split).join("train").is_dir())
}

#[cfg(test)]
mod tests;
