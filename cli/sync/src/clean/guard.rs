//! Decides from the file system alone whether an image file may be moved. All functions block.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use super::SkipReason;
use super::libraries::Libraries;
use super::listing::{Attachment, Listings, Role};
use super::names::{is_disposable, is_split, name_key, parent};
use super::snapshot::Snapshot;
use super::survey::{Area, Survey};
use crate::kind::extension;

/// Whether a file may be moved although something is lost with it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Strictness {
    /// Only move a file if nothing is lost with it.
    #[default]
    Lossless,
    /// The user has compared the images and accepts the loss. Links and libraries are still protected.
    EvenIfDifferent,
}

/// The files around an image that may be moved, as they were when they were checked.
#[derive(Debug, Default)]
pub(super) struct Clearance {
    /// Everything in the image's folder that belongs to it.
    pub(super) attachments: Vec<Attachment>,
    /// The attachments that move with the image.
    pub(super) sidecars: Vec<Snapshot>,
    /// The attachments of the kept file that make those of the image redundant.
    pub(super) counterparts: Vec<Snapshot>,
}

/// Checks libraries, links, extended attributes, sidecars, and the files elsewhere that depend on an image.
pub(super) struct Guard {
    strictness: Strictness,
    survey: Survey,
    libraries: Libraries,
    listings: Listings,
    snapshots: HashMap<PathBuf, Snapshot>,
}

impl Guard {
    /// Surveys `area` for the `candidates`, which are the only files that [`Guard::clear`] may be asked about.
    pub(super) fn new(area: &Area<'_>, candidates: &[PathBuf], strictness: Strictness) -> std::io::Result<Self> {
        Ok(Self {
            strictness,
            survey: Survey::run(area, candidates)?,
            libraries: Libraries::new(area.user.clone()),
            listings: Listings::default(),
            snapshots: HashMap::new(),
        })
    }

    /// Returns a snapshot of a file. Each file is read only once.
    pub(super) fn snapshot(&mut self, path: &Path) -> std::io::Result<Snapshot> {
        if let Some(snapshot) = self.snapshots.get(path) {
            return Ok(snapshot.clone());
        }
        let snapshot = Snapshot::take(path)?;
        self.snapshots.insert(path.to_owned(), snapshot.clone());
        Ok(snapshot)
    }

    /// Checks that nothing around `image` is lost or broken if it is moved and `kept` stays.
    ///
    /// `is_duplicate` identifies the files in the image's group of duplicates.
    pub(super) fn clear(
        &mut self,
        image: &Snapshot,
        kept: &Snapshot,
        is_duplicate: &dyn Fn(&Path) -> bool,
    ) -> Result<Clearance, SkipReason> {
        let library = self.libraries.evidence_for(&image.path)?;
        let catalog = self.survey.catalog_of(&image.path).map(Path::to_owned);
        if let Some(evidence) = library.or(catalog) {
            return Err(SkipReason::InLibrary { evidence });
        }

        let kept_path = kept.path.canonicalize()?;
        if let Some(folder) = find_disposable_folder(&kept_path, &image.path) {
            return Err(SkipReason::KeptIsDisposable(folder.to_owned()));
        }

        let is_duplicate = |path: &Path| path == kept_path || is_duplicate(path);
        let mut clearance = Clearance {
            attachments: self.listings.attachments(&image.path)?,
            ..Clearance::default()
        };
        let kept_attachments = self.listings.attachments(&kept_path)?;

        let mut lost = Vec::new();
        for Attachment { path, role } in &clearance.attachments {
            let is_shared = kept_path.starts_with(path) || kept_attachments.iter().any(|other| other.path == *path);
            if is_shared || (*role == Role::Variant && is_duplicate(path)) {
                continue;
            }
            let Some(counterpart) = self.find_counterpart(path, &kept_attachments)? else {
                lost.push(path.file_name().unwrap_or_default().display().to_string());
                continue;
            };
            clearance.counterparts.push(counterpart);
            if *role == Role::Sidecar {
                clearance.sidecars.push(self.snapshot(path)?);
            }
        }

        if self.is_linked(image) || clearance.sidecars.iter().any(|sidecar| self.is_linked(sidecar)) {
            return Err(SkipReason::Linked);
        }
        if self.strictness == Strictness::EvenIfDifferent {
            return Ok(clearance);
        }

        for name in image.xattrs.missing_from(&kept.xattrs) {
            lost.push(format!("the extended attribute {name}"));
        }
        if !lost.is_empty() {
            return Err(SkipReason::HasMore(lost));
        }
        if is_in_class_folder(&image.path) && name_key(parent(&image.path)) != name_key(parent(&kept_path)) {
            return Err(SkipReason::InClassFolder);
        }
        match self.survey.find_dependent(&image.path, &kept_path, &is_duplicate) {
            Some(reason) => Err(reason),
            None => Ok(clearance),
        }
    }

    /// Returns an attachment of the kept file with the same extension, content and extended attributes as `attachment`.
    fn find_counterpart(
        &mut self,
        attachment: &Path,
        kept_attachments: &[Attachment],
    ) -> std::io::Result<Option<Snapshot>> {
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

    fn is_linked(&self, file: &Snapshot) -> bool {
        file.stat.hard_links > 1 || file.path.is_symlink() || self.survey.is_link_target(&file.path)
    }
}

/// Returns a trash, cache or temporary folder that contains `kept`, but not `image`.
fn find_disposable_folder<'a>(kept: &'a Path, image: &Path) -> Option<&'a Path> {
    kept.ancestors()
        .skip(1)
        .take_while(|folder| !image.starts_with(folder))
        .find(|folder| is_disposable(folder) || folder.join("CACHEDIR.TAG").exists())
}

/// Returns true for a path such as `train/dog/a.jpg`, or `test/dog/a.jpg` if there is a folder `train` next to `test`.
fn is_in_class_folder(image: &Path) -> bool {
    let split = parent(parent(image));
    is_split(split) && (name_key(split).starts_with("train") || parent(split).join("train").is_dir())
}

#[cfg(test)]
mod tests;
