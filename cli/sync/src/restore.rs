//! Stores the images of files that were moved out of an indexed folder and back, as if they had never left.
//!
//! The *sync state* is the local list of the files that earlier runs of `omma index` have indexed.

use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use indicatif::ProgressBar;
use omma_client::Omma;
use omma_client::proto::{Collection, Image};

use crate::attributes::AttributesById;
use crate::error::{SyncError, run_blocking};
use crate::ids::{parse_frame_id, source_file_id};
use crate::indexed_file::IndexedFile;
use crate::pass_results::PassResults;
use crate::send::{IfStored, store_files};
use crate::sources::container::frame_attributes;
use crate::sources::failure::Failure;
use crate::sources::listing::{FileSelection, InputFiles, SourceFile, list_files};
use crate::sources::videos::Ffmpeg;
use crate::sources::videos::sampler::Sampling;
use crate::state::state_files::indexed_folders;
use crate::state::sync_state::SyncState;

/// The longest time that ffmpeg may take for one video.
const VIDEO_TIMEOUT: Duration = Duration::from_secs(6 * 3600);

/// Files that are back in their original place, and the attributes that their images had.
#[derive(Debug, Default)]
pub struct RestoredFiles {
    inputs: InputFiles,
    attributes: AttributesById,
}

impl RestoredFiles {
    /// Adds the file at `path`, which was stored as `image`. For a video, `image` is one of its frames, and
    /// `frame_positions` lists all of them. Performs blocking I/O.
    pub fn add(&mut self, path: &Path, mut image: Image, frame_positions: Option<&[Duration]>) {
        let source_file_id = source_file_id(&image.id).to_owned();

        // A video is queued as a container, a file that holds several images, so that all its frames are restored.
        let queue = if parse_frame_id(&image.id).is_some() {
            &mut self.inputs.containers
        } else {
            &mut self.inputs.files
        };
        for listed_file in list_files(&[path.to_owned()], &FileSelection::default()).all_files() {
            queue.push(SourceFile {
                id: source_file_id.clone(),
                frame_positions: frame_positions.map(Arc::from),
                ..listed_file
            });
        }

        // Drop the `video` and `second` attributes, which indexing sets separately for each frame.
        let frame_position = frame_attributes(&image.id);
        image.attributes.retain(|name, _| !frame_position.contains_key(name));
        self.attributes.insert(source_file_id, image.attributes);
    }

    /// Stores the images that the collection lacks, and returns the files that failed. `progress` counts files.
    ///
    /// # Errors
    /// Fails if the cluster is unavailable, or if a sync state cannot be saved.
    pub fn store<'a>(
        &'a self,
        omma: &'a Omma,
        collection: &'a Collection,
        progress: &'a ProgressBar,
    ) -> LocalBoxFuture<'a, Result<Vec<Failure>, SyncError>> {
        Box::pin(store_images(
            omma,
            collection,
            self.inputs.clone(),
            &self.attributes,
            progress,
        ))
    }
}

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
