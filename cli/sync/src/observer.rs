//! Progress reporting for a run of `omma index`, which syncs files into a collection. A run makes one pass over the
//! files, or repeated passes with `--watch`.

use std::error::Error;
use std::fmt::Debug;
use std::time::Duration;

use indicatif::ProgressBar;
use omma_client::proto::AttributeValue;

use crate::pass_results::PassResults;

/// Reports the progress of a run to the user. Strings may contain any character that is valid in a file name.
pub trait Observer: Debug + Send + Sync {
    /// Handles an event.
    ///
    /// # Errors
    /// An error aborts the run, which returns it as [`SyncError::Observer`](crate::SyncError::Observer).
    fn event(&self, event: Event<'_>) -> Result<(), Box<dyn Error + Send + Sync>>;
    /// Shows a one-line warning or hint.
    fn note(&self, text: &str);
    /// Creates the progress bar for uploading `files` files. Its length grows as video frames are found. Return
    /// [`ProgressBar::hidden`] to show nothing.
    fn progress(&self, files: u64) -> ProgressBar;
    /// Asks the user a yes-or-no question. May block.
    fn confirm(&self, question: &str) -> bool;
}

/// An event during a run.
#[derive(Debug, Clone, Copy)]
#[allow(missing_docs, reason = "the variants explain their fields")]
pub enum Event<'a> {
    /// The collection with this name was created.
    CollectionCreated(&'a str),
    /// An attribute has different types in the user's file of per-image attributes and in the collection. `difference`
    /// describes the mismatch, and `example` is a value from the collection.
    MixedTypes {
        difference: &'a str,
        example: &'a AttributeValue,
    },
    /// A pass over the files has finished. With `--watch`, later passes are only reported if they found changes.
    Indexed {
        /// The name of the collection, after resolving any alias.
        collection: &'a str,
        results: &'a PassResults,
    },
    /// The camera with this name has sent its first frame after connecting or reconnecting.
    CameraConnected(&'a str),
    /// The totals of a camera. They are reported periodically while they change, and at the end.
    CameraProgress { camera: &'a str, counts: FrameCounts },
    /// The first pass is over, and the folder is watched from now on.
    Watching,
    /// Watching has stopped. The numbers of created, replaced and deleted images exclude the first pass. The number of
    /// failures includes it.
    WatchStopped {
        elapsed: Duration,
        created_count: u64,
        replaced_count: u64,
        deleted_count: u64,
        failure_count: usize,
    },
}

/// The numbers of a camera's frames since the start of a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FrameCounts {
    /// The frames that the server has acknowledged.
    pub stored: u64,
    /// The frames that did not fit into the backlog, or were not acknowledged when the run ended.
    pub dropped: u64,
}
