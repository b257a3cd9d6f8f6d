//! Runs `omma index`: a camera stream, one pass over the files, or repeated passes with `--watch`.

use std::sync::Arc;

use futures::future::LocalBoxFuture;
use omma_client::Builder;
use omma_common::shutdown::Shutdown;

use crate::camera;
use crate::error::SyncError;
use crate::job::IndexJob;
use crate::observer::Observer;
use crate::options::Options;
use crate::watch::{FolderHistory, watch};

/// Indexes the source in `options`, once or (with `watch`) until stopped. Creates the collection if it does not exist.
///
/// `stop` is called when the upload begins, and the signal that it returns stops the run gracefully. To cancel the run
/// before that, drop the future.
///
/// # Errors
/// Fails if the options are invalid, or if the source or the cluster is unavailable. Files that fail do not abort the
/// run: they are listed in the [`PassResults`](crate::PassResults), and the result is [`SyncError::Incomplete`].
pub fn run<'a>(
    options: &'a Options,
    client: Builder,
    observer: Arc<dyn Observer>,
    stop: Box<dyn FnOnce() -> Shutdown + 'a>,
) -> LocalBoxFuture<'a, Result<(), SyncError>> {
    // The box keeps the callers' crates from compiling the whole indexer again.
    Box::pin(index(options, client, observer, stop))
}

async fn index(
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
