//! Keeps a collection in step with a folder, a bucket or a list of URLs: the work of `omma index`.
//!
//! [`run`] is the entry point. It prints nothing, but tells an [`Observer`] what happens. The other functions lend single
//! steps to other commands.
//!
//! A run (`job`) lists the `sources`, compares them with the `record` of earlier runs to find `changes`, and has `send`
//! store what is new, with its `attributes`. `watch` repeats that. [`free`] moves the files of spare copies away.

#![forbid(unsafe_code)]

mod attributes;
mod changes;
mod error;
pub mod free;
mod ids;
mod job;
mod kind;
mod lookup;
mod observer;
mod options;
pub mod originals;
mod record;
mod send;
mod sources;
mod tally;
mod watch;

use std::sync::Arc;

use omma_client::Builder;
use omma_common::shutdown::Shutdown;

pub use attributes::{Attributes, AttributesById, read_column};
pub use changes::missing_images::Prune;
pub use error::{SyncError, is_unavailable};
use job::Job;
pub use observer::{Event, Observer};
pub use options::Options;
pub use send::store_pictures;
pub use sources::container::ContainerKind;
pub use sources::failure::{Failure, Unreadable};
pub use sources::left_out::{Examples, LeftOut, LeftOutReason};
pub use sources::picture::{Limits, scale_to_fit};
pub use sources::picture_file::{PictureFile, list_pictures};
pub use sources::stamp::Stamp;
pub use tally::{ContainerOutcome, MissingImages, ReviewReason, Tally};
use watch::{FolderHistory, watch};

/// Indexes what `options` name, once or (with `watch`) until it is stopped. Creates the collection if it is missing.
///
/// `stop` is called when the sending begins; from then on its signal ends the run in order. Before that, drop the future.
/// Files that fail do not end the run: the tally names them, and the result is [`SyncError::Incomplete`].
pub async fn run(
    options: &Options,
    client: Builder,
    observer: Arc<dyn Observer>,
    stop: impl FnOnce() -> Shutdown,
) -> Result<(), SyncError> {
    let (mut job, mut listing, trust) = Job::open(options, client, observer).await?;
    let stop = stop();
    let mut inputs = listing.inputs();
    let mut seen = FolderHistory::default();
    if options.watch.is_some() {
        seen.begin(&mut listing, &mut inputs);
    }
    let (tally, cleaned) = job.index(listing, inputs, trust, &stop).await;
    job.report(&tally)?;
    seen.try_again(&tally);
    let failed = tally.failed();
    let is_in_vain = tally.is_in_vain();
    let result = match (tally.fatal_error, cleaned) {
        (Some(error), _) => Err(error.into()),
        (None, Ok(())) if is_in_vain => Err(SyncError::Incomplete(failed)),
        (None, cleaned) => cleaned.and_then(|()| job.result(failed)),
    };
    match (options.watch, result) {
        (Some(every), Ok(()) | Err(SyncError::Incomplete(_))) => watch(&mut job, every, seen, stop, failed).await,
        (_, result) => result,
    }
}
