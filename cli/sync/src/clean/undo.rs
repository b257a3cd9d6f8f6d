//! Undoes the latest run of `omma duplicates clean`: moves its files back, and stores their images again. Undo can be
//! interrupted and repeated.
//!
//! The *sync state* is the local list of the files that earlier runs of `omma index` have indexed.
//!
//! The *journal* is the local log in which each run records its file moves.

use std::collections::HashSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use indicatif::ProgressBar;
use omma_client::Omma;
use omma_client::proto::Collection;

use super::journal::{Entry, Journal, Run, RunState};
use super::moves::RevertOutcome;
use crate::attributes::AttributesById;
use crate::error::{SyncError, run_blocking};
use crate::ids::{parse_frame_id, source_file_id};
use crate::pass_results::PassResults;
use crate::send::{IfStored, store_files};
use crate::sources::container::frame_attributes;
use crate::sources::failure::Failure;
use crate::sources::listing::{FileSelection, InputFiles, SourceFile, list_files};
use crate::sources::videos::Ffmpeg;
use crate::sources::videos::sampler::Sampling;
use crate::state::indexed_file::IndexedFile;
use crate::state::state_files::indexed_folders;
use crate::state::sync_state::SyncState;

/// The longest time that ffmpeg may take for one video.
const VIDEO_TIMEOUT: Duration = Duration::from_secs(6 * 3600);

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
    inputs: InputFiles,
    /// The attributes that their images had.
    attributes: AttributesById,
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
        inputs,
        attributes,
        mut incomplete_ids,
    } = restoration;

    for failure in store_images(omma, collection, inputs, &attributes, &progress).await? {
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
        let mut image = entry.image();
        let source_file_id = source_file_id(&image.id).to_owned();

        // A video is queued as a container, a file that holds several images, so that all its frames are restored.
        let queue = if parse_frame_id(&image.id).is_some() {
            &mut self.inputs.containers
        } else {
            &mut self.inputs.files
        };
        for listed_file in list_files(&[file_move.source().to_owned()], &FileSelection::default()).all_files() {
            queue.push(SourceFile {
                id: source_file_id.clone(),
                frame_positions: entry.frame_positions.as_deref().map(Arc::from),
                ..listed_file
            });
        }

        // Drop the `video` and `second` attributes, which indexing sets separately for each frame.
        let frame_position = frame_attributes(&image.id);
        image.attributes.retain(|name, _| !frame_position.contains_key(name));
        self.attributes.insert(source_file_id, image.attributes);
    }
}

/// Stores the images that the collection lacks. Returns the files that failed.
async fn store_images(
    omma: &Omma,
    collection: &Collection,
    inputs: InputFiles,
    attributes: &AttributesById,
    progress: &ProgressBar,
) -> Result<Vec<Failure>, SyncError> {
    let ffmpeg = if inputs.containers.is_empty() {
        Ffmpeg::default()
    } else {
        Ffmpeg::detect(VIDEO_TIMEOUT, Sampling::default())
            .await
            .unwrap_or_default()
    };
    let files = [inputs.files.as_slice(), inputs.containers.as_slice()].concat();
    progress.set_length(inputs.files.len() as u64);
    let results = store_files(omma, collection, inputs, attributes, IfStored::Keep, ffmpeg, progress).await?;

    let collection = collection.clone();
    let stored_images = results.indexed;
    run_blocking("recording the files", move || {
        record_as_indexed(&collection, &files, &stored_images)
    })
    .await?
    .map_err(SyncError::io("record the files as indexed"))?;
    Ok(results.failures)
}

/// Adds the `stored_images` of `files` back to the sync states of their folders. This is needed because `omma index`
/// drops those entries if it runs while the files are in the trash. Blocks.
fn record_as_indexed(
    collection: &Collection,
    files: &[SourceFile],
    stored_images: &[(String, IndexedFile)],
) -> std::io::Result<()> {
    for (prefix, folder) in indexed_folders(collection) {
        let is_in_folder = |file: &SourceFile| {
            let path = file.id.strip_prefix(&prefix).map(|relative| folder.join(relative));
            path.is_some_and(|path| path.canonicalize().is_ok_and(|path| path == file.path))
        };
        let ids: HashSet<&str> = files
            .iter()
            .filter(|file| is_in_folder(file))
            .map(|file| file.id.as_str())
            .collect();
        let indexed: Vec<_> = stored_images
            .iter()
            .filter(|(id, _)| ids.contains(source_file_id(id)))
            .cloned()
            .collect();
        if indexed.is_empty() {
            continue;
        }

        let mut sync_state = SyncState::open(collection, Some(&folder), &prefix);
        sync_state.apply_results(&mut PassResults {
            indexed,
            ..PassResults::default()
        });
        // Without a digest of the collection, the next `omma index` verifies the sync state against the server.
        let unknown_collection_digest = Vec::new();
        sync_state.save(unknown_collection_digest)?;
    }
    Ok(())
}
