//! Decides whether the file of a redundant image may be moved to the trash. All functions perform blocking I/O.
//!
//! Each pair consists of a redundant image and the copy that is kept in its place. This module finds the files of both,
//! and runs all safety checks on them.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use omma_client::proto::Image;
use omma_media::render::Renderer;
use omma_sync::ids::{container_id, source_file_id};
use omma_sync::kind::is_archive;
use omma_sync::originals::original_digest;
use omma_sync::{IndexedFolders, SyncError};

use crate::dependencies::ScanScope;
use crate::guard::{CheckedAttachments, FileSystemChecker, Strictness};
use crate::images::{ImagePair, unique_attributes};
use crate::libraries::UserFolders;
use crate::listing::ListingCache;
use crate::loss;
use crate::skipped::{SkipReason, SkippedFile};
use crate::snapshot::FileSnapshot;

/// The user's choices for one run.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// Only files in these folders are moved. If empty, all folders that this machine has indexed are selected.
    pub folders: Vec<PathBuf>,
    /// The folder that receives the files, or `None` for the trash.
    pub destination: Option<PathBuf>,
    /// Whether a file may be moved if it has data that the kept copy lacks.
    pub strictness: Strictness,
}

/// An image file that has passed all checks.
#[derive(Debug, Clone)]
pub struct PlannedFile {
    /// The ID of its image.
    pub id: String,
    /// Its path before the move.
    pub path: PathBuf,
    /// The path of the copy that is kept.
    pub kept_path: PathBuf,
    /// The files that move with it.
    pub sidecars: Vec<PathBuf>,
    /// The size of the file and its sidecars.
    pub bytes: u64,
}

/// A file that has passed all checks.
pub(crate) struct ApprovedFile {
    pub(crate) planned: PlannedFile,
    /// The image's record in the collection, which is deleted after the move, provided that its etag still matches. The
    /// etag is cleared to prevent the deletion if another file still needs the record.
    pub(crate) image: Image,
    /// For a video, the positions of its stored frames. They are fetched just before the move.
    pub(crate) frame_positions: Option<Vec<Duration>>,
    file: FileSnapshot,
    kept: FileSnapshot,
    /// The files in the same folder that are named after the redundant file, such as the sidecar `a.xmp` of `a.jpg`.
    checked_attachments: CheckedAttachments,
}

impl ApprovedFile {
    /// Returns the files to move: the image file, and then its sidecars.
    pub(crate) fn files(&self) -> impl Iterator<Item = &FileSnapshot> {
        std::iter::once(&self.file).chain(&self.checked_attachments.sidecars)
    }

    /// Checks that no sidecar has appeared or disappeared. The user may have taken hours to confirm the plan.
    pub(crate) fn verify_attachments(&self, listings: &mut ListingCache) -> Result<(), SkipReason> {
        if listings.attachments(&self.file.path)? != self.checked_attachments.attachments {
            return Err(SkipReason::Changed);
        }
        Ok(())
    }

    /// Checks that neither the files to move nor their kept copies have changed.
    pub(crate) fn verify_files(&self) -> Result<(), SkipReason> {
        if !self.kept.is_unchanged()
            || !self
                .checked_attachments
                .kept_counterparts
                .iter()
                .all(FileSnapshot::is_unchanged)
        {
            return Err(SkipReason::KeptFileChanged);
        }
        if !self.files().all(FileSnapshot::is_unchanged) {
            return Err(SkipReason::Changed);
        }
        Ok(())
    }
}

/// Checks pairs of images against the files in the indexed folders.
pub(crate) struct PairChecker {
    folders: IndexedFolders,
    file_checker: FileSystemChecker,
    strictness: Strictness,
    renderer: Renderer,
}

impl PairChecker {
    /// Creates a checker. Scans the indexed folders for anything that depends on the redundant files of `pairs`.
    pub(crate) fn new(folders: IndexedFolders, pairs: &[ImagePair], options: &Options) -> Result<Self, SyncError> {
        let candidates: Vec<PathBuf> = pairs
            .iter()
            .flat_map(|pair| folders.paths_for_id(source_file_id(&pair.redundant.id)))
            .filter(|path| folders.is_selected(path))
            .collect();

        // Omma's cache lists every indexed file, which must not count as a reference to the file.
        let excluded = [options.destination.clone(), omma_common::cache::folder()];
        let user_folders = UserFolders::from_environment();
        let scope = ScanScope {
            roots: folders.roots().filter_map(|root| root.canonicalize().ok()).collect(),
            excluded: excluded
                .iter()
                .flatten()
                .filter_map(|path| path.canonicalize().ok())
                .collect(),
            user_folders: &user_folders,
        };
        let file_checker = FileSystemChecker::new(&scope, &candidates, options.strictness)
            .map_err(SyncError::io("search the indexed folders"))?;

        Ok(Self {
            folders,
            file_checker,
            strictness: options.strictness,
            renderer: Renderer::default(),
        })
    }

    /// Checks one pair. Returns `None` if the redundant file is outside the folders that the user has selected.
    pub(crate) fn check(&mut self, pair: &ImagePair) -> Result<Option<ApprovedFile>, SkipReason> {
        if is_archive_member(&pair.redundant) || is_archive_member(&pair.kept) {
            return Err(SkipReason::PartOfFile);
        }

        let paths = self.folders.paths_for_id(source_file_id(&pair.redundant.id));
        let (selected_paths, unselected_paths): (Vec<_>, Vec<_>) =
            paths.into_iter().partition(|path| self.folders.is_selected(path));
        if selected_paths.is_empty() && !unselected_paths.is_empty() {
            return Ok(None);
        }
        let file = self.find_redundant_file(&pair.redundant, &selected_paths)?;
        let kept = self.find_kept_file(&pair.kept, &file)?;

        // A duplicate frame or page does not make its whole file redundant, unless the two files are identical.
        let is_part = pair.redundant.file_attributes.contains_key("page") || container_id(&pair.redundant.id).is_some();
        if is_part && file.digest != kept.digest {
            return Err(SkipReason::PartOfFile);
        }

        let is_duplicate = |path: &Path| self.folders.ids_for_path(path).any(|id| pair.group.contains(&id));
        let checked_attachments = self.file_checker.check_movable(&file, &kept, &is_duplicate)?;
        if self.strictness == Strictness::Lossless {
            check_no_stored_data_is_lost(pair)?;
            loss::check_content(&mut self.renderer, &file, &kept)?;
        }

        // If an unselected folder has a file with the same ID and content, the image's record must stay in the
        // collection. Clear the etag, because records without an etag are not deleted after the move.
        let mut image = pair.redundant.clone();
        if !self.unchanged_files(&image, &unselected_paths)?.is_empty() {
            image.etag.clear();
        }

        let sidecars = &checked_attachments.sidecars;
        let planned = PlannedFile {
            id: source_file_id(&image.id).to_owned(),
            path: file.path.clone(),
            kept_path: kept.path.canonicalize()?,
            sidecars: sidecars.iter().map(|sidecar| sidecar.path.clone()).collect(),
            bytes: file.stat.bytes + sidecars.iter().map(|sidecar| sidecar.stat.bytes).sum::<u64>(),
        };
        Ok(Some(ApprovedFile {
            planned,
            image,
            frame_positions: None,
            file,
            kept,
            checked_attachments,
        }))
    }

    fn find_redundant_file(&mut self, image: &Image, paths: &[PathBuf]) -> Result<FileSnapshot, SkipReason> {
        if paths.is_empty() {
            return Err(SkipReason::NotFound);
        }
        let mut files = self.unchanged_files(image, paths)?;
        if files.len() > 1 {
            return Err(SkipReason::InSeveralFolders);
        }
        files.pop().ok_or(SkipReason::Changed)
    }

    fn find_kept_file(&mut self, image: &Image, redundant: &FileSnapshot) -> Result<FileSnapshot, SkipReason> {
        let paths = self.folders.paths_for_id(source_file_id(&image.id));
        if paths.is_empty() {
            return Err(SkipReason::KeptFileNotFound);
        }
        let files = self.unchanged_files(image, &paths)?;
        if files.is_empty() {
            return Err(SkipReason::KeptFileChanged);
        }
        files
            .into_iter()
            .find(|file| !file.stat.is_same_file(&redundant.stat))
            .ok_or(SkipReason::SameFile)
    }

    /// Returns the files among `paths` that still have the content that was indexed as `image`.
    fn unchanged_files(&mut self, image: &Image, paths: &[PathBuf]) -> std::io::Result<Vec<FileSnapshot>> {
        let indexed_digest = original_digest(image);
        let mut files = Vec::new();
        for path in paths {
            let file = self.file_checker.snapshot(path)?;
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
fn check_no_stored_data_is_lost(pair: &ImagePair) -> Result<(), SkipReason> {
    let lost_data: Vec<String> = unique_attributes(&pair.redundant, &pair.kept)
        .map(|name| format!("the attribute {name}"))
        .chain(pair.lost_user_data.iter().cloned())
        .collect();
    if !lost_data.is_empty() {
        return Err(SkipReason::HasExtraData(lost_data));
    }
    match &pair.review_reason {
        Some(reason) => Err(SkipReason::NeedsReview(reason.clone())),
        None => Ok(()),
    }
}

/// Removes each file from `approved` that is also the kept copy of another pair, or is listed twice. This can happen
/// because one file can be indexed under several IDs.
pub(crate) fn remove_conflicts(approved: &mut Vec<ApprovedFile>) -> Vec<SkippedFile> {
    let mut claimed_paths: HashSet<PathBuf> = approved.iter().map(|file| file.planned.kept_path.clone()).collect();
    approved
        .extract_if(.., |file| !claimed_paths.insert(file.planned.path.clone()))
        .map(|file| SkippedFile {
            id: file.planned.id,
            reason: SkipReason::SameFile,
        })
        .collect()
}
