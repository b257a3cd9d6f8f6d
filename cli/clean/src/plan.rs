//! Plans a cleanup, executes it, and completes one that was interrupted.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use indicatif::ProgressBar;
use omma_client::Omma;
use omma_client::proto::{Collection, Image};
use omma_sync::ids::source_file_id;
use omma_sync::{IndexedFolders, SyncError, run_blocking};

use crate::check::{self, ApprovedFile, Options, PairChecker, PlannedFile};
use crate::destination::Destination;
use crate::images::{self, DuplicatePair, ImagePair};
use crate::journal::{Entry, Journal, Run, RunState};
use crate::listing::ListingCache;
use crate::moves;
use crate::skipped::{SkipReason, SkippedFile};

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
