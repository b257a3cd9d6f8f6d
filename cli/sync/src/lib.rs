//! Synchronizes a collection with a folder, a bucket or a list of URLs. This crate implements `omma index`.
//!
//! [`run`] is the entry point. It prints nothing, and reports its progress to an [`Observer`]. The main modules are:
//!
//! - `job` drives a run. A run makes one pass over the files, or repeated passes with `watch`.
//! - `sources` lists and reads the files.
//! - `state` stores the sync state, the local list of the files that earlier runs have indexed.
//! - `changes` compares the listing with the sync state to find renamed and deleted files.
//! - `attributes` parses the CSV or JSON Lines file of `--attributes`.
//! - `send` uploads new and changed files.
//! - `camera` indexes a live stream, which needs no sync state.
//! - [`clean`] moves redundant duplicates to the trash.
//!
//! Other commands reuse individual steps:
//!
//! ```no_run
//! use std::path::Path;
//!
//! for file in omma_sync::list_image_files(Path::new("photos")) {
//!     println!("{}: {}", file.id, file.path.display());
//! }
//! ```

#![forbid(unsafe_code)]

mod attributes;
mod camera;
mod changes;
pub mod clean;
mod error;
mod ids;
mod job;
mod kind;
mod lookup;
mod observer;
mod options;
pub mod originals;
mod pass_results;
mod send;
mod sources;
mod state;
mod watch;

use std::sync::Arc;

use omma_client::Builder;
use omma_common::shutdown::Shutdown;

pub use attributes::{Attributes, AttributesById, read_column};
pub use camera::{CameraOptions, FrameCounts};
pub use changes::missing_images::PruneMode;
pub use error::{SyncError, is_unavailable};
use job::IndexJob;
pub use job::ensure_collection;
pub use kind::has_media_extension;
pub use observer::{Event, Observer};
pub use options::Options;
pub use pass_results::{ContainerOutcome, MissingImages, NotPrunedReason, PassResults};
pub use send::store_image_files;
pub use sources::container::ContainerKind;
pub use sources::failure::{Failure, UnsupportedFile};
pub use sources::file_stat::FileStat;
pub use sources::listing::{SourceFile, list_image_files};
pub use sources::prepare::{ImageSizeLimits, scale_to_fit};
pub use sources::skipped::{CountWithExample, SkipReason, SkippedFiles, parse_pattern};
pub use sources::videos::sampler::Sampling;
use watch::{FolderHistory, watch};

/// Indexes the source in `options`, once or (with `watch`) until stopped. Creates the collection if it does not exist.
///
/// `stop` is called when the upload begins, and the signal that it returns stops the run gracefully. To cancel the run
/// before that, drop the future.
///
/// # Errors
/// Fails if the options are invalid, or if the source or the cluster is unavailable. Files that fail do not abort the
/// run: they are listed in the [`PassResults`], and the result is [`SyncError::Incomplete`].
pub async fn run(
    options: &Options,
    client: Builder,
    observer: Arc<dyn Observer>,
    stop: impl FnOnce() -> Shutdown,
) -> Result<(), SyncError> {
    if let Some(camera) = camera::Camera::from_options(options)? {
        return Box::pin(camera::run(&camera, options, client, &*observer, stop)).await;
    }

    // `sync_state_trust` says whether files that look unchanged since the last run must still be read or looked up
    // on the server.
    let (mut job, mut listing, sync_state_trust) = IndexJob::open(options, client, observer).await?;
    let stop = stop();
    // `listing` describes the whole source, and `inputs` are the files to index in this pass. In watch mode, files that
    // may still be being written are left for a later pass.
    let mut inputs = listing.inputs();
    let mut history = FolderHistory::default();
    if options.watch.is_some() {
        history.record_first_listing(&mut listing, &mut inputs);
    }

    // A pass also prunes, if requested: it deletes the images whose files no longer exist.
    let (results, prune_result) = job.run_pass(listing, inputs, sync_state_trust, &stop).await;
    job.report(&results)?;
    history.schedule_retries(&results);

    let failure_count = results.failure_count();
    let has_no_images = results.indexed_nothing();
    let result = match (results.fatal_error, prune_result) {
        (Some(error), _) => Err(error.into()),
        // If pruning is rejected because too many files are missing, keep watching, as after any later pass.
        (None, Err(SyncError::Failed(rejection))) if options.watch.is_some() => {
            job.observer.note(&rejection);
            Ok(())
        }
        (None, Ok(())) if has_no_images => Err(SyncError::Incomplete(failure_count)),
        (None, prune_result) => prune_result.and_then(|()| job.final_result(failure_count)),
    };

    match (options.watch, result) {
        (Some(interval), Ok(()) | Err(SyncError::Incomplete(_))) => {
            watch(&mut job, interval, history, stop, failure_count).await
        }
        (_, result) => result,
    }
}
