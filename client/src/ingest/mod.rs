//! Stores many images: a stream of images becomes a stream of outcomes.
//!
//! One task owns the bidirectional gRPC stream. At most one window of images is unanswered at any time, and the source
//! is only read while the window has room. So memory stays bounded even if the cluster is slow. If the stream breaks,
//! the task opens a new one and sends the unanswered images again with their old request ids, so that each takes effect
//! once.

mod driver;
mod window;

use std::time::Duration;

use futures::Stream;
use omma_proto::v1::{NewImage, WriteEffect};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tracing::Instrument;

use crate::call::Omma;
use crate::error::ClientError;
use driver::Driver;

/// Limits of an ingest.
#[derive(Debug, Clone)]
pub struct IngestOptions {
    /// Most unanswered images at a time.
    pub window_images: usize,
    /// Most bytes of unanswered images at a time, approximately: the last image may exceed it.
    pub window_bytes: usize,
    /// Most attempts in a row to reopen a broken stream without an answer in between.
    pub reconnects: u32,
    /// Longest wait for any answer while some are due; after that, the stream counts as broken. Also how long a single
    /// image is retried after temporary errors.
    pub answer_timeout: Duration,
    /// Whether images are retried, for `answer_timeout`, while disks or memory are full. If not, they fail at once.
    pub retry_when_full: bool,
}

impl Default for IngestOptions {
    fn default() -> Self {
        Self {
            window_images: 256,
            window_bytes: 32 << 20,
            reconnects: 20,
            answer_timeout: Duration::from_secs(30),
            retry_when_full: true,
        }
    }
}

/// The outcome of one image of an ingest.
#[derive(Debug, Clone)]
pub struct Ingested {
    /// Position of the image in the source, from 0.
    pub position: u64,
    /// The image's id.
    pub id: String,
    /// What happened to the image, or why it is not known to be stored.
    pub result: Result<WriteEffect, ClientError>,
    /// See [`crate::UpsertOutcome::dropped_fields`].
    pub dropped_fields: Vec<String>,
}

impl Omma {
    /// Stores a stream of images. The outcomes come in any order, one for each image taken from the source. A bad image
    /// only affects its own outcome.
    ///
    /// If no stream can be held any more, every unanswered image gets that error as its outcome. The error itself is
    /// the last item, and the rest of the source is not read. Dropping the returned stream stops the ingest; images
    /// that were already sent may still be stored.
    pub fn ingest<S>(
        &self,
        collection: &str,
        images: S,
        options: IngestOptions,
    ) -> impl Stream<Item = Result<Ingested, ClientError>> + Send + Unpin + use<S>
    where
        S: Stream<Item = NewImage> + Send + 'static,
    {
        let (outcomes, receiver) = mpsc::channel(options.window_images.max(1));
        let driver = Driver::new(self.clone(), collection.to_owned(), options, outcomes);
        tokio::spawn(driver.run(Box::pin(images)).in_current_span());
        ReceiverStream::new(receiver)
    }
}
