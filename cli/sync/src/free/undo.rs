//! Brings back the files of the latest run, and stores their images again. It may itself be killed, and run again.

use std::collections::HashSet;
use std::path::PathBuf;
use std::time::Duration;

use indicatif::ProgressBar;
use omma_client::Omma;
use omma_client::proto::Collection;

use super::journal::{Entry, Journal};
use super::moves::Back;
use crate::attributes::AttributesById;
use crate::error::{SyncError, blocking};
use crate::ids::{file_of, frame_of};
use crate::record::index_record::IndexRecord;
use crate::record::indexed_file::IndexedFile;
use crate::record::record_folder::indexed_folders;
use crate::send::store;
use crate::sources::container::frame_attributes;
use crate::sources::failure::Failure;
use crate::sources::films::Ffmpeg;
use crate::sources::picture_file::{FileSelection, Inputs, PictureFile, list_files};
use crate::tally::Tally;

const FILM_TIMEOUT: Duration = Duration::from_secs(6 * 3600);

/// What an undoing has done.
#[derive(Debug, Default)]
pub struct Undone {
    /// Files that were moved back, with their companions.
    pub restored: u64,
    /// Paths of files that are in neither place any more.
    pub gone: Vec<String>,
    /// Files that could not be moved back or stored. The run is still the latest one, so that undoing can be tried again.
    pub failures: Vec<Failure>,
    /// With failures: the run's file. Deleting it gives the run up.
    pub unfinished: Option<PathBuf>,
}

/// `None` if there is no run. `progress` counts files.
pub async fn undo(omma: &Omma, collection: &Collection, progress: ProgressBar) -> Result<Option<Undone>, SyncError> {
    let journal = Journal::open(collection)?;
    let Some(run) = journal.runs().pop() else {
        return Ok(None);
    };
    let entries = run.entries()?;
    let (mut undone, inputs, given) = blocking("moving the files back", move || bring_back(&entries)).await?;
    let ffmpeg = if inputs.containers.is_empty() {
        None
    } else {
        Ffmpeg::find(FILM_TIMEOUT).await
    };
    progress.set_length(inputs.files.len() as u64);
    let files = [&inputs.files[..], &inputs.containers].concat();
    let tally = store(omma, collection, inputs, &given, ffmpeg.unwrap_or_default(), &progress).await?;
    let (made, stored) = (collection.clone(), tally.indexed);
    blocking("noting the files", move || record(&made, &files, &stored))
        .await?
        .map_err(SyncError::io("note the files as indexed"))?;
    undone.failures.extend(tally.failures);
    match undone.failures.is_empty() {
        true => run.remove()?,
        false => undone.unfinished = Some(run.path().to_owned()),
    }
    Ok(Some(undone))
}

/// Gives the images that were `stored` of these `files` back to their folders, which may have forgotten them meanwhile. Blocks.
fn record(collection: &Collection, files: &[PictureFile], stored: &[(String, IndexedFile)]) -> std::io::Result<()> {
    for (prefix, folder) in indexed_folders(collection) {
        let is_own = |file: &&PictureFile| {
            let path = file
                .id
                .strip_prefix(&prefix)
                .and_then(|name| folder.join(name).canonicalize().ok());
            path.is_some_and(|path| path == file.path)
        };
        let own = HashSet::<_>::from_iter(files.iter().filter(is_own).map(|file| file.id.as_str()));
        let indexed = Vec::from_iter(stored.iter().filter(|(id, _)| own.contains(file_of(id))).cloned());
        if !indexed.is_empty() {
            let mut record = IndexRecord::open(collection, Some(&folder), &prefix);
            record.take(&mut Tally {
                indexed,
                ..Tally::default()
            });
            record.write(Vec::new())?;
        }
    }
    Ok(())
}

/// Also returns the pictures that are in their places, and the attributes that they had. Blocks.
fn bring_back(entries: &[Entry]) -> (Undone, Inputs, AttributesById) {
    let (mut undone, mut inputs, mut given) = (Undone::default(), Inputs::default(), AttributesById::new());
    for entry in entries {
        for one in &entry.moves {
            let path = one.source().display().to_string();
            match one.back() {
                Ok(Back::Restored) => undone.restored += 1,
                Ok(Back::InPlace) => {}
                Ok(Back::Gone) => undone.gone.push(path),
                Err(error) => undone.failures.push(Failure {
                    id: path,
                    reason: error.to_string(),
                }),
            }
        }
        let (Some(picture), mut image) = (entry.moves.first().filter(|one| one.is_in_place()), entry.image()) else {
            continue;
        };
        let (id, of_frame) = (file_of(&image.id).to_owned(), frame_attributes(&image.id));
        let listed = list_files(&[picture.source().to_owned()], &FileSelection::default()).all();
        let files = if frame_of(&image.id).is_some() {
            &mut inputs.containers
        } else {
            &mut inputs.files
        };
        files.extend(listed.into_iter().map(|file| PictureFile { id: id.clone(), ..file }));
        image.attributes.retain(|name, _| !of_frame.contains_key(name));
        given.insert(id, image.attributes);
    }
    (undone, inputs, given)
}
