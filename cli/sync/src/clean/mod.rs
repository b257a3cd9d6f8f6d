//! Implements `omma duplicates clean`, which moves redundant copies of image files to the trash or to another folder.
//! It runs on the machine that has the files.
//!
//! The server proposes pairs of a redundant image and the copy to keep, but it does not have the files, and knows
//! nothing about the file system. A redundant file is therefore moved only if it passes all of these checks:
//!
//! - Both files exist, are distinct, and still have the indexed content (`check`).
//! - The kept image has all attributes and user-supplied data of the redundant image (`check`).
//! - No other application manages the file (`libraries`).
//! - The kept file has the same extended attributes and sidecars, that is, companion files such as XMP (`guard`).
//! - No link, annotation or document refers to the file (`dependencies`).
//! - The kept file has the same pixels as the redundant file, and all of its embedded metadata (`loss`).
//!
//! [`Plan::execute`] records the planned moves in a journal, moves the files, and only then deletes the images from the
//! collection. [`undo`] uses the journal to revert a run, even an interrupted one.

mod check;
mod dependencies;
mod destination;
#[cfg(test)]
mod fixture;
pub(crate) mod folders;
mod guard;
mod images;
mod journal;
mod libraries;
mod listing;
mod loss;
mod mentions;
mod moves;
mod names;
mod skipped;
mod snapshot;
mod undo;
mod user_data;
mod xattrs;

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use indicatif::ProgressBar;
use omma_client::Omma;
use omma_client::proto::{Collection, Image};

use self::check::{ApprovedFile, PairChecker};
use self::destination::Destination;
use self::folders::IndexedFolders;
pub use self::guard::Strictness;
use self::images::ImagePair;
use self::journal::{Entry, Journal, Run, RunState};
use self::listing::ListingCache;
pub use self::skipped::{SkipReason, SkippedFile};
pub use self::undo::{UndoOutcome, undo};
use crate::error::{SyncError, run_blocking};
use crate::ids::source_file_id;

/// An image whose file is proposed for removal, and the image that replaces it.
#[derive(Debug, Clone)]
pub struct DuplicatePair {
    /// The ID of the image whose file is proposed for removal.
    pub redundant_id: String,
    /// The ID of the image whose file stays.
    pub kept_id: String,
    /// Whether the two images are equally good. If so, and only the kept file is in the selected folders, the pair is
    /// swapped.
    pub is_interchangeable: bool,
    /// The server's reason for recommending a manual review of this pair, if any. Such a pair is only included if the
    /// user has marked the image as a duplicate anyway, by hiding it from search results.
    pub review_reason: Option<String>,
    /// The IDs of all images in the same group of duplicates.
    pub group: Arc<HashSet<String>>,
}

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

/// The files that can be moved, and those that cannot. Creating a plan changes nothing.
pub struct Plan {
    collection: Collection,
    destination: Option<PathBuf>,
    approved: Vec<ApprovedFile>,
    /// The files that did not pass the checks.
    pub skipped: Vec<SkippedFile>,
}

/// The result of [`Plan::execute`].
#[derive(Debug, Default)]
pub struct Outcome {
    /// The files that were moved.
    pub moved: Vec<PlannedFile>,
    /// The files that have changed since they were checked, or could not be moved.
    pub skipped: Vec<SkippedFile>,
}

impl Plan {
    /// Checks the files of `pairs`. `progress` counts pairs.
    ///
    /// # Errors
    /// Fails if the images cannot be fetched, if this machine knows no folder of the collection, or if the destination
    /// is inside an indexed folder.
    pub async fn new(
        omma: &Omma,
        collection: &Collection,
        pairs: &[DuplicatePair],
        options: Options,
        progress: ProgressBar,
    ) -> Result<Self, SyncError> {
        let (pairs, skipped) = images::fetch_pairs(omma, &collection.name, pairs).await?;
        let mut plan = Self {
            collection: collection.clone(),
            destination: options.destination.clone(),
            approved: Vec::new(),
            skipped,
        };
        let check = move || plan.check_pairs(pairs, &options, &progress).map(|()| plan);
        run_blocking("checking the files", check).await?
    }

    /// Checks each pair, and adds its redundant file to `approved` or `skipped`. Blocks on file I/O.
    fn check_pairs(
        &mut self,
        mut pairs: Vec<ImagePair>,
        options: &Options,
        progress: &ProgressBar,
    ) -> Result<(), SyncError> {
        let folders = IndexedFolders::load(&self.collection, &options.folders)?;
        if let Some(destination) = &options.destination
            && folders.would_index(destination)
        {
            return Err(SyncError::Usage(format!(
                "{} is inside an indexed folder, so the next `omma index` would store the files again: choose another",
                destination.display()
            )));
        }

        let is_selected = |image: &Image| {
            let files = folders.paths_for_id(source_file_id(&image.id));
            files.iter().any(|path| folders.is_selected(path))
        };
        if !options.folders.is_empty() {
            for pair in &mut pairs {
                if pair.is_interchangeable && !is_selected(&pair.redundant) && is_selected(&pair.kept) {
                    std::mem::swap(&mut pair.redundant, &mut pair.kept);
                }
            }
        }

        let mut checker = PairChecker::new(folders, &pairs, options)?;
        for pair in progress.wrap_iter(pairs.into_iter()) {
            match checker.check(&pair) {
                Ok(Some(approved)) => self.approved.push(approved),
                // The redundant file is outside the folders that the user has selected.
                Ok(None) => {}
                Err(reason) => self.skipped.push(SkippedFile {
                    id: pair.redundant.id,
                    reason,
                }),
            }
        }
        self.skipped.extend(check::remove_conflicts(&mut self.approved));
        Ok(())
    }

    /// Returns the files that would be moved.
    pub fn files(&self) -> Vec<PlannedFile> {
        self.approved.iter().map(|file| file.planned.clone()).collect()
    }

    /// Moves the files, and deletes their images. `progress` counts files.
    ///
    /// # Errors
    /// Fails without moving anything if a video's frames cannot be listed, or if the journal cannot be written. Also
    /// fails if the images cannot be deleted; [`finish_interrupted_runs`] then deletes them later.
    pub async fn execute(mut self, omma: &Omma, progress: ProgressBar) -> Result<Outcome, SyncError> {
        let journal = Arc::new(Journal::open(&self.collection)?);
        for file in &mut self.approved {
            file.frame_positions = images::fetch_frame_positions(omma, &self.collection.name, &file.image.id).await?;
        }

        let worker_journal = Arc::clone(&journal);
        let work = move || move_files(&worker_journal, self.destination.as_deref(), self.approved, &progress);
        let (run, outcome) = run_blocking("moving the files", work).await??;

        finish_run(omma, &self.collection.name, run).await?;
        Ok(outcome)
    }
}

/// Completes interrupted runs. For each image file that was already moved, moves its sidecars and deletes its image.
///
/// # Errors
/// Fails if the journal cannot be read or written, or if the images cannot be deleted.
pub async fn finish_interrupted_runs(omma: &Omma, collection: &Collection) -> Result<(), SyncError> {
    let journal = Journal::open(collection)?;
    for run in journal.interrupted_runs()? {
        let moved = run.entries.iter().filter(|entry| entry.is_moved());
        // The first move of an entry is for the image file, and the remaining moves are for its sidecars.
        for sidecar in moved.flat_map(|entry| entry.moves.iter().skip(1)) {
            if sidecar.is_at_source() {
                // A sidecar that stays behind does no harm.
                let _ = sidecar.apply();
            }
        }
        finish_run(omma, &collection.name, run).await?;
    }
    Ok(())
}

async fn finish_run(omma: &Omma, collection: &str, mut run: Run) -> Result<(), SyncError> {
    images::delete_moved(omma, collection, &run).await?;
    run.state = RunState::Finished;
    run.save()
}

/// Records all moves in the journal, and then makes them. Blocks.
fn move_files(
    journal: &Journal,
    folder: Option<&Path>,
    approved: Vec<ApprovedFile>,
    progress: &ProgressBar,
) -> Result<(Run, Outcome), SyncError> {
    let mut destination = Destination::new(folder).map_err(SyncError::io("create the folder that --to names"))?;
    let mut listings = ListingCache::default();
    let mut outcome = Outcome::default();
    let move_failed = |error: std::io::Error| SkipReason::MoveFailed(error.to_string());

    let mut files = Vec::new();
    let mut entries = Vec::new();
    for file in approved {
        let moves = file
            .verify_attachments(&mut listings)
            .and_then(|()| destination.plan_moves(&file).map_err(move_failed));
        match moves {
            Ok(moves) => {
                entries.push(Entry::new(&file.image, moves, file.frame_positions.clone()));
                files.push(file);
            }
            Err(reason) => outcome.skipped.push(SkippedFile {
                id: file.planned.id,
                reason,
            }),
        }
    }
    let mut run = journal.start_run(entries)?;

    // Keep an entry in the journal only if at least one of its files was moved.
    let entries = std::mem::take(&mut run.entries);
    for (file, entry) in progress.wrap_iter(files.into_iter().zip(entries)) {
        let result = file
            .verify_files()
            .and_then(|()| moves::apply_all(&entry.moves).map_err(move_failed));
        if result.is_ok() || entry.has_file_at_destination() {
            run.entries.push(entry);
        }
        match result {
            Ok(()) => outcome.moved.push(file.planned),
            Err(reason) => outcome.skipped.push(SkippedFile {
                id: file.planned.id,
                reason,
            }),
        }
    }
    Ok((run, outcome))
}
