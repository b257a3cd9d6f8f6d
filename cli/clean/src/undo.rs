//! Undoes the latest run of `omma duplicates clean`: moves its files back, and stores their images again. Undo can be
//! interrupted and repeated.
//!
//! The *journal* is the local log in which each run records its file moves.

use std::collections::HashSet;
use std::path::PathBuf;

use indicatif::ProgressBar;
use omma_client::Omma;
use omma_client::proto::Collection;
use omma_sync::ids::source_file_id;
use omma_sync::{Failure, RestoredFiles, SyncError, run_blocking};

use crate::journal::{Entry, Journal, Run, RunState};
use crate::moves::RevertOutcome;

/// The result of [`undo`].
#[derive(Debug, Default)]
pub struct UndoOutcome {
    /// The number of files that were moved back, including sidecars.
    pub restored_count: u64,
    /// The paths in the trash or the destination folder at which a moved file was expected, but not found.
    pub missing: Vec<PathBuf>,
    /// The files that could not be moved back or stored.
    pub failures: Vec<Failure>,
    /// The path of the journal file, if it still lists missing or failed files for the next undo.
    pub journal: Option<PathBuf>,
}

/// The state of a run after its files were moved back, and before its images are stored.
#[derive(Default)]
struct Restoration {
    outcome: UndoOutcome,
    /// The image files that are in their original place.
    files: RestoredFiles,
    /// The IDs of the images whose file or sidecars could not all be moved back.
    incomplete_ids: HashSet<String>,
}

/// Undoes the latest run on a collection of this name. Returns `None` if there is no run. `progress` counts files.
///
/// If the collection already has an image, it is not overwritten, because it may have been updated after the run.
///
/// # Errors
/// Fails if the journal cannot be read or written, or if the cluster is unavailable. The run can then be undone again.
pub async fn undo(
    omma: &Omma,
    collection: &Collection,
    progress: ProgressBar,
) -> Result<Option<UndoOutcome>, SyncError> {
    let journal = Journal::open(collection)?;
    let Some(mut run) = journal.run_to_undo()? else {
        return Ok(None);
    };

    let entries = run.entries.clone();
    let restoration = run_blocking("moving the files back", move || restore_files(&entries)).await?;
    let Restoration {
        mut outcome,
        files,
        mut incomplete_ids,
    } = restoration;

    for failure in files.store(omma, collection, &progress).await? {
        incomplete_ids.insert(source_file_id(&failure.id).to_owned());
        outcome.failures.push(failure);
    }

    update_journal(&mut run, &incomplete_ids, &outcome)?;
    if !run.entries.is_empty() {
        outcome.journal = Some(run.path().to_owned());
    }
    Ok(Some(outcome))
}

/// Forgets the entries that are completely undone, so that a later undo cannot touch their files or images again.
fn update_journal(run: &mut Run, incomplete_ids: &HashSet<String>, outcome: &UndoOutcome) -> Result<(), SyncError> {
    run.entries
        .retain(|entry| incomplete_ids.contains(source_file_id(&entry.image().id)));
    // The remaining entries either failed to be restored, or their files were not found. If any failed, the run gets
    // the state of a normally completed cleanup, `Finished`, so that the next undo selects it again. Otherwise it gets
    // `FilesMissing`, which lets older runs be undone first. If no entries remain, `save` deletes the run.
    run.state = if outcome.failures.is_empty() {
        RunState::FilesMissing
    } else {
        RunState::Finished
    };
    run.save()
}

/// Moves the files of `entries` back. Blocks.
fn restore_files(entries: &[Entry]) -> Restoration {
    let mut restoration = Restoration::default();
    for entry in entries {
        if !restoration.revert_moves(entry) {
            restoration
                .incomplete_ids
                .insert(source_file_id(&entry.image().id).to_owned());
        }
        restoration.queue_image(entry);
    }
    restoration
}

impl Restoration {
    /// Reverts the moves of an entry. Returns true if all its files are in their original place.
    fn revert_moves(&mut self, entry: &Entry) -> bool {
        let mut is_complete = true;
        for file_move in &entry.moves {
            match file_move.revert() {
                Ok(RevertOutcome::Restored) => self.outcome.restored_count += 1,
                Ok(RevertOutcome::InPlace) => {}
                Ok(RevertOutcome::Missing) => {
                    self.outcome.missing.push(file_move.destination().to_owned());
                    is_complete = false;
                }
                Err(error) => {
                    self.outcome.failures.push(Failure {
                        id: file_move.source().display().to_string(),
                        reason: error.to_string(),
                    });
                    is_complete = false;
                }
            }
        }
        is_complete
    }

    /// Queues the image of an entry for upload, if its file is back in its original place.
    fn queue_image(&mut self, entry: &Entry) {
        // The first move is for the image file, and the remaining moves are for its sidecars.
        let Some(file_move) = entry.moves.first().filter(|file_move| file_move.is_at_source()) else {
            return;
        };
        self.files
            .add(file_move.source(), entry.image(), entry.frame_positions.as_deref());
    }
}
