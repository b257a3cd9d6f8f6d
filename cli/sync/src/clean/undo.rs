//! Moves the files of the latest run back, and stores their images again. Undo can be interrupted and repeated.

use std::collections::HashSet;
use std::path::PathBuf;
use std::time::Duration;

use indicatif::ProgressBar;
use omma_client::Omma;
use omma_client::proto::Collection;

use super::journal::{Entry, Journal, Run, RunState};
use super::moves::Reverted;
use crate::attributes::AttributesById;
use crate::error::{SyncError, blocking};
use crate::ids::{file_id, parse_frame_id};
use crate::record::index_record::IndexRecord;
use crate::record::indexed_file::IndexedFile;
use crate::record::record_folder::indexed_folders;
use crate::send::{IfStored, store};
use crate::sources::container::frame_attributes;
use crate::sources::failure::Failure;
use crate::sources::listing::{FileSelection, Inputs, SourceFile, list_files};
use crate::sources::videos::Ffmpeg;
use crate::tally::Tally;

/// The longest time that ffmpeg may take for one video.
const VIDEO_TIMEOUT: Duration = Duration::from_secs(6 * 3600);

/// The result of [`undo`].
#[derive(Debug, Default)]
pub struct UndoOutcome {
    /// The number of files that were moved back, including sidecars.
    pub restored: u64,
    /// The paths in the trash or the destination folder at which a moved file was expected, but not found.
    pub missing: Vec<PathBuf>,
    /// The files that could not be moved back or stored.
    pub failures: Vec<Failure>,
    /// If files are missing or have failed: the journal file that still lists them for the next undo.
    pub journal: Option<PathBuf>,
}

/// The state of a run after its files were moved back, and before its images are stored.
#[derive(Default)]
struct Restoration {
    outcome: UndoOutcome,
    /// The image files that are in their original place.
    inputs: Inputs,
    /// The attributes that their images had.
    attributes: AttributesById,
    /// The IDs of the image files that are not completely back.
    incomplete: HashSet<String>,
}

/// Undoes the latest run for the name of `collection`. Returns `None` if there is none. `progress` counts files.
///
/// An image that is in the collection is left as it is, because it may have been updated after the run.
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
    let restoration = blocking("moving the files back", move || restore_files(&entries)).await?;
    let Restoration {
        mut outcome,
        inputs,
        attributes,
        mut incomplete,
    } = restoration;

    for failure in store_images(omma, collection, inputs, &attributes, &progress).await? {
        incomplete.insert(file_id(&failure.id).to_owned());
        outcome.failures.push(failure);
    }

    update_journal(&mut run, &incomplete, &outcome)?;
    if !run.entries.is_empty() {
        outcome.journal = Some(run.path().to_owned());
    }
    Ok(Some(outcome))
}

/// Forgets the entries that are completely undone, so that a later undo cannot touch their files or images again.
fn update_journal(run: &mut Run, incomplete: &HashSet<String>, outcome: &UndoOutcome) -> Result<(), SyncError> {
    run.entries
        .retain(|entry| incomplete.contains(file_id(&entry.image().id)));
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
            restoration.incomplete.insert(file_id(&entry.image().id).to_owned());
        }
        restoration.queue_image(entry);
    }
    restoration
}

impl Restoration {
    /// Reverts the moves of an entry. Returns true if all its files are in their original place.
    fn revert_moves(&mut self, entry: &Entry) -> bool {
        let mut is_complete = true;
        for file in &entry.moves {
            match file.revert() {
                Ok(Reverted::Restored) => self.outcome.restored += 1,
                Ok(Reverted::InPlace) => {}
                Ok(Reverted::Missing) => {
                    self.outcome.missing.push(file.destination().to_owned());
                    is_complete = false;
                }
                Err(error) => {
                    self.outcome.failures.push(Failure {
                        id: file.source().display().to_string(),
                        reason: error.to_string(),
                    });
                    is_complete = false;
                }
            }
        }
        is_complete
    }

    /// Adds the image of an entry to those that are stored, if its file is in its original place.
    fn queue_image(&mut self, entry: &Entry) {
        let Some(file) = entry.moves.first().filter(|file| file.is_at_source()) else {
            return;
        };
        let mut image = entry.image();
        let file_id = file_id(&image.id).to_owned();

        let queue = if parse_frame_id(&image.id).is_some() {
            &mut self.inputs.containers
        } else {
            &mut self.inputs.files
        };
        for listed in list_files(&[file.source().to_owned()], &FileSelection::default()).all() {
            queue.push(SourceFile {
                id: file_id.clone(),
                ..listed
            });
        }

        // Each frame of a video gets its own position again.
        let location = frame_attributes(&image.id);
        image.attributes.retain(|name, _| !location.contains_key(name));
        self.attributes.insert(file_id, image.attributes);
    }
}

/// Stores the images that the collection lacks. Returns the files that failed.
async fn store_images(
    omma: &Omma,
    collection: &Collection,
    inputs: Inputs,
    attributes: &AttributesById,
    progress: &ProgressBar,
) -> Result<Vec<Failure>, SyncError> {
    let ffmpeg = if inputs.containers.is_empty() {
        Ffmpeg::default()
    } else {
        Ffmpeg::find(VIDEO_TIMEOUT).await.unwrap_or_default()
    };
    let files = [inputs.files.as_slice(), inputs.containers.as_slice()].concat();
    progress.set_length(inputs.files.len() as u64);
    let tally = store(omma, collection, inputs, attributes, IfStored::Keep, ffmpeg, progress).await?;

    let collection = collection.clone();
    let stored = tally.indexed;
    blocking("recording the files", move || {
        record_as_indexed(&collection, &files, &stored)
    })
    .await?
    .map_err(SyncError::io("record the files as indexed"))?;
    Ok(tally.failures)
}

/// Adds the `stored` images of `files` to the index records of their folders, which may have dropped them. Blocks.
fn record_as_indexed(
    collection: &Collection,
    files: &[SourceFile],
    stored: &[(String, IndexedFile)],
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
        let indexed: Vec<_> = stored
            .iter()
            .filter(|(id, _)| ids.contains(file_id(id)))
            .cloned()
            .collect();
        if indexed.is_empty() {
            continue;
        }

        let mut record = IndexRecord::open(collection, Some(&folder), &prefix);
        record.apply_results(&mut Tally {
            indexed,
            ..Tally::default()
        });
        record.write(Vec::new())?;
    }
    Ok(())
}
