//! Reads files, and sends those that the collection does not have yet.

mod expiry;
mod feed;
mod feed_containers;
mod feed_renamed;
mod feed_surroundings;
mod feed_updates;
mod near_duplicate;
mod plan;
pub(crate) mod rename_token;

use std::collections::HashSet;
use std::time::Duration;

use futures::StreamExt;
use indicatif::ProgressBar;
use omma_client::proto::Collection;
use omma_client::{ClientError, IngestOptions, Ingested, Omma};
use omma_common::error::Reason;
use omma_common::retry::Backoff;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;

use crate::attributes::AttributesById;
use crate::changes::former_ids::FormerIds;
use crate::ids::file_of;
use crate::kind::may_have_pages;
use crate::record::index_record::IndexRecord;
use crate::sources::failure::Failure;
use crate::sources::left_out::Exclude;
use crate::sources::origin::Origin;
use crate::sources::picture::Limits;
use crate::sources::picture_file::{Inputs, PictureFile};
use crate::sources::videos::Ffmpeg;
use crate::tally::Tally;

/// Pictures that wait between reading and sending, in addition to those in the ingest stream.
const QUEUE: usize = 4;

/// How often a refused picture is sent again.
const REPEATS: usize = 10;

/// How long a run waits for a server that does not answer.
const SERVER_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Settings<'a> {
    pub(crate) given: &'a AttributesById,
    pub(crate) collection: &'a Collection,
    /// What is left out of archives.
    pub(crate) exclude: &'a Exclude,
    /// Delete the images of members that an archive no longer has.
    pub(crate) prune: bool,
    /// Replace the attributes that images have, instead of adding to them.
    pub(crate) replace_attributes: bool,
    /// Have pictures encoded again that are stored already.
    pub(crate) reencode: bool,
    /// Replace images that may be another folder's.
    pub(crate) replace: bool,
    pub(crate) if_stored: IfStored,
    /// Store pictures again whose images have expired.
    pub(crate) include_expired: bool,
    pub(crate) record: &'a IndexRecord,
    /// How far `record` is trusted.
    pub(crate) trust: RecordTrust,
    pub(crate) origin: &'a Origin,
    /// Ids of pictures that may have been renamed.
    pub(crate) former: &'a FormerIds,
    pub(crate) ffmpeg: Ffmpeg,
}

/// What happens to the attributes of an image that is already in the collection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfStored {
    /// The given attributes are applied to it.
    Update,
    /// It keeps its attributes. Only absent images get the given ones.
    Keep,
}

/// How far the record of earlier runs is trusted, for files with unchanged size and time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordTrust {
    /// Not at all: the files are read again.
    Nothing,
    /// Their digests are right, but the collection is asked whether it has them.
    Digests,
    /// They are stored: the cluster's content has not changed.
    Stored,
}

/// Sends those of `inputs` that the collection does not have yet, until `stop`. The tally collects errors of single
/// files. An error that concerns all files, such as a full disk, ends the run.
pub(crate) async fn index(
    omma: &Omma,
    collection: &str,
    inputs: Inputs,
    settings: &Settings<'_>,
    progress: &ProgressBar,
    stop: impl Future<Output = ()>,
) -> Tally {
    let started = Instant::now();
    let omma = &omma.with_unlimited_retries(SERVER_TIMEOUT);
    // New files come first: they show which pictures were moved before others take their ids.
    let is_known = |file: &PictureFile| settings.record.indexed.contains_key(&file.id);
    let (known, mut files): (Vec<_>, Vec<_>) = inputs.files.into_iter().partition(is_known);
    files.extend(known);
    // A first page is the file's own picture, and the others are its parts.
    let paged = files
        .iter()
        .filter(|file| may_have_pages(&file.name) && !matches!(settings.origin, Origin::Web(_)));
    let inputs = Inputs {
        containers: paged.cloned().chain(inputs.containers).collect(),
        files,
    };
    let tally = Mutex::new(Tally::default());
    let work = async {
        let first = feed::Feed {
            omma,
            collection,
            settings,
            limits: Limits::default(),
            again: None,
            tally: &tally,
            progress,
        };
        pass(&first, inputs.clone()).await?;
        let Inputs {
            mut files,
            mut containers,
        } = inputs;
        let mut limits = Limits::default();
        // Pictures are scaled down if the server has lower limits than usual, and changed images are looked up again.
        let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));
        for _ in 0..REPEATS {
            let errors: Vec<_> = tally.lock().to_repeat.iter().map(|(_, error)| error.clone()).collect();
            let is_changed = |error: &ClientError| error.reason() == Some(Reason::ImageChanged);
            let lower = if errors.iter().all(is_changed) {
                limits
            } else {
                Limits::from_errors(errors.iter())
            };
            if errors.iter().any(is_changed) {
                // Writers that have met must not meet again.
                tokio::time::sleep(backoff.next_wait()).await;
            } else if lower == limits {
                break;
            }
            limits = lower;
            let again: HashSet<String> = tally.lock().to_repeat.drain(..).map(|(id, _)| id).collect();
            let of_files: HashSet<&str> = again.iter().map(|id| file_of(id)).collect();
            files.retain(|file| again.contains(&file.id));
            containers.retain(|file| of_files.contains(file.id.as_str()));
            let feed = feed::Feed {
                again: Some(&again),
                limits,
                ..first
            };
            pass(
                &feed,
                Inputs {
                    files: files.clone(),
                    containers: containers.clone(),
                },
            )
            .await?;
        }
        Ok(())
    };
    let ended = tokio::select! {
        ended = work => Some(ended),
        () = stop => None,
    };
    let mut tally = tally.into_inner();
    let refused = std::mem::take(&mut tally.to_repeat);
    tally.failures.extend(refused.into_iter().map(|(id, error)| Failure {
        id,
        reason: error.to_string(),
    }));
    (tally.took, tally.interrupted) = (started.elapsed(), ended.is_none());
    tally.fatal_error = ended.and_then(Result::err);
    tally
}

/// Stores pictures of this machine with the attributes `given`, and keeps no record. Replaces images with the same ids.
/// The tally names files that failed; an error concerns all files.
pub async fn store_pictures(
    omma: &Omma,
    collection: &str,
    files: Vec<PictureFile>,
    given: &AttributesById,
    progress: &ProgressBar,
) -> Result<Tally, ClientError> {
    let collection = Collection {
        name: collection.to_owned(),
        ..Collection::default()
    };
    store(
        omma,
        &collection,
        Inputs {
            files,
            containers: Vec::new(),
        },
        given,
        IfStored::Update,
        Ffmpeg::default(),
        progress,
    )
    .await
}

/// Stores images and videos like [`store_pictures`]. With [`IfStored::Keep`], no image is replaced or deleted.
pub(crate) async fn store(
    omma: &Omma,
    collection: &Collection,
    inputs: Inputs,
    given: &AttributesById,
    if_stored: IfStored,
    ffmpeg: Ffmpeg,
    progress: &ProgressBar,
) -> Result<Tally, ClientError> {
    let record = IndexRecord::default();
    let settings = Settings {
        given,
        collection,
        exclude: &Exclude::default(),
        prune: false,
        replace_attributes: false,
        record: &record,
        reencode: false,
        replace: if_stored == IfStored::Update,
        if_stored,
        include_expired: false,
        trust: RecordTrust::Nothing,
        origin: &Origin::Disk,
        former: &FormerIds::default(),
        ffmpeg,
    };
    let mut tally = index(
        omma,
        &collection.name,
        inputs,
        &settings,
        progress,
        std::future::pending(),
    )
    .await;
    tally.fatal_error.take().map_or(Ok(tally), Err)
}

/// Sends all files and frames once.
async fn pass(feed: &feed::Feed<'_>, inputs: Inputs) -> Result<(), ClientError> {
    if inputs.files.is_empty() && inputs.containers.is_empty() {
        return Ok(());
    }
    let (sender, receiver) = mpsc::channel(QUEUE);
    let options = IngestOptions {
        answer_timeout: SERVER_TIMEOUT,
        retry_when_full: false,
        ..IngestOptions::default()
    };
    let mut outcomes = feed
        .omma
        .ingest(feed.collection, ReceiverStream::new(receiver), options);
    let collecting = async {
        while let Some(outcome) = outcomes.next().await {
            let Ingested {
                id,
                result,
                dropped_fields,
                ..
            } = outcome?;
            for field in dropped_fields {
                feed.tally.lock().dropped_fields.entry(field).or_default().add(&id);
            }
            feed.tally.lock().answered(id, result)?;
            feed.progress.inc(1);
        }
        Ok::<(), ClientError>(())
    };
    tokio::try_join!(feed.run(inputs, sender), collecting).map(|_| ())
}
