//! What a run tells its caller.

use std::error::Error;
use std::fmt::Debug;
use std::time::Duration;

use indicatif::ProgressBar;
use omma_client::proto::AttributeValue;

use crate::tally::Tally;

/// Shows a run to its user. Texts may contain any character that a file's name can have.
pub trait Observer: Debug + Send + Sync {
    /// Receives an event. An error ends the run, which returns it as [`SyncError::Observer`](crate::SyncError::Observer).
    fn event(&self, event: Event<'_>) -> Result<(), Box<dyn Error + Send + Sync>>;
    /// Receives a warning or a hint, as one line.
    fn note(&self, text: &str);
    /// Makes the bar for sending so many files; [`ProgressBar::hidden`] shows nothing. Frames of videos lengthen it.
    fn progress(&self, files: u64) -> ProgressBar;
    /// Whether the user answers a question with yes. It may block.
    fn confirm(&self, question: &str) -> bool;
}

/// Something that has happened in a run.
#[derive(Debug, Clone, Copy)]
#[allow(missing_docs, reason = "the variants explain their fields")]
pub enum Event<'a> {
    /// The collection with this name was missing.
    CollectionCreated(&'a str),
    /// An attribute has another type in the table than in the collection. `difference` says so in words, and `example` is
    /// a value from the collection.
    MixedTypes {
        difference: &'a str,
        example: &'a AttributeValue,
    },
    /// The first pass over the files has ended, or a later one that changed something. `collection` is never an alias.
    Indexed { collection: &'a str, tally: &'a Tally },
    /// The first pass is over, and the folder is watched from now on.
    Watching,
    /// Watching was stopped. The numbers count images since it began; `failed` includes the first pass.
    Watched {
        took: Duration,
        created: u64,
        replaced: u64,
        deleted: u64,
        failed: usize,
    },
}
