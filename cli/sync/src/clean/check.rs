//! Finds the two files of a pair, and runs all checks on them. All functions block.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use omma_client::proto::Image;
use omma_decode::Renderer;

use super::folders::Folders;
use super::guard::{Clearance, Guard, Strictness};
use super::images::{ImagePair, unique_attributes};
use super::libraries::UserFolders;
use super::listing::Listings;
use super::snapshot::Snapshot;
use super::survey::Area;
use super::{Options, PlannedFile, SkipReason, Skipped, loss};
use crate::error::SyncError;
use crate::ids::{container_id, file_id};
use crate::kind::is_archive;
use crate::originals::original_digest;

/// A file that has passed all checks.
pub(super) struct Approved {
    pub(super) planned: PlannedFile,
    /// The image of the file. Its etag is empty if it must not be deleted.
    pub(super) image: Image,
    file: Snapshot,
    kept: Snapshot,
    clearance: Clearance,
}

impl Approved {
    /// Returns the files to move: the image file, and then its sidecars.
    pub(super) fn files(&self) -> impl Iterator<Item = &Snapshot> {
        std::iter::once(&self.file).chain(&self.clearance.sidecars)
    }

    /// Checks that no sidecar has appeared or disappeared. The user may have taken hours to confirm the plan.
    pub(super) fn verify_attachments(&self, listings: &mut Listings) -> Result<(), SkipReason> {
        if listings.attachments(&self.file.path)? != self.clearance.attachments {
            return Err(SkipReason::Changed);
        }
        Ok(())
    }

    /// Checks that neither the files to move nor the files that replace them have changed.
    pub(super) fn verify_files(&self) -> Result<(), SkipReason> {
        if !self.kept.is_unchanged() || !self.clearance.counterparts.iter().all(Snapshot::is_unchanged) {
            return Err(SkipReason::KeptChanged);
        }
        if !self.files().all(Snapshot::is_unchanged) {
            return Err(SkipReason::Changed);
        }
        Ok(())
    }
}

/// Checks pairs of images against the files in the indexed folders.
pub(super) struct Checker {
    folders: Folders,
    guard: Guard,
    strictness: Strictness,
    renderer: Renderer,
}

impl Checker {
    /// Surveys the indexed folders for the files of `pairs`.
    pub(super) fn new(folders: Folders, pairs: &[ImagePair], options: &Options) -> Result<Self, SyncError> {
        let candidates: Vec<PathBuf> = pairs
            .iter()
            .flat_map(|pair| folders.files(file_id(&pair.redundant.id)))
            .filter(|path| folders.is_selected(path))
            .collect();

        // Omma's own records name every indexed file.
        let excluded = [options.destination.clone(), omma_common::cache::folder()];
        let user = UserFolders::from_environment();
        let area = Area {
            roots: folders.roots().filter_map(|root| root.canonicalize().ok()).collect(),
            excluded: excluded
                .iter()
                .flatten()
                .filter_map(|path| path.canonicalize().ok())
                .collect(),
            user: &user,
        };
        let guard =
            Guard::new(&area, &candidates, options.strictness).map_err(SyncError::io("search the indexed folders"))?;

        Ok(Self {
            folders,
            guard,
            strictness: options.strictness,
            renderer: Renderer::default(),
        })
    }

    /// Checks one pair. Returns `None` if the redundant file is outside the folders that the user has selected.
    pub(super) fn check(&mut self, pair: &ImagePair) -> Result<Option<Approved>, SkipReason> {
        if is_archive_member(&pair.redundant) || is_archive_member(&pair.kept) {
            return Err(SkipReason::PartOfFile);
        }

        let paths = self.folders.files(file_id(&pair.redundant.id));
        let (selected, unselected): (Vec<_>, Vec<_>) =
            paths.into_iter().partition(|path| self.folders.is_selected(path));
        if selected.is_empty() && !unselected.is_empty() {
            return Ok(None);
        }
        let file = self.find_redundant_file(&pair.redundant, &selected)?;
        let kept = self.find_kept_file(&pair.kept, &file)?;

        // One similar frame or page says nothing about the rest of its file.
        let is_part = pair.redundant.file_attributes.contains_key("page") || container_id(&pair.redundant.id).is_some();
        if is_part && file.digest != kept.digest {
            return Err(SkipReason::PartOfFile);
        }

        let is_duplicate = |path: &Path| self.folders.ids(path).any(|id| pair.group.contains(&id));
        let clearance = self.guard.clear(&file, &kept, &is_duplicate)?;
        if self.strictness == Strictness::Lossless {
            check_images(pair)?;
            loss::check_content(&mut self.renderer, &file, &kept)?;
        }

        // If another folder has a file with the same ID and content, the image now stands for that file.
        let mut image = pair.redundant.clone();
        if !self.unchanged_files(&image, &unselected)?.is_empty() {
            image.etag.clear();
        }

        let sidecars = &clearance.sidecars;
        let planned = PlannedFile {
            id: file_id(&image.id).to_owned(),
            path: file.path.clone(),
            kept: kept.path.canonicalize()?,
            sidecars: sidecars.iter().map(|sidecar| sidecar.path.clone()).collect(),
            bytes: file.stat.bytes + sidecars.iter().map(|sidecar| sidecar.stat.bytes).sum::<u64>(),
        };
        Ok(Some(Approved {
            planned,
            image,
            file,
            kept,
            clearance,
        }))
    }

    fn find_redundant_file(&mut self, image: &Image, paths: &[PathBuf]) -> Result<Snapshot, SkipReason> {
        if paths.is_empty() {
            return Err(SkipReason::NotFound);
        }
        let mut files = self.unchanged_files(image, paths)?;
        if files.len() > 1 {
            return Err(SkipReason::InSeveralFolders);
        }
        files.pop().ok_or(SkipReason::Changed)
    }

    fn find_kept_file(&mut self, image: &Image, redundant: &Snapshot) -> Result<Snapshot, SkipReason> {
        let paths = self.folders.files(file_id(&image.id));
        if paths.is_empty() {
            return Err(SkipReason::KeptNotFound);
        }
        let files = self.unchanged_files(image, &paths)?;
        if files.is_empty() {
            return Err(SkipReason::KeptChanged);
        }
        files
            .into_iter()
            .find(|file| !file.stat.is_same_file(&redundant.stat))
            .ok_or(SkipReason::SameFile)
    }

    /// Returns the files among `paths` that still have the content that was indexed as `image`.
    fn unchanged_files(&mut self, image: &Image, paths: &[PathBuf]) -> std::io::Result<Vec<Snapshot>> {
        let indexed_digest = original_digest(image);
        let mut files = Vec::new();
        for path in paths {
            let file = self.guard.snapshot(path)?;
            if Some(file.digest) == indexed_digest {
                files.push(file);
            }
        }
        Ok(files)
    }
}

fn is_archive_member(image: &Image) -> bool {
    container_id(&image.id).is_some_and(|file| is_archive(Path::new(file)))
}

/// Checks that nothing in the collection is lost when the redundant image is deleted.
fn check_images(pair: &ImagePair) -> Result<(), SkipReason> {
    let lost: Vec<String> = unique_attributes(&pair.redundant, &pair.kept)
        .map(|name| format!("the attribute {name}"))
        .chain(pair.lost_values.iter().cloned())
        .collect();
    if !lost.is_empty() {
        return Err(SkipReason::HasMore(lost));
    }
    match &pair.review_reason {
        Some(reason) => Err(SkipReason::NeedsReview(reason.clone())),
        None => Ok(()),
    }
}

/// Removes the files that another pair keeps or already moves. One file can have several IDs.
pub(super) fn remove_conflicts(approved: &mut Vec<Approved>) -> Vec<Skipped> {
    let mut taken: HashSet<PathBuf> = approved.iter().map(|file| file.planned.kept.clone()).collect();
    approved
        .extract_if(.., |file| !taken.insert(file.planned.path.clone()))
        .map(|file| Skipped {
            id: file.planned.id,
            reason: SkipReason::SameFile,
        })
        .collect()
}
