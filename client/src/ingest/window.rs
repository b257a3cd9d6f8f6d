//! Groups the images of an ingest stream into messages, and tracks these until they are acknowledged.

use std::collections::{BTreeMap, HashSet};

use omma_common::ingest_batch::{IngestBatch, MAX_LINGER};
use omma_proto::v1::{IngestImagesRequest, NewImage};
use tokio::time::Instant;

use crate::call::new_request_id;

/// The number of unacknowledged messages at which the window is full. Each image file is one message.
const MAX_MESSAGES: usize = 256;

/// A message that has been sent, and in which some images have no final outcome yet. Its images and its request ID
/// never change, so that the server recognizes retries.
#[derive(Debug)]
pub(super) struct PendingMessage {
    /// The message. Its sequence number is the position of its first image in the source.
    request: IngestImagesRequest,
    /// The IDs of the images without a final outcome, by position in the source.
    pub(super) unfinished: BTreeMap<u64, String>,
    bytes: usize,
    pub(super) first_sent_at: Instant,
    /// The number of responses with transient errors so far.
    pub(super) rejection_count: u32,
    /// The time of the next attempt, if a retry is scheduled.
    pub(super) retry_at: Option<Instant>,
}

/// The images that have been taken from the source. Each moves from `next_image` through `batch` to `pending`.
#[derive(Debug, Default)]
pub(super) struct Window {
    collection: String,
    /// The UID of the collection that the first image was written to, or 0 until that is known.
    collection_uid: u64,
    /// The newest image. It waits here while an earlier image with its ID is in the window, because a retry of that
    /// image could otherwise overwrite it.
    next_image: Option<NewImage>,
    batch: IngestBatch,
    /// When the first image was added to `batch`.
    batch_started_at: Option<Instant>,
    /// The sent messages, by sequence number.
    pending: BTreeMap<u64, PendingMessage>,
    pending_bytes: usize,
    /// The IDs of the images in `batch` and `pending`.
    ids: HashSet<String>,
    sent_image_count: u64,
    max_images: usize,
    max_bytes: usize,
}

impl Window {
    pub(super) fn new(collection: String, max_images: usize, max_bytes: usize) -> Self {
        Self {
            collection,
            max_images,
            max_bytes,
            ..Self::default()
        }
    }

    /// Sets the collection's unique ID, from the first response, on all pending and future requests. The collection
    /// name may be an alias that is switched in the meantime. Without the UID, the remaining images would go to the
    /// alias's new target after a reconnect.
    pub(super) fn pin_collection(&mut self, collection_uid: u64) {
        if self.collection_uid == 0 {
            self.collection_uid = collection_uid;
            for pending in self.pending.values_mut() {
                pending.request.collection_uid = collection_uid;
            }
        }
    }

    /// Whether there is room for another image. An empty window always has room, so that an image larger than the
    /// byte limit can still be sent.
    pub(super) fn has_room(&self) -> bool {
        self.is_empty()
            || (self.next_image.is_none()
                && self.len() < self.max_images
                && self.pending.len() < MAX_MESSAGES
                && self.pending_bytes + self.batch.bytes() < self.max_bytes)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the number of images.
    pub(super) fn len(&self) -> usize {
        self.ids.len() + usize::from(self.next_image.is_some())
    }

    /// Adds an image. The window must have room.
    pub(super) fn push(&mut self, image: NewImage) {
        assert!(self.next_image.is_none(), "the previous image would be lost");
        self.next_image = Some(image);
    }

    /// Moves the newest image into the batch if possible, and returns the requests for batches that cannot grow further.
    pub(super) fn advance(&mut self, now: Instant) -> Vec<IngestImagesRequest> {
        let mut requests = Vec::new();
        let Some(image) = self.next_image.take() else {
            return requests;
        };

        let must_wait = self.ids.contains(&image.id);
        if must_wait || !self.batch.accepts(&image) {
            requests.extend(self.flush(now));
        }
        if must_wait {
            self.next_image = Some(image);
            return requests;
        }

        self.ids.insert(image.id.clone());
        self.batch.push(image);
        self.batch_started_at.get_or_insert(now);
        if self.batch.is_full() {
            requests.extend(self.flush(now));
        }
        requests
    }

    /// Returns when to send the partial batch if the source has no image ready. Returns `None` if the batch is empty,
    /// or if the server is the bottleneck, in which case a smaller batch would only slow it down further.
    pub(super) fn flush_time(&self) -> Option<Instant> {
        let started_at = self.batch_started_at?;
        if self.pending.is_empty() {
            return Some(started_at);
        }
        self.has_room().then_some(started_at + MAX_LINGER)
    }

    /// Turns the batch into a pending message, and returns the request to send. Returns `None` if the batch is empty.
    pub(super) fn flush(&mut self, now: Instant) -> Option<IngestImagesRequest> {
        self.batch_started_at.take()?;
        let bytes = self.batch.bytes();
        let request = IngestImagesRequest {
            collection: self.collection.clone(),
            collection_uid: self.collection_uid,
            sequence: self.sent_image_count,
            images: self.batch.take(),
            request_id: new_request_id(),
        };
        self.sent_image_count += request.images.len() as u64;
        self.pending_bytes += bytes;

        let ids = request.images.iter().map(|image| image.id.clone());
        let pending = PendingMessage {
            request: request.clone(),
            unfinished: (request.sequence..).zip(ids).collect(),
            bytes,
            first_sent_at: now,
            rejection_count: 0,
            retry_at: None,
        };
        self.pending.insert(request.sequence, pending);
        Some(request)
    }

    /// Removes a message once all of its outcomes are final.
    pub(super) fn remove(&mut self, sequence: u64) {
        if let Some(pending) = self.pending.remove(&sequence) {
            self.pending_bytes -= pending.bytes;
            for image in &pending.request.images {
                self.ids.remove(&image.id);
            }
        }
    }

    pub(super) fn get_mut(&mut self, sequence: u64) -> Option<&mut PendingMessage> {
        self.pending.get_mut(&sequence)
    }

    /// Returns the time of the earliest scheduled retry.
    pub(super) fn next_retry_time(&self) -> Option<Instant> {
        self.pending.values().filter_map(|pending| pending.retry_at).min()
    }

    /// Returns the requests whose retries are due, and unschedules them.
    pub(super) fn take_due_retries(&mut self, now: Instant) -> Vec<IngestImagesRequest> {
        let mut requests = Vec::new();
        for pending in self.pending.values_mut() {
            if pending.retry_at.is_some_and(|retry_at| retry_at <= now) {
                pending.retry_at = None;
                requests.push(pending.request.clone());
            }
        }
        requests
    }

    /// Returns the requests with which a new stream starts, in order, and cancels their scheduled retries. There is at
    /// least one unless the window is empty.
    pub(super) fn requests_for_new_stream(&mut self, now: Instant) -> Vec<IngestImagesRequest> {
        let mut requests = Vec::new();
        for pending in self.pending.values_mut() {
            pending.retry_at = None;
            requests.push(pending.request.clone());
        }
        requests.extend(self.advance(now));
        requests.extend(self.flush(now));
        requests
    }

    /// Returns the position and the ID of each image without a final outcome.
    pub(super) fn into_unfinished(mut self) -> Vec<(u64, String)> {
        let sent = self.pending.into_values().flat_map(|pending| pending.unfinished);
        let unsent_images = self.batch.take().into_iter().chain(self.next_image);
        let unsent = (self.sent_image_count..).zip(unsent_images.map(|image| image.id));
        sent.chain(unsent).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::images::{image_from_content, image_from_embedding};

    fn push_file(window: &mut Window, id: &str, bytes: usize) -> IngestImagesRequest {
        window.push(image_from_content(id, vec![0u8; bytes]));
        window.advance(Instant::now()).pop().unwrap()
    }

    fn push_vector(window: &mut Window, id: &str, now: Instant) -> Vec<IngestImagesRequest> {
        window.push(image_from_embedding(id, vec![1.0]));
        window.advance(now)
    }

    #[test]
    fn images_and_bytes_are_bounded() {
        let mut window = Window::new("c".into(), 2, 10_000);
        push_file(&mut window, "a", 1);
        assert!(window.has_room());
        push_file(&mut window, "b", 1);
        assert!(!window.has_room());
        window.remove(0);
        window.remove(1);

        push_file(&mut window, "huge", 20_000);
        assert!(!window.has_room());
        window.remove(2);
        assert!(window.has_room() && window.is_empty());
        assert_eq!(window.pending_bytes, 0);
    }

    #[test]
    fn a_partial_batch_only_waits_while_a_message_is_unacknowledged() {
        let mut window = Window::new("c".into(), 3, 1 << 20);
        let now = Instant::now();
        push_vector(&mut window, "a", now);
        assert_eq!(window.flush_time(), Some(now));
        window.flush(now);

        push_vector(&mut window, "b", now);
        assert_eq!(window.flush_time(), Some(now + MAX_LINGER));
        push_vector(&mut window, "c", now);
        assert_eq!(window.flush_time(), None, "the window is full");
        window.remove(0);
        assert_eq!(window.flush_time(), Some(now));
    }

    #[test]
    fn an_image_waits_for_an_earlier_one_with_its_id() {
        let mut window = Window::new("c".into(), 10, 1 << 20);
        let now = Instant::now();
        push_vector(&mut window, "a", now);
        assert_eq!(push_vector(&mut window, "a", now)[0].images.len(), 1);
        assert!(!window.has_room() && window.flush(now).is_none());

        window.remove(0);
        window.advance(now);
        push_vector(&mut window, "a", now);
        assert_eq!(window.into_unfinished(), [(1, "a".to_owned()), (2, "a".to_owned())]);
    }

    #[test]
    fn unacknowledged_messages_are_resent_unchanged() {
        let mut window = Window::new("c".into(), 10, 1 << 20);
        let [first, second, third] = ["a", "b", "c"].map(|id| push_file(&mut window, id, 1));
        window.remove(second.sequence);
        assert_eq!(window.requests_for_new_stream(Instant::now()), [first, third]);
    }

    #[test]
    fn rejected_messages_wait_before_they_are_resent() {
        let mut window = Window::new("c".into(), 10, 1 << 20);
        let now = Instant::now();
        let later = now + Duration::from_secs(1);
        push_file(&mut window, "a", 1);
        window.get_mut(0).unwrap().retry_at = Some(later);
        assert_eq!(window.next_retry_time(), Some(later));
        assert!(window.take_due_retries(now).is_empty());
        assert_eq!(window.take_due_retries(later).len(), 1);
        assert_eq!(window.next_retry_time(), None);
    }
}
